package security

import (
	"errors"
	"sync"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/auth"
)

var (
	errPasswordGone    = errors.New("the password has been changed or removed")
	errPasswordDeleted = errors.New("the password has been deleted")
)

// boundExchange wraps an exchange of PLAIN or SCRAM, and binds the session to the credential with which the client logs in. It
// gives the identity a Validity that fails once that credential has been deleted, and the server then closes the connection.
//
// A changed password ends the session only with barnabas.sasl.close.on.password.change. On Apache Kafka, operators change a
// password first and restart its applications later, which relies on the connections that are open.
type boundExchange struct {
	auth.Exchange
	mechanism *liveMechanism
	// plain holds the JAAS options of PLAIN as they were before the exchange began. If we read them after the exchange, the
	// password could have changed in between, and a login with the old password would be bound to the new password. SCRAM does
	// not need this field, because its identity contains the key that the client's proof has matched.
	plain map[string]string
}

// Step implements auth.Exchange.
func (e boundExchange) Step(token []byte) (auth.Step, error) {
	step, err := e.Exchange.Step(token)
	if err != nil || step.Done == nil || step.Done.Principal.IsAccount() { // the directory sets the Validity of an account
		return step, err
	}
	mechanism, user := e.mechanism, step.Done.Principal.Name
	if id := step.Done.TokenID; id != "" {
		step.Done.Validity = func() error { return mechanism.manager.checkTokenOwner(id) }
		return step, nil
	}
	noted := step.Done.ScramKey.Reveal()
	if mechanism.name == auth.MechanismPlain {
		noted = e.plain["user_"+user]
	}
	// We take the flag before we check the password. In the other order, the user could be deleted and created again in between,
	// and the session would get the flag of the new user.
	isDeleted := mechanism.manager.deletions.watch(mechanism.credentialID(user))
	if noted == "" || !mechanism.isInForce(user, noted) {
		// The password was changed during the exchange. The failure is retriable, so the client logs in again and is checked
		// against the current password.
		return auth.Step{}, &auth.Failure{Reason: errPasswordChanged, Retriable: true}
	}
	if !step.Done.ScramKey.IsEmpty() {
		step.Done.HasOldPassword = func() bool {
			_, old := mechanism.credentials(user)
			return old == noted
		}
	}
	if user == mechanism.quorumUser && !mechanism.closesOnChange {
		return step, nil
	}
	step.Done.Validity = func() error {
		switch present, _ := mechanism.credentials(user); {
		case present == "" || isDeleted.Load():
			return errPasswordDeleted
		case mechanism.closesOnChange && !mechanism.isInForce(user, noted):
			return errPasswordGone
		}
		return nil
	}
	return step, nil
}

// credentialID names the password of a user. The listener is empty for SCRAM, whose users belong to the whole cluster.
type credentialID struct{ listener, mechanism, user string }

// deletions lets sessions learn of the deletion of their credential. A session is checked only once a second. If a script deletes a
// user and at once creates it again, that check alone would see only a changed password, and the old sessions would go on.
//
// The zero value is ready for use.
type deletions struct {
	mu    sync.Mutex                    // a leaf in the lock order
	flags map[credentialID]*atomic.Bool // for each credential that has been used for a login, and not been deleted since
}

// watch returns a flag that the next deletion of the credential sets.
func (d *deletions) watch(id credentialID) *atomic.Bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.flags == nil {
		d.flags = map[credentialID]*atomic.Bool{}
	}
	if d.flags[id] == nil {
		d.flags[id] = new(atomic.Bool)
	}
	return d.flags[id]
}

// note sets the flag of a credential that has been deleted.
func (d *deletions) note(id credentialID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if flag := d.flags[id]; flag != nil {
		flag.Store(true)
		delete(d.flags, id)
	}
}

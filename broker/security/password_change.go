package security

import (
	"errors"

	"github.com/barnabas-broker/barnabas/auth"
)

var errPasswordGone = errors.New("the password has been changed or removed")

// boundExchange wraps an exchange of PLAIN or SCRAM, and binds the session to the password with which the client logs in. It
// gives the identity a Validity that fails once that password has been changed or removed, and the server then closes the
// connection. See barnabas.sasl.close.on.password.change.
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
	// A login by a delegation token needs no Validity, because the broker closes a token's connections when it removes the token.
	if err != nil || step.Done == nil || step.Done.TokenAuthenticated() {
		return step, err
	}
	if step.Done.Principal.IsAccount() { // the directory has set the Validity
		return step, nil
	}
	mechanism, user := e.mechanism, step.Done.Principal.Name
	noted := step.Done.ScramKey.Reveal()
	if mechanism.name == auth.MechanismPlain {
		noted = e.plain["user_"+user]
	}
	if noted == "" || !mechanism.isInForce(user, noted) {
		// The password was changed during the exchange. The failure is retriable, so the client logs in again and is checked
		// against the current password.
		return auth.Step{}, &auth.Failure{Reason: errPasswordChanged, Retriable: true}
	}
	step.Done.Validity = func() error {
		if !mechanism.isInForce(user, noted) {
			return errPasswordGone
		}
		return nil
	}
	return step, nil
}

package security

import (
	"context"
	"errors"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/auth/scramclient"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
)

// Passwords checks user names and passwords for clients that do not speak SASL, such as HTTP clients with Basic
// authentication. It accepts the users of a SASL listener's mechanisms PLAIN and SCRAM.
type Passwords struct {
	mechanisms []*liveMechanism
	turns      *limit.FairSemaphore // limits how many processors unauthenticated clients can use
	admit      func(auth.Principal) error
}

// Login is the result of a successful check of a password or an access token.
type Login struct {
	Principal     auth.Principal
	ByOldPassword bool // see [auth.Identity]
	// IsValid reports whether the credential of the login is still valid. A caller that keeps the Login, such as an HTTP session,
	// calls IsValid before each use. It does not block, and any number of goroutines may call it.
	IsValid func() bool
}

// Passwords returns the checker for the passwords of the listener's users; nil if no mechanism of the listener has
// passwords. The checker uses the current credentials, so it stays valid when users or passwords change.
func (l *Listener) Passwords() *Passwords {
	if l.gate == nil {
		return nil
	}
	p := &Passwords{turns: l.manager.hashing, admit: l.manager.rejectNodePrincipal}
	for _, m := range l.gate.Mechanisms {
		if hasPasswords(m.Name()) {
			p.mechanisms = append(p.mechanisms, m.(*liveMechanism))
		}
	}
	if p.mechanisms == nil {
		return nil
	}
	return p
}

func hasPasswords(mechanism string) bool {
	return mechanism == auth.MechanismPlain || mechanism == auth.MechanismScramSHA256 || mechanism == auth.MechanismScramSHA512
}

var errTooManyLogins = errors.New("too many pending logins from this address")

var errPasswordChanged = errors.New("the password was set during the login")

// Check verifies a user name and password. It tries each mechanism in turn, until one accepts them.
//
// The Login stays valid until the user's password for any of the mechanisms is set, changed or removed. If a change keeps the old
// password valid for a while, the Login stays valid until the old password expires.
// For an account of the LDAP directory, the directory decides how long the Login stays valid.
//
// If no mechanism accepts the password, err joins the reasons of all mechanisms, for the log. If temporary is true, a mechanism
// could not check the password at the moment, and a retry may succeed.
func (p *Passwords) Check(ctx context.Context, peer auth.Peer, user, password string) (_ Login, temporary bool, err error) {
	// The password can change while we check it. So we record the stored credentials first, and isValid compares them with the
	// current ones. If we recorded them after the check, a login with the old password could be bound to the new password.
	noted := p.credentials(user)
	isValid := func() bool { return p.areInForce(user, noted) }
	peer.Admit = p.admit
	var reasons []error
	for i, m := range p.mechanisms {
		var who *auth.Identity
		if m.Name() == auth.MechanismPlain {
			who, err = checkPlain(m, peer, user, password)
		} else {
			who, err = p.checkScram(ctx, m, peer, user, password)
		}
		if err == nil && who.Principal.IsAccount() {
			return Login{Principal: who.Principal, IsValid: func() bool { return who.Validity() == nil }}, false, nil
		}
		if err == nil && !who.ScramKey.IsEmpty() {
			noted[i] = who.ScramKey.Reveal() // it may be the old password
		}
		if err == nil && (noted[i] == "" || who.Principal.Name != user || !isValid()) {
			// The mechanism has accepted a credential other than the noted one, so isValid would miss its removal.
			err = errPasswordChanged
		}
		if err == nil {
			return Login{Principal: who.Principal, ByOldPassword: who.ByOldPassword, IsValid: isValid}, false, nil
		}
		var f *auth.Failure
		temporary = temporary || errors.Is(err, errTooManyLogins) || (errors.As(err, &f) && f.Retriable)
		reasons = append(reasons, err)
	}
	return Login{}, temporary, errors.Join(reasons...)
}

// credentials returns the stored form of the user's current password for each mechanism, in the order of p.mechanisms.
func (p *Passwords) credentials(user string) []string {
	stored := make([]string, len(p.mechanisms))
	for i, m := range p.mechanisms {
		stored[i], _ = m.credentials(user)
	}
	return stored
}

func (p *Passwords) areInForce(user string, noted []string) bool {
	for i, m := range p.mechanisms {
		if !m.isInForce(user, noted[i]) {
			return false
		}
	}
	return true
}

var errNoIdentity = errors.New("the SASL exchange is not complete")

func checkPlain(m auth.Mechanism, peer auth.Peer, user, password string) (*auth.Identity, error) {
	token := []byte("\x00" + user + "\x00" + password)
	if len(token) > m.MaxTokenBytes() {
		return nil, errors.New("the name or the password is too long")
	}
	step, err := m.Start(peer).Step(token)
	if err == nil && step.Done == nil {
		err = errNoIdentity
	}
	return step.Done, err
}

// checkScram runs both sides of a SCRAM exchange in this process. Both are needed: only the client side can compute a proof
// from the password, and only the mechanism can read the stored credential.
func (p *Passwords) checkScram(ctx context.Context, m auth.Mechanism, peer auth.Peer, user, password string) (*auth.Identity, error) {
	if user == "" || password == "" || len(user)+len(password) > m.MaxTokenBytes()/2 {
		return nil, errors.New("the name or the password is empty or too long")
	}
	if !p.turns.Acquire(limit.ByNetwork(peer.Listener, peer.Address)) {
		return nil, errTooManyLogins
	}
	defer p.turns.Release()
	client := scramclient.New(m.Name(), scramclient.Login{User: user, Password: password})
	session, token, err := client.Authenticate(ctx, "")
	if err != nil {
		return nil, err
	}
	exchange := m.Start(peer)
	for range 2 { // client-first and client-final
		step, err := exchange.Step(token)
		switch {
		case err != nil:
			return nil, err
		case step.Rejected != nil:
			return nil, step.Rejected
		case step.Done != nil:
			return step.Done, nil
		}
		if _, token, err = session.Challenge(step.Token); err != nil {
			return nil, err
		}
	}
	return nil, errNoIdentity
}

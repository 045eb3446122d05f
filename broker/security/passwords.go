package security

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/barnabas-broker/barnabas/auth"
)

// Passwords checks user names and passwords for clients that do not speak SASL, such as HTTP clients with Basic
// authentication. It accepts the users of a SASL listener's mechanisms PLAIN and SCRAM.
type Passwords struct {
	mechanisms []auth.Mechanism
	turns      *auth.Turns // limits how many processors unauthenticated clients can use
}

// Passwords returns the checker for the passwords of the listener's users; nil if no mechanism of the listener has
// passwords. The checker uses the current credentials, so it stays valid when users or passwords change.
func (l *Listener) Passwords() *Passwords {
	if l.gate == nil {
		return nil
	}
	p := &Passwords{turns: l.manager.hashing}
	for _, m := range l.gate.Mechanisms {
		switch m.Name() {
		case auth.MechanismPlain, auth.MechanismScramSHA256, auth.MechanismScramSHA512:
			p.mechanisms = append(p.mechanisms, m)
		}
	}
	if p.mechanisms == nil {
		return nil
	}
	return p
}

var errTooManyLogins = errors.New("too many pending logins from this address")

// Check verifies a user name and password, and returns the user's identity. If no mechanism accepts them, err joins the
// reasons of all mechanisms, for the log. If temporary is true, a mechanism could not check the password at the moment, and
// a retry may succeed.
func (p *Passwords) Check(ctx context.Context, peer auth.Peer, user, password string) (who *auth.Identity, temporary bool, err error) {
	var reasons []error
	for _, m := range p.mechanisms {
		var who *auth.Identity
		if m.Name() == auth.MechanismPlain {
			who, err = checkPlain(m, peer, user, password)
		} else {
			who, err = p.checkScram(ctx, m, peer, user, password)
		}
		if err == nil {
			return who, false, nil
		}
		var f *auth.Failure
		temporary = temporary || errors.Is(err, errTooManyLogins) || errors.As(err, &f) && f.Retriable
		reasons = append(reasons, err)
	}
	return nil, temporary, errors.Join(reasons...)
}

// Unchanged notes the user's PLAIN password, and returns a function that reports whether it is still the same.
// Call Unchanged before Check, so that no change in between is missed. The function does not block.
func (p *Passwords) Unchanged(user string) func() bool {
	for _, m := range p.mechanisms {
		if live, ok := m.(*liveMechanism); ok && m.Name() == auth.MechanismPlain {
			option := "user_" + user
			was := (*live.plain.Load())[option]
			return func() bool { return (*live.plain.Load())[option] == was }
		}
	}
	return func() bool { return true }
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
	if !p.turns.Take(auth.Origin{Listener: peer.Listener, Address: peer.Address}) {
		return nil, errTooManyLogins
	}
	defer p.turns.Give()
	login := scram.Auth{User: user, Pass: password}
	var client sasl.Mechanism = login.AsSha256Mechanism()
	if m.Name() == auth.MechanismScramSHA512 {
		client = login.AsSha512Mechanism()
	}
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
		case step.Refused != nil:
			return nil, step.Refused
		case step.Done != nil:
			return step.Done, nil
		}
		if _, token, err = session.Challenge(step.Token); err != nil {
			return nil, err
		}
	}
	return nil, errNoIdentity
}

package security

import (
	"errors"
	"net/http"
	"strings"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/auth/bearer"
	"github.com/barnabas-broker/barnabas/auth/tlsconf"
)

// Bearer checks access tokens for clients that do not speak SASL, such as HTTP clients. It accepts the tokens that a SASL
// listener's mechanism OAUTHBEARER accepts. Any number of goroutines may use it.
type Bearer struct {
	listener  *Listener
	mechanism auth.Mechanism
}

// Bearer returns the checker for the listener's access tokens; nil if the listener does not have OAUTHBEARER. It follows
// changes of the settings and of the issuer's keys.
func (l *Listener) Bearer() *Bearer {
	if l.gate == nil {
		return nil
	}
	for _, m := range l.gate.Mechanisms {
		if m.Name() == auth.MechanismOAuthBearer {
			return &Bearer{l, m}
		}
	}
	return nil
}

// Check validates a token. The login is valid for as long as Check would accept the token: until it expires, or the issuer
// withdraws its key. Check does not block. The error is meant for the log, not for the client. It is retriable if the
// issuer is down; see [auth.IsRetriable].
func (b *Bearer) Check(peer auth.Peer, token string) (Login, error) {
	peer = auth.Peer{Listener: peer.Listener, Address: peer.Address, TLS: peer.TLS} // the login outlives the request
	peer.Admit = b.listener.manager.rejectNodePrincipal
	who, err := b.validate(peer, token)
	isValid := func() bool {
		now, err := b.validate(peer, token)
		return err == nil && now == who
	}
	if err != nil {
		return Login{}, err
	}
	return Login{Principal: who, IsValid: isValid}, nil
}

func (b *Bearer) validate(peer auth.Peer, token string) (auth.Principal, error) {
	message := []byte("n,,\x01auth=Bearer " + token + "\x01\x01")
	if len(message) > b.mechanism.MaxTokenBytes() || strings.Contains(token, "\x01") {
		return auth.Principal{}, errors.New("the token is too long or malformed")
	}
	step, err := b.mechanism.Start(peer).Step(message)
	switch {
	case err != nil:
		return auth.Principal{}, err
	case step.Rejected != nil:
		return auth.Principal{}, step.Rejected
	case step.Done == nil:
		return auth.Principal{}, errNoIdentity
	case !b.listener.manager.opts.Clock.Now().Before(step.Done.ExpiresAt):
		// The mechanism tolerates clock skew. A Kafka session with such a token ends before its first request.
		return auth.Principal{}, errors.New("the token has expired")
	}
	return step.Done.Principal, nil
}

// Transport returns the HTTP transport for requests to the token issuer. It trusts the certificate authorities currently
// configured for the mechanism.
func (b *Bearer) Transport() (http.RoundTripper, error) {
	c := b.listener.manager.config.Load()
	file, err := c.JAASFile(auth.ReadFile)
	if err != nil {
		return nil, err
	}
	if c.UsesStrimziValidator(b.listener.config.Name) {
		options, err := c.StrimziOptions(b.listener.config.Name, file)
		if err != nil {
			return nil, err
		}
		return options.Transport(tlsconf.HostRuleOf(c.IsStrict()))
	}
	options, err := loginModuleOptions(c, b.listener.config.Name, auth.MechanismOAuthBearer, bearerLoginModule, file)
	if err != nil {
		return nil, err
	}
	return bearer.Transport(options, tlsconf.HostRuleOf(c.IsStrict()))
}

package security

import (
	"context"
	"crypto/sha256"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/auth/bearer"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
)

// liveMechanism is one mechanism of a listener. Its settings, such as the passwords in its JAAS configuration, may
// change while the broker runs. A change applies to all authentications that begin later.
type liveMechanism struct {
	// Constant.
	manager        *Manager
	listener, name string
	bindsSessions  bool // a session ends when its password changes; see boundExchange
	admitsNodes    bool // the principals of barnabas.node.principals may log in

	current atomic.Pointer[auth.Mechanism]
	// plain holds the login options, which include the passwords, if the mechanism is PLAIN. It is updated after the field
	// current, so that Passwords.Check cannot note the new password while the mechanism still accepts the old one.
	plain  atomic.Pointer[map[string]string]
	issuer atomic.Pointer[bearer.KeySource] // see preparedMechanism

	// Used at start, and afterwards only by the goroutine that applies metadata changes.
	settings [sha256.Size]byte  // digest of the settings last tried, valid or not
	stop     context.CancelFunc // stops the background work of the mechanism in use
}

// Name is the mechanism's name.
func (m *liveMechanism) Name() string { return m.name }

// MaxTokenBytes returns the maximum size of a SASL message.
func (m *liveMechanism) MaxTokenBytes() int { return (*m.current.Load()).MaxTokenBytes() }

// Start begins an exchange.
func (m *liveMechanism) Start(peer auth.Peer) auth.Exchange {
	if !m.admitsNodes {
		peer.Admit = m.manager.rejectNodePrincipal
	}
	if !m.bindsSessions {
		return (*m.current.Load()).Start(peer)
	}
	plain := *m.plain.Load()
	return boundExchange{Exchange: (*m.current.Load()).Start(peer), mechanism: m, plain: plain}
}

// credentials returns the stored forms of a user's present password and of a valid old one. Each is "" if the mechanism has
// none. The mechanism is PLAIN or SCRAM.
func (m *liveMechanism) credentials(user string) (present, old string) {
	number := metadata.ScramSHA256
	switch m.name {
	case auth.MechanismPlain:
		return (*m.plain.Load())["user_"+user], ""
	case auth.MechanismScramSHA512:
		number = metadata.ScramSHA512
	}
	c, _ := m.manager.scramCredential(user, number)
	return string(c.StoredKey), string(c.OldStoredKey)
}

// isInForce reports whether a stored form that was noted earlier is still one of the user's passwords. For "", it reports
// whether the user still has no password.
func (m *liveMechanism) isInForce(user, noted string) bool {
	present, old := m.credentials(user)
	return noted == present || (old != "" && noted == old)
}

// preparedMechanism is a mechanism made from its settings, before it is in use.
type preparedMechanism struct {
	auth.Mechanism
	// plain has the login options of PLAIN, with its users; nil for other mechanisms.
	plain map[string]string
	// issuer has the keys of OAUTHBEARER; nil for other mechanisms, and for unsigned tokens.
	issuer *bearer.KeySource
	// check contacts the services that the mechanism depends on, such as an issuer or a KDC. It may be nil and may take
	// long.
	check func(ctx context.Context) error
	// diagnose takes the place of check if a failure must not stop a start. Only [CheckListener] calls it.
	diagnose func(ctx context.Context) error
	// run works in the background while the mechanism is in use; it may be nil.
	run func(ctx context.Context)
}

// open makes the mechanism for the first time.
func (m *liveMechanism) open(ctx context.Context, c *config.Config, file config.JAASFile) error {
	m.settings = mechanismSettingsDigest(c, m.listener, m.name, file)
	made, err := m.manager.newMechanism(c, m.listener, m.name, file)
	if err != nil {
		return err
	}
	if made.check != nil {
		if err := made.check(ctx); err != nil {
			return err
		}
	}
	m.replace(made)
	return nil
}

// Swap replaces the mechanism in use, and returns the old one.
func (m *liveMechanism) Swap(next auth.Mechanism) (before auth.Mechanism) {
	if old := m.current.Swap(&next); old != nil {
		before = *old
	}
	return before
}

// replace replaces the mechanism in use, and stops the background work of the old one.
func (m *liveMechanism) replace(made preparedMechanism) {
	if m.stop != nil {
		m.stop()
	}
	m.Swap(made.Mechanism)
	m.plain.Store(&made.plain)
	m.issuer.Store(made.issuer)
	m.stop = nil
	if made.run != nil {
		var ctx context.Context
		ctx, m.stop = context.WithCancel(m.manager.ctx)
		m.manager.wg.Go(func() { made.run(ctx) })
	}
}

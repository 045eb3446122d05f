package security

import (
	"context"
	"crypto/sha256"
	"strings"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/auth/bearer"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
)

// liveMechanism is a SASL mechanism of a listener whose settings, such as the passwords in its JAAS configuration, may change
// while the broker runs. It forwards each login to the current mechanism, which is replaced when the settings change. A login
// that has already begun continues with the old mechanism.
type liveMechanism struct {
	// Constant.
	manager        *Manager
	listener, name string
	closesOnChange bool // a session also ends when its password changes; see boundExchange
	admitsNodes    bool // the principals of barnabas.node.principals may log in
	// quorumUser is the user as which this node logs in at the other controllers; it is empty on other listeners. Its sessions
	// outlast its deletion, unless closesOnChange is set. Otherwise the deletion would end the quorum, and without a quorum the user
	// cannot be created again.
	quorumUser string

	current atomic.Pointer[auth.Mechanism]
	// plain holds the JAAS options, which include the passwords, if the mechanism is PLAIN.
	//
	// Passwords.Check and boundExchange record a user's password from here, so that they can detect a later change. The order
	// matters: replace stores current first and plain second, and readers load plain first and current second. Otherwise a reader
	// could record the new password while the mechanism still accepts the old one, and a login with the old password would stay
	// valid after the change.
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
	if !hasPasswords(m.name) {
		return (*m.current.Load()).Start(peer)
	}
	// Load plain before current; see the field plain.
	plain := *m.plain.Load()
	return boundExchange{Exchange: (*m.current.Load()).Start(peer), mechanism: m, plain: plain}
}

// credentials returns what is stored for a user's current password, and for the old password if that is still accepted. For PLAIN
// this is the value of the JAAS option, and for SCRAM it is the stored key. A result is "" if the user has no such password. The
// mechanism must be PLAIN or SCRAM.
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

func (m *liveMechanism) credentialID(user string) credentialID {
	if m.name == auth.MechanismPlain {
		return credentialID{m.listener, m.name, user}
	}
	return credentialID{mechanism: m.name, user: user}
}

// isInForce reports whether noted, a value that the method credentials returned earlier, still belongs to a password that the
// user can log in with. If noted is "", it reports whether the user still has no password.
func (m *liveMechanism) isInForce(user, noted string) bool {
	present, old := m.credentials(user)
	return noted == present || (old != "" && noted == old)
}

// preparedMechanism is a mechanism that has been built from its settings, but is not in use yet.
type preparedMechanism struct {
	auth.Mechanism
	// plain holds the JAAS options of PLAIN, which list its users. It is nil for other mechanisms.
	plain map[string]string
	// issuer provides the keys that verify the tokens of OAUTHBEARER. It is nil for other mechanisms, and for unsigned tokens.
	issuer *bearer.KeySource
	// check contacts the services that the mechanism depends on, such as an issuer or a KDC. It may be nil and may take
	// long.
	check func(ctx context.Context) error
	// diagnose is like check, but is for problems that must not prevent the broker from starting. Only [CheckListener] calls it.
	diagnose func(ctx context.Context) error
	// run works in the background while the mechanism is in use; it may be nil.
	run func(ctx context.Context)
}

// open builds the mechanism when the broker starts. It fails if the settings are invalid or the mechanism's check fails.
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
	// Store current before plain; see the field plain.
	m.Swap(made.Mechanism)
	if before := m.plain.Swap(&made.plain); before != nil {
		for option := range *before {
			if user, isUser := strings.CutPrefix(option, "user_"); isUser && made.plain[option] == "" {
				m.manager.deletions.note(m.credentialID(user))
			}
		}
	}
	m.issuer.Store(made.issuer)
	m.stop = nil
	if made.run != nil {
		var ctx context.Context
		ctx, m.stop = context.WithCancel(m.manager.ctx)
		m.manager.wg.Go(func() { made.run(ctx) })
	}
}

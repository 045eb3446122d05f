package security

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/auth/kerberos"
	"github.com/barnabas-broker/barnabas/auth/ldap"
	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/internal/base/clock"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
)

// filesWatchInterval is how often TLS files and keytabs are checked for changes.
const filesWatchInterval = 10 * time.Second

// MetadataStore is the part of the metadata store that this package uses.
type MetadataStore interface {
	Image() *metadata.Image
	RemoveDelegationToken(ctx context.Context, id string) error
}

// Options of a Manager. Config, Store and Logger are required.
type Options struct {
	NodeID int32
	Config *config.Config // the effective configuration at startup
	Store  MetadataStore
	Memory *mempool.Budget // may be nil
	Logger *slog.Logger
	Clock  *clock.Clock // expires tokens and SASL sessions; default: the system clock
	// ExpiryTime returns the time that counts as now when expired delegation tokens are removed from the metadata. If it is nil,
	// Clock.Now is used.
	ExpiryTime func() time.Time
	// ScramPepper helps to hide which SCRAM users exist. For an unknown user the broker sends a fake salt, which it derives
	// from delegation.token.secret.key or, if that is not set, from ScramPepper. If ScramPepper is empty, New generates a
	// random one.
	ScramPepper auth.Secret
	// APIVersionsMax is the highest version of ApiVersions that is served before authentication.
	APIVersionsMax int16
	// Record writes a change that the Manager has made to the audit log. It is not called before Start, and may be nil.
	Record func(audit.OwnChange)
	// RemoveToken removes a delegation token that has not expired, which not every Store can. A caller of Apply must set it.
	RemoveToken func(context.Context, *metadata.DelegationToken) error
}

// Manager authenticates the clients of all listeners of a broker.
type Manager struct {
	// Constant after New.
	opts        Options
	logger      *slog.Logger
	tokens      *Tokens
	scramPepper auth.Secret
	// kerberosReplays is the Kerberos replay cache. All listeners share it, so an authenticator that one listener has
	// accepted cannot be replayed on another.
	kerberosReplays *kerberos.ReplayCache
	hashing         *limit.FairSemaphore // limits concurrent password hashing, across all listeners
	// nodePrincipals holds barnabas.node.principals, each in the form Type:name. It is read once at startup, and does not follow
	// dynamic changes of the settings.
	nodePrincipals []string

	config          atomic.Pointer[config.Config] // the current configuration
	scramIterations commonScramIterations
	directories     directories
	deletions       deletions

	hasRevokedTokens chan struct{} // wakes removeRevokedTokens

	// These fields are filled by Listen, and do not change after Start.
	listeners []*Listener
	closed    []*StoredSettingsError
	warned    map[string]bool // warnings about TLS files that were logged already, because several listeners may share a file

	ctx    context.Context // ends with Close
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// New returns a Manager without listeners.
func New(opts Options) *Manager {
	m := &Manager{opts: opts, logger: opts.Logger, tokens: newTokens(opts.Config),
		kerberosReplays: kerberos.NewReplayCache(), hashing: auth.NewHashing(), warned: map[string]bool{}, hasRevokedTokens: make(chan struct{}, 1)}
	m.scramPepper = m.tokens.scramPepper(opts.ScramPepper)
	m.nodePrincipals = opts.Config.NodePrincipals()
	m.directories.byOptions = map[ldap.Options]*sharedDirectory{}
	m.config.Store(opts.Config)
	m.ctx, m.cancel = context.WithCancel(context.Background())
	return m
}

// Tokens returns the delegation tokens.
func (m *Manager) Tokens() *Tokens { return m.tokens }

// Start starts background goroutines that watch the listeners' TLS files and remove expired and revoked delegation tokens.
func (m *Manager) Start() {
	for _, l := range m.listeners {
		if l.files != nil {
			m.wg.Go(func() { l.files.WatchRevocationLists(m.ctx, m.logger.With("listener", l.config.Name)) })
			m.wg.Go(func() { l.files.Watch(m.ctx, filesWatchInterval, m.logger.With("listener", l.config.Name)) })
		}
	}
	if m.tokens.Enabled() {
		context.AfterFunc(m.ctx, m.opts.Clock.OnAdvance(m.tokens.checkInterval, func() { m.RemoveExpiredTokens(m.ctx, m.expiryTime()) }))
		m.wg.Go(m.sweepTokens)
		m.wg.Go(m.removeRevokedTokens)
	}
}

// Close stops the background goroutines of the Manager and its mechanisms, and waits until they have exited.
func (m *Manager) Close() {
	m.cancel()
	m.wg.Wait()
}

// Apply processes metadata changes to SCRAM credentials and delegation tokens. It returns the ids of the tokens that have
// been removed or revoked. The caller closes the connections that were authenticated by them.
func (m *Manager) Apply(d *metadata.Delta, image *metadata.Image) (endedTokens map[string]bool) {
	if len(d.ScramCredentials) > 0 {
		m.scramIterations.changed.Store(image.Version())
	}
	for _, c := range d.ScramCredentials {
		if image.ScramCredential(c.User, c.Mechanism) == nil {
			m.deletions.note(credentialID{mechanism: auth.ScramHash(c.Mechanism).Mechanism(), user: c.User})
		}
	}
	if !m.tokens.Enabled() {
		return nil
	}
	for _, id := range slices.Concat(m.tokens.apply(d, image), m.revokeTokensOfDeletedUsers(d, image)) {
		if endedTokens == nil {
			endedTokens = map[string]bool{}
		}
		endedTokens[id] = true
	}
	return endedTokens
}

// Configure applies changed TLS and SASL settings to new connections. If the new settings of a listener or a mechanism are
// invalid, that listener or mechanism keeps its old settings.
func (m *Manager) Configure(next *config.Config) {
	m.config.Store(next)
	m.directories.configure(next)
	for _, l := range m.listeners {
		l.configureTLS(next)
		l.configureSASL(next)
	}
}

// Check validates the configuration next before a change of the settings is accepted. It returns nil if Configure could apply the
// TLS and SASL settings in it. Settings that do not change are not checked. Otherwise a file that became invalid earlier would
// block unrelated changes.
func (m *Manager) Check(next *config.Config) error {
	if err := next.CheckProfile(); err != nil {
		return err
	}
	for _, l := range m.listeners {
		if err := l.validateChangedSettings(m.config.Load(), next); err != nil {
			return fmt.Errorf("listener %s: %w", l.config.Name, err)
		}
	}
	return nil
}

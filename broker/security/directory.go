package security

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/auth/ldap"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
)

// directories holds the LDAP directories of a Manager. Listeners with equal LDAP settings share one directory, including its
// cache and its limits. The LDAP settings cannot change while the broker runs, so a directory stays in use when a PLAIN mechanism
// is rebuilt for other changed settings.
type directories struct {
	mu        sync.Mutex
	byOptions map[ldap.Options]*sharedDirectory

	// localNames is nil without a directory.
	localNames atomic.Pointer[localNames]
}

// localNames is the set of user names in the JAAS configurations of all listeners, each converted by foldName.
type localNames map[string]bool

// passwordDirectory implements [auth.Directory] for one listener.
type passwordDirectory struct {
	*sharedDirectory
	isTied bool // see accountLookup
}

// sharedDirectory is one of the [directories].
type sharedDirectory struct {
	manager *Manager
	servers *ldap.Directory
	started sync.Once
}

// ldapOptions reads the settings of a listener, which the configuration has checked.
func ldapOptions(c *config.Config, listener string) ldap.Options {
	text := func(key string) string {
		v, _ := c.ListenerValue(listener, auth.MechanismPlain, key)
		return v
	}
	maxAgeMs, _ := strconv.Atoi(text("barnabas.ldap.max.age.ms"))
	maxFailedBinds, _ := strconv.Atoi(text("barnabas.ldap.max.failed.binds"))
	return ldap.Options{URLs: c.LDAPServers(listener), Truststore: text("barnabas.ldap.truststore.location"),
		BindDN: text("barnabas.ldap.bind.dn"), PasswordFile: text(config.LDAPPasswordFileKey), BaseDN: text("barnabas.ldap.base.dn"),
		UserFilter: text("barnabas.ldap.user.filter"), NameAttribute: text("barnabas.ldap.name.attribute"), GroupFilter: text("barnabas.ldap.group.filter"),
		MaxAge: time.Duration(maxAgeMs) * time.Millisecond, MaxFailedBinds: maxFailedBinds, IsStrict: c.IsStrict()}
}

// newPlain creates the mechanism PLAIN. The broker does not contact the LDAP directory before it starts, because local users must
// be able to log in while the directory is down.
func (m *Manager) newPlain(c *config.Config, listener string, file config.JAASFile) (preparedMechanism, error) {
	options, err := loginModuleOptions(c, listener, auth.MechanismPlain, plainLoginModule, file)
	if err != nil {
		return preparedMechanism{}, err
	}
	users, err := auth.ParsePlainUsers(options, m.hashing)
	if err != nil {
		return preparedMechanism{}, err
	}
	plain := auth.NewPlain(users)
	made := preparedMechanism{Mechanism: plain, plain: options}
	if c.LDAPServers(listener) == "" {
		return made, nil
	}
	d, err := m.openDirectory(c, listener, file)
	if err != nil {
		return preparedMechanism{}, err
	}
	plain.Directory = passwordDirectory{d, c.IsTiedToDirectory(listener)}
	made.diagnose = d.servers.Check
	made.run = func(context.Context) { d.start() }
	return made, nil
}

func (d *sharedDirectory) start() {
	d.started.Do(func() { d.manager.wg.Go(func() { d.servers.Run(d.manager.ctx) }) })
}

func (m *Manager) openDirectory(c *config.Config, listener string, file config.JAASFile) (*sharedDirectory, error) {
	m.directories.localNames.CompareAndSwap(nil, readLocalNames(c, file))
	o := ldapOptions(c, listener)
	o.Memory = m.opts.Memory
	all := &m.directories
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.byOptions[o] == nil {
		servers, err := ldap.New(o)
		if err != nil {
			return nil, err
		}
		all.byOptions[o] = &sharedDirectory{manager: m, servers: servers}
	}
	return all.byOptions[o], nil
}

// DirectoryOutages returns the reason for each LDAP directory that cannot be used, by its URLs.
func (m *Manager) DirectoryOutages() map[string]error {
	m.directories.mu.Lock()
	defer m.directories.mu.Unlock()
	outages := map[string]error{}
	for o, d := range m.directories.byOptions {
		if err := d.servers.Problem(); err != nil {
			outages[o.URLs] = err
		}
	}
	return outages
}

// configure reads the names of the local users again. Manager.Configure calls it before it replaces the mechanisms, so a new
// local user is known here before any listener accepts that user. An invalid JAAS file is ignored here, because configureSASL
// logs that error.
func (all *directories) configure(next *config.Config) {
	if all.localNames.Load() == nil {
		return
	}
	if file, err := next.JAASFile(auth.ReadFile); err == nil {
		all.localNames.Store(readLocalNames(next, file))
	}
}

func readLocalNames(c *config.Config, file config.JAASFile) *localNames {
	names := localNames{}
	for _, l := range c.Broker().Listeners {
		for _, mechanism := range []string{auth.MechanismPlain, auth.MechanismScramSHA256, auth.MechanismScramSHA512} {
			entries, _ := c.JAASOf(l.Name, mechanism, file) // a listener need not have the mechanism
			for _, e := range entries {
				for _, o := range e.Options {
					if name, isUser := strings.CutPrefix(o.Name, "user_"); isUser {
						names[foldName(name)] = true
					} else if o.Name == "username" {
						names[foldName(o.Value)] = true
					}
				}
			}
		}
	}
	return &names
}

// foldName converts a name to lower case and trims its spaces, because directories ignore these differences.
func foldName(name string) string { return strings.ToLower(strings.TrimSpace(name)) }

// IsLocal reports whether a name belongs to a local user or a delegation token, whose password must not be sent to the directory.
// It looks at the users of all listeners and mechanisms, because a client can pick the wrong listener or mechanism by mistake,
// and because an HTTP login tries every mechanism.
func (d *sharedDirectory) IsLocal(user string) bool {
	image, folded := d.manager.opts.Store.Image(), foldName(user)
	isInJAAS := (*d.manager.directories.localNames.Load())[folded]
	return isInJAAS || isScramUser(image, user) || isScramUser(image, folded) || image.DelegationToken(user) != nil
}

func isScramUser(image *metadata.Image, name string) bool {
	return image.ScramCredential(name, metadata.ScramSHA256) != nil || image.ScramCredential(name, metadata.ScramSHA512) != nil
}

// LogIn lets the directory check the password.
func (d passwordDirectory) LogIn(peer *auth.Peer, user, password string) (*auth.Identity, error) {
	return d.servers.LogIn(d.manager.ctx, peer, user, password, d.isTied)
}

// ErrNoDirectory is the error of [LookUpAccount] for a configuration without LDAP.
var ErrNoDirectory = errors.New(config.LDAPURLsKey + " is not set")

// LookUpAccount returns an account with the groups that it has in a directory of the configuration.
func LookUpAccount(ctx context.Context, c *config.Config, account auth.Principal) (auth.Principal, error) {
	name := account.Name
	if at := strings.LastIndexByte(name, '@'); at >= 0 {
		name = name[:at]
	}
	failure := ErrNoDirectory
	for _, l := range c.AllListeners() {
		if c.LDAPServers(l.Name) == "" {
			continue
		}
		d, err := ldap.New(ldapOptions(c, l.Name))
		if err != nil {
			return account, err
		}
		switch found, err := d.LookUp(ctx, name, c.IsTiedToDirectory(l.Name)); {
		case err != nil:
			failure = err
		case found.Name != account.Name:
			failure = fmt.Errorf("the directory calls it %v", found)
		default:
			return found, nil
		}
	}
	return account, failure
}

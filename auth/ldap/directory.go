package ldap

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"
	"unicode"

	lru "github.com/hashicorp/golang-lru/v2"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/singleflight"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
)

const (
	// Clients and repeated checks have links of their own, so a flood of logins ends no session.
	clientLinks  = 16
	refreshLinks = 8
	// maxWaiting is how many different logins from one network may wait for a link. Further clients have to try again.
	maxWaiting   = 200
	maxUserBytes = 256
	// maxRemembered bounds the accounts with their failed binds, and the recent rejections.
	maxRemembered = 10_000
	// rejectionAge is how long the same name and password are rejected again without a search.
	rejectionAge = 2 * time.Second
)

var errTooManyLogins = errors.New("too many logins from this address are waiting for the directory")

// Directory is a set of LDAP servers with the same content.
type Directory struct {
	// Constant after New.
	options Options
	servers []server
	trust   *tlsconf.Client
	key     [sha256.Size]byte // of digests
	now     func() time.Time

	idle      chan *link            // a link that does not fit is closed
	preferred atomic.Int32          // the index of the server that has worked last
	outage    atomic.Pointer[error] // while it is set, only Run connects, and no client waits for a timeout
	turns     *limit.FairSemaphore
	pending   singleflight.Group // equal logins share one check

	logins          loginCache
	rejections      *lru.Cache[string, recentRejection]
	failures        *lru.Cache[string, *failedBinds] // by DN
	serviceFailures []failedBinds                    // for each server, because one may get a new password later than another
}

type recentRejection struct {
	reason error
	at     time.Time
}

// New checks the options and reads their files. It does not use the network.
func New(options Options) (*Directory, error) {
	servers, err := options.parseServers()
	if err != nil {
		return nil, err
	}
	d := &Directory{options: options, servers: servers, now: time.Now, idle: make(chan *link, clientLinks),
		turns: limit.NewFairSemaphore(clientLinks, maxWaiting), serviceFailures: make([]failedBinds, len(servers))}
	rand.Read(d.key[:])
	d.logins = loginCache{options: &d.options, memory: options.Memory.Open(mempool.DirectoryLogins), byUser: map[string][]*login{}}
	d.rejections, _ = lru.New[string, recentRejection](maxRemembered) // fails only for a size below 1
	d.failures, _ = lru.New[string, *failedBinds](maxRemembered)
	d.trust, err = tlsconf.NewClient(tlsconf.Options{TruststoreType: "PEM", TruststoreLocation: options.Truststore, StrongSuitesOnly: options.IsStrict}, true)
	if err != nil {
		return nil, fmt.Errorf("barnabas.ldap.truststore.location: %w", err)
	}
	if _, _, err := d.readServicePassword(); err != nil {
		return nil, err
	}
	return d, nil
}

// LogIn returns the identity of the account with this name and password. An error is an [auth.Failure], which is retriable if
// the directory has not decided. Equal logins share one check, so ctx must not end with a client.
func (d *Directory) LogIn(ctx context.Context, peer *auth.Peer, user, password string) (*auth.Identity, error) {
	c := credential{user: user, password: auth.NewSecret(password), digest: d.digest(password)}
	l := d.logins.find(c, peer.Address, d.now())
	if l == nil {
		var result any
		var err error
		key := string(c.digest[:]) + user
		peer.DoCostly(func() {
			result, err, _ = d.pending.Do(key, func() (any, error) { return d.logInAtServer(ctx, peer, key, c) })
		})
		if err != nil {
			return nil, &auth.Failure{Reason: fmt.Errorf("LDAP user %.128q: %w", user, err), Retriable: !isRejection(err)}
		}
		l = result.(*login)
	}
	return &auth.Identity{Principal: l.who, Mechanism: auth.MechanismPlain, Validity: func() error { return d.logins.use(l, d.now()) }}, nil
}

func (d *Directory) logInAtServer(ctx context.Context, peer *auth.Peer, key string, c credential) (*login, error) {
	if len(c.user) > maxUserBytes || strings.ContainsFunc(c.user, unicode.IsControl) {
		return nil, rejectf("the name is too long, or has a control character")
	}
	if l := d.logins.find(c, peer.Address, d.now()); l != nil { // an equal login has just finished
		return l, nil
	}
	if r, ok := d.rejections.Get(key); ok && d.now().Sub(r.at) < rejectionAge {
		return nil, r.reason
	}
	if !d.turns.Acquire(limit.ByNetwork(peer.Listener, peer.Address)) {
		return nil, errTooManyLogins
	}
	defer d.turns.Release()
	began := d.now()
	who, err := d.verify(ctx, c, false)
	if isRejection(err) {
		d.rejections.Add(key, recentRejection{err, began})
	}
	if err != nil {
		return nil, err
	}
	return d.logins.add(c, who, peer.Address, began), nil
}

// verify does the three steps of a login. [bindAttempt] explains wasAccepted.
func (d *Directory) verify(ctx context.Context, c credential, wasAccepted bool) (who auth.Principal, err error) {
	if err := d.Outage(); err != nil {
		return who, err
	}
	o := &d.options
	err = d.withLink(ctx, func(l *link) error {
		e, err := l.findEntry(o, fillFilter(o.UserFilter, c.user, c.user))
		if err != nil {
			return err
		}
		a := bindAttempt{password: c.digest, stamp: e.stamp, wasAccepted: wasAccepted}
		if err := d.failuresOf(e.dn).attempt(o, a, d.now(), func() error { return bind(l.binds, e.dn, c.password.Reveal()) }); err != nil {
			return err
		}
		who, err = l.readPrincipal(o, e)
		return err
	})
	return who, err
}

func (d *Directory) failuresOf(dn string) *failedBinds {
	fresh := new(failedBinds)
	if known, ok, _ := d.failures.PeekOrAdd(dn, fresh); ok {
		d.failures.Get(dn) // marks it as used
		return known
	}
	return fresh
}

func (d *Directory) digest(password string) digest {
	mac := hmac.New(sha256.New, d.key[:])
	mac.Write([]byte(password))
	return digest(mac.Sum(nil))
}

// Outage returns the reason if no server has accepted the service account at the last attempt.
func (d *Directory) Outage() error {
	if err := d.outage.Load(); err != nil {
		return *err
	}
	return nil
}

// Run repeats the checks of the logins in use, and finds the end of an outage. It closes all connections when ctx ends.
func (d *Directory) Run(ctx context.Context) {
	defer d.closeIdleLinks()
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	d.probe(ctx)
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			d.refresh(ctx)
		}
	}
}

// probe opens a new link, which begins or ends an outage.
func (d *Directory) probe(ctx context.Context) {
	d.closeIdleLinks()
	_ = d.withLink(ctx, func(*link) error { return nil }) // Outage has the result
}

func (d *Directory) closeIdleLinks() {
	for l := d.takeIdleLink(); l != nil; l = d.takeIdleLink() {
		l.close()
	}
}

func (d *Directory) refresh(ctx context.Context) {
	if d.Outage() != nil {
		d.probe(ctx)
	}
	var checks errgroup.Group
	checks.SetLimit(refreshLinks)
	for _, l := range d.logins.due(d.now()) {
		checks.Go(func() error {
			began := d.now()
			who, err := d.verify(ctx, l.credential, true)
			d.logins.update(l, who, err, began)
			return nil
		})
	}
	_ = checks.Wait() // no check returns an error
}

// Check tests each server: its certificate, the service account, and that this can read an account and its groups.
func (d *Directory) Check(ctx context.Context) error {
	var all []error
	for i, s := range d.servers {
		if err := d.checkServer(ctx, i); err != nil {
			all = append(all, fmt.Errorf("%s: %w", s.url, err))
		}
	}
	return errors.Join(all...)
}

func (d *Directory) checkServer(ctx context.Context, index int) error {
	l, err := d.connect(ctx, index)
	if err != nil {
		return err
	}
	defer l.close()
	found, err := l.findExample(&d.options, "barnabas.ldap.user.filter", d.options.UserFilter)
	if err != nil {
		return err
	}
	e, err := parseEntry(&d.options, found)
	if err != nil {
		return err
	}
	_, err = l.readPrincipal(&d.options, e)
	return err
}

// LookUp returns the principal that a login of an account would get. It checks no password. The name has no domain.
func (d *Directory) LookUp(ctx context.Context, name string) (who auth.Principal, err error) {
	defer d.closeIdleLinks()
	err = d.withLink(ctx, func(l *link) error {
		e, err := l.findEntry(&d.options, d.options.nameFilter(name))
		if err == nil {
			who, err = l.readPrincipal(&d.options, e)
		}
		return err
	})
	return who, err
}

package ldap

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"time"
	"unicode"

	lru "github.com/hashicorp/golang-lru/v2"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/singleflight"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/internal/base/failover"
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
	// faultAge is how long an incomplete response is reported, unless its user logs in.
	faultAge = 2 * time.Minute
)

// ErrTooManyLogins is the reason of a retriable failure that is no fault of the directory.
var ErrTooManyLogins = errors.New("too many logins from this address are waiting for the directory")

// Directory is a set of LDAP servers with the same content.
type Directory struct {
	// Constant after New.
	options  Options
	servers  []server
	trust    *tlsconf.Client
	rotation *failover.Rotation // of the addresses of all servers
	key      [sha256.Size]byte  // of digests
	now      func() time.Time

	idle      chan *link            // a link that does not fit is closed
	preferred atomic.Int32          // the index of the server that has worked last
	outage    atomic.Pointer[error] // while it is set, only Run connects, and no client waits for a timeout
	fault     atomic.Pointer[recentFault]
	turns     *limit.FairSemaphore
	pending   singleflight.Group // equal logins share one check

	logins          loginCache
	rejections      *lru.Cache[credential, recentRejection]
	failures        *lru.Cache[string, *failedBinds] // by DN
	serviceFailures []failedBinds                    // for each server, because one may get a new password later than another
}

type recentRejection struct {
	reason error
	at     time.Time
}

// recentFault is the last check that no server could complete. Unlike an outage, it may affect only one account.
type recentFault struct {
	recentRejection
	user string
}

// rejectedPassword is the reason of a rejection whose account exists.
type rejectedPassword struct {
	error
	account auth.Principal
}

// New checks the options and reads their files. It does not use the network.
func New(options Options) (*Directory, error) {
	servers, err := options.parseServers()
	if err != nil {
		return nil, err
	}
	d := &Directory{options: options, servers: servers, rotation: failover.NewRotation(net.DefaultResolver), now: time.Now, idle: make(chan *link, clientLinks),
		turns: limit.NewFairSemaphore(clientLinks, maxWaiting), serviceFailures: make([]failedBinds, len(servers))}
	rand.Read(d.key[:])
	d.logins = loginCache{options: &d.options, memory: options.Memory.Open(mempool.DirectoryLogins), byUser: map[string][]*login{}}
	d.rejections, _ = lru.New[credential, recentRejection](maxRemembered) // fails only for a size below 1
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
// the directory has not decided. Equal logins share one check, so ctx must not end with a client. withPrimaryGroup adds the POSIX
// group with the account's gidNumber.
func (d *Directory) LogIn(ctx context.Context, peer *auth.Peer, user, password string, withPrimaryGroup bool) (*auth.Identity, error) {
	who, err := d.logIn(ctx, peer, credential{user: user, digest: d.digest(password), withPrimaryGroup: withPrimaryGroup}, &password)
	if err == nil {
		who.Mechanism = auth.MechanismPlain
	}
	return who, err
}

// Identify is like LogIn for a name that a ticket of the realm has proved. Without a realm, a certificate has proved the name,
// which may be its subject.
func (d *Directory) Identify(ctx context.Context, peer *auth.Peer, name, realm string) (*auth.Identity, error) {
	return d.logIn(ctx, peer, credential{user: name, realm: realm, withPrimaryGroup: true}, nil)
}

func (d *Directory) logIn(ctx context.Context, peer *auth.Peer, c credential, password *string) (*auth.Identity, error) {
	l := d.logins.find(c, peer.Address, d.now())
	isDue, isRequired := d.logins.needsCheck(l, d.now())
	if isDue {
		var result any
		var err error
		peer.DoCostly(func() {
			result, err, _ = d.pending.Do(fmt.Sprintf("%#v", c), func() (any, error) { return d.logInAtServer(ctx, peer, c, password) })
		})
		if err == nil {
			l = result.(*login)
		} else if isRequired || d.logins.use(l, d.now()) != nil {
			wrong, _ := errors.AsType[rejectedPassword](err)
			isRetriable := !isRejection(err)
			subject := "LDAP"
			if _, isFound := errors.AsType[*auth.AccountError](err); isFound || password == nil { // any other name may be a password
				subject = fmt.Sprintf("LDAP user %.128q", c.user)
			}
			return nil, &auth.Failure{Reason: fmt.Errorf("%s: %w", subject, err), User: wrong.account,
				Retriable: isRetriable, IsOutage: isRetriable && d.Problem() != nil}
		}
	}
	return &auth.Identity{Principal: l.who, ExpiresAt: d.logins.expiry(l), Validity: func() error { return d.logins.use(l, d.now()) }}, nil
}

func (d *Directory) logInAtServer(ctx context.Context, peer *auth.Peer, c credential, password *string) (*login, error) {
	if len(c.user) > maxUserBytes || strings.ContainsFunc(c.user, unicode.IsControl) {
		return nil, rejectf("the name is too long, or has a control character")
	}
	cached := d.logins.find(c, peer.Address, d.now())
	if isDue, _ := d.logins.needsCheck(cached, d.now()); !isDue { // an equal login has just finished
		return cached, nil
	}
	if r, ok := d.rejections.Get(c); ok && d.now().Sub(r.at) < rejectionAge {
		return nil, r.reason
	}
	if !d.turns.Acquire(limit.ByNetwork(peer.Listener, peer.Address)) {
		return nil, ErrTooManyLogins
	}
	defer d.turns.Release()
	began := d.now()
	v, err := d.verify(ctx, c, func(l *link, e entry) error {
		if password == nil {
			return nil
		}
		return d.checkPassword(l, e, bindAttempt{password: c.digest, state: e.bindState(), wasAccepted: cached != nil}, *password)
	})
	if err == nil {
		return d.logins.add(c, v, peer.Address, began), nil
	}
	if isRejection(err) || isIncomplete(err) {
		d.rejections.Add(c, recentRejection{err, began})
	}
	if cached != nil {
		d.logins.update(cached, v, err, began)
	}
	return nil, err
}

// verify does the three steps of a login. prove is the second one.
func (d *Directory) verify(ctx context.Context, c credential, prove func(*link, entry) error) (v verdict, err error) {
	if err := d.Outage(); err != nil {
		return v, err
	}
	var account auth.Principal
	err = d.withLink(ctx, func(l *link) error {
		e, err := l.findAccount(&d.options, c)
		if err != nil {
			return err
		}
		account, _ = auth.Account(e.name, domainOf(e.dn), nil) // it stays zero for an invalid name
		if err := e.checkAccount(c.hasPassword(), d.now()); err != nil {
			return err
		}
		v.password = e.passwordState(d.now())
		if err := prove(l, e); err != nil {
			return err
		}
		v.who, err = l.readPrincipal(&d.options, e, c.withPrimaryGroup)
		return err
	})
	last := d.fault.Load()
	if isIncomplete(err) {
		d.fault.Store(&recentFault{recentRejection{err, d.now()}, c.user})
	} else if err == nil && last != nil && last.user == c.user {
		d.fault.CompareAndSwap(last, nil)
	}
	if err != nil && account.IsAccount() {
		err = &auth.AccountError{Account: account, Reason: err}
	}
	return v, err
}

// checkPassword binds as an account, within the limit on failed binds.
func (d *Directory) checkPassword(l *link, e entry, a bindAttempt, password string) error {
	err := d.failuresOf(e.dn).attempt(&d.options, a, d.now(), func() (after bindState, err error) {
		if err = bind(l.binds, e.dn, password); !isRejection(err) {
			return after, err
		}
		if found, _ := l.read(e.dn, "(objectClass=*)", stateAttributes...); len(found) == 1 { // without it, the failure counts
			after = entry{found: found[0]}.bindState()
		}
		return after, err
	})
	if !isRejection(err) || errors.Is(err, errUnchecked) {
		return err
	}
	account, _ := auth.Account(e.name, domainOf(e.dn), nil) // an invalid name stays out of notices
	return rejection{rejectedPassword{err, account}}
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

// Problem returns the reason of an outage, or else that of a recent check that no server could complete.
func (d *Directory) Problem() error {
	if last := d.fault.Load(); d.Outage() == nil && last != nil && d.now().Sub(last.at) < faultAge {
		return last.reason
	}
	return d.Outage()
}

// Run repeats the searches for the logins in use, and finds the end of an outage. It closes all connections when ctx ends.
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
			v, err := d.verify(ctx, l.credential, func(*link, entry) error { return nil })
			d.logins.update(l, v, err, began)
			return nil
		})
	}
	_ = checks.Wait() // no check returns an error
}

// Check tests each server: its certificate, the service account, and that this can read an account and its groups.
func (d *Directory) Check(ctx context.Context) error {
	defer d.closeIdleLinks()
	var all []error
	for i, s := range d.servers {
		if err := d.withNewLink(ctx, i, "", d.checkServer); err != nil {
			all = append(all, fmt.Errorf("%s: %w", s.url, err))
		}
	}
	return errors.Join(all...)
}

func (d *Directory) checkServer(l *link) error {
	found, err := l.findExample(&d.options, "barnabas.ldap.user.filter", d.options.UserFilter)
	if err != nil {
		return err
	}
	e, err := parseEntry(&d.options, found)
	if err != nil {
		return err
	}
	_, err = l.readPrincipal(&d.options, e, false)
	return err
}

// LookUp returns the principal that a login of an account would get. It checks no password. The name has no domain.
func (d *Directory) LookUp(ctx context.Context, name string, withPrimaryGroup bool) (who auth.Principal, err error) {
	defer d.closeIdleLinks()
	err = d.withLink(ctx, func(l *link) error {
		e, err := l.findAccount(&d.options, credential{user: name})
		if err == nil {
			who, err = l.readPrincipal(&d.options, e, withPrimaryGroup)
		}
		return err
	})
	return who, err
}

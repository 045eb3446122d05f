package ldap

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	goldap "github.com/go-ldap/ldap/v3"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/internal/base/failover"
)

const (
	connectTimeout = 3 * time.Second
	requestTimeout = 5 * time.Second
	// maxIdleTime is short, because firewalls drop idle connections without a notice.
	maxIdleTime = time.Minute
	// maxBytesBeforeTLS bounds the response to StartTLS, which any host on the path can send.
	maxBytesBeforeTLS = 1 << 10
)

// link is a pair of connections to one server. One goroutine uses it at a time.
type link struct {
	server   int          // index in Directory.servers
	address  string       // the one of the server's addresses to which both connections go
	searches *goldap.Conn // bound as the service account
	binds    *goldap.Conn // checks passwords, and does nothing else
	usedAt   time.Time
}

func (l *link) close() {
	_ = l.searches.Close() // no request is pending
	_ = l.binds.Close()
}

// withLink calls work with an idle link. After an error that is no rejection, it tries a new link to each server, beginning with
// the one that has worked last. If it gets no link at all, an outage begins. No request of a client can cause that.
func (d *Directory) withLink(ctx context.Context, work func(*link) error) error {
	var reasons []string
	var asked *link // an idle link on which the server has responded
	if l := d.takeIdleLink(); l != nil {
		err := d.useLink(ctx, l, work)
		switch {
		case err == nil || isRejection(err):
			return err
		case isIncomplete(err):
			asked, reasons = l, []string{fmt.Sprintf("%s: %v", d.servers[l.server].url, err)}
		default: // if the server hangs, each other idle link to it would make a login wait too
			d.closeIdleLinks()
		}
	}
	first, hasConnected := int(d.preferred.Load()), asked != nil
	for i := range d.servers {
		index := (first + i) % len(d.servers)
		skipped := ""
		if asked != nil && asked.server == index {
			skipped = asked.address
		}
		err := d.withNewLink(ctx, index, skipped, func(l *link) error {
			hasConnected = true
			d.outage.Store(nil)
			return work(l)
		})
		if err == nil || isRejection(err) {
			d.preferred.Store(int32(index))
			return err
		}
		if !errors.Is(err, errNoOtherAddress) {
			reasons = append(reasons, fmt.Sprintf("%s: %v", d.servers[index].url, err))
		}
	}
	err := fmt.Errorf("no LDAP server can be used: %s", strings.Join(reasons, "; "))
	if !hasConnected {
		d.outage.Store(&err)
		return err
	}
	return incomplete{err}
}

var (
	errNoOtherAddress  = errors.New("the server has no other address")
	errServiceRejected = errors.New("bind as barnabas.ldap.bind.dn")
)

// withNewLink calls work with a new link to one address of a server after the other, until work succeeds or returns a rejection.
// It leaves out the address skipped.
func (d *Directory) withNewLink(ctx context.Context, index int, skipped string, work func(*link) error) (failures error) {
	resolving, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	addresses, err := d.rotation.Resolve(resolving, d.servers[index].address)
	if err != nil {
		return err
	}
	addresses = slices.DeleteFunc(addresses, func(address string) bool { return address == skipped })
	if len(addresses) == 0 {
		return errNoOtherAddress
	}
	dial := func(ctx context.Context, address string) (*goldap.Conn, error) {
		return d.dial(ctx, d.servers[index], address)
	}
	discard := func(c *goldap.Conn) { _ = c.Close() } // no request is pending
	for len(addresses) > 0 {
		searches, i, err := failover.First(ctx, d.rotation, addresses, failover.ConnectPatience, dial, discard)
		if err != nil {
			return failover.Join(failures, err)
		}
		l := &link{server: index, address: addresses[i], searches: searches}
		addresses = addresses[i+1:]
		if err = d.completeLink(ctx, l); err != nil {
			d.rotation.Fail(l.address)
		} else {
			// Idle links may lead to an address that has given an incomplete response. Later logins would ask there first again.
			if failures != nil || skipped != "" {
				d.closeIdleLinks()
			}
			if err = d.useLink(ctx, l, work); err == nil || isRejection(err) {
				return err
			}
		}
		failures = failover.Join(failures, err)
		// A name can stand for dozens of domain controllers. A wrong password at each of them would lock the service account.
		if errors.Is(err, errServiceRejected) {
			break
		}
	}
	return failures
}

func (d *Directory) takeIdleLink() *link {
	for {
		select {
		case l := <-d.idle:
			if l.server == int(d.preferred.Load()) && time.Since(l.usedAt) < maxIdleTime {
				return l
			}
			l.close()
		default:
			return nil
		}
	}
}

// useLink calls work, and then keeps the link or closes it.
func (d *Directory) useLink(ctx context.Context, l *link, work func(*link) error) error {
	stop := context.AfterFunc(ctx, l.close)
	err := work(l)
	isOpen := stop()
	if isOpen && err != nil && !isRejection(err) {
		d.rotation.Fail(l.address)
	}
	if isOpen && (err == nil || isRejection(err) || isIncomplete(err)) {
		l.usedAt = time.Now()
		select {
		case d.idle <- l:
			return err
		default:
		}
	}
	l.close()
	return err
}

// completeLink opens the second connection of a link, and binds the first as the service account. It closes the link if it fails.
func (d *Directory) completeLink(ctx context.Context, l *link) error {
	password, stamp, err := d.readServicePassword()
	if err == nil {
		l.binds, err = d.dial(ctx, d.servers[l.server], l.address)
	}
	if err != nil {
		_ = l.searches.Close() // no request is pending
		return err
	}
	a := bindAttempt{password: d.digest(password), state: bindState{stamp: stamp}}
	err = d.serviceFailures[l.server].attempt(&d.options, a, d.now(), func() (bindState, error) {
		return bindState{}, bind(l.searches, d.options.BindDN, password)
	})
	if err == nil {
		return nil
	}
	l.close()
	if isRejection(err) {
		return fmt.Errorf("%w: %v", errServiceRejected, err) // not a rejection of the client
	}
	return fmt.Errorf("bind as barnabas.ldap.bind.dn: %w", err)
}

// readServicePassword also returns a stamp that changes when the file is written or touched.
func (d *Directory) readServicePassword() (password, stamp string, err error) {
	info, err := os.Stat(d.options.PasswordFile)
	if err != nil {
		return "", "", fmt.Errorf("barnabas.ldap.bind.password.file: %w", err)
	}
	data, err := auth.ReadFile(d.options.PasswordFile, 4<<10)
	if err != nil {
		return "", "", fmt.Errorf("barnabas.ldap.bind.password.file: %w", err)
	}
	if password = strings.TrimRight(string(data), "\r\n"); password == "" {
		return "", "", fmt.Errorf("barnabas.ldap.bind.password.file: %s is empty", d.options.PasswordFile)
	}
	return password, info.ModTime().String(), nil
}

// dial returns a connection to one address of a server, which has proved its host name by TLS.
func (d *Directory) dial(ctx context.Context, s server, address string) (*goldap.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	socket, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { socket.Close() })
	defer stop()
	config := tlsconf.HostRuleOf(d.options.IsStrict).ForHost(d.trust.Config(), s.host)
	var transport net.Conn = &startTLSConn{Conn: socket}
	if !s.usesStartTLS {
		secured := tls.Client(socket, config)
		if err := secured.HandshakeContext(ctx); err != nil {
			socket.Close()
			return nil, fmt.Errorf("TLS handshake: %w", err)
		}
		transport = secured
	}
	c := goldap.NewConn(transport, !s.usesStartTLS)
	c.SetTimeout(requestTimeout)
	c.Start()
	if s.usesStartTLS {
		if err := c.StartTLS(config); err != nil {
			_ = c.Close() // no request is pending
			return nil, fmt.Errorf("StartTLS: %w", err)
		}
	}
	return c, nil
}

// startTLSConn enforces maxBytesBeforeTLS. Its first write is the request StartTLS, and its second one begins the handshake.
type startTLSConn struct {
	net.Conn
	writes    atomic.Int64
	readBytes int // before the handshake
}

// Write implements [net.Conn].
func (c *startTLSConn) Write(p []byte) (int, error) {
	c.writes.Add(1)
	return c.Conn.Write(p)
}

// Read implements [net.Conn].
func (c *startTLSConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.writes.Load() > 1 {
		return n, err
	}
	c.readBytes += n
	if c.readBytes > maxBytesBeforeTLS {
		return 0, fmt.Errorf("the server sends more than %d bytes before TLS", maxBytesBeforeTLS)
	}
	return n, err
}

// accountRestriction matches the codes of Active Directory for a wrong hour or workstation, an expired password, and a disabled,
// expired or locked account. A wrong password has 52e.
var accountRestriction = regexp.MustCompile(`, data (53[0-3]|701|773|775),`)

// bind checks a password. A server would take an empty name or password for an anonymous bind, and report a success.
func bind(c *goldap.Conn, dn, password string) error {
	if dn == "" || password == "" {
		return rejectf("the name or the password is empty")
	}
	err := c.Bind(dn, password)
	switch {
	case goldap.IsErrorAnyOf(err, goldap.LDAPResultConstraintViolation, goldap.LDAPResultUnwillingToPerform),
		goldap.IsErrorWithCode(err, goldap.LDAPResultInvalidCredentials) && accountRestriction.MatchString(err.Error()):
		return rejectf("%w: %w", errUnchecked, err)
	case goldap.IsErrorAnyOf(err, goldap.LDAPResultInvalidCredentials, goldap.LDAPResultInappropriateAuthentication,
		goldap.LDAPResultInsufficientAccessRights):
		return rejection{err}
	}
	return err
}

package zkstore

import (
	"context"
	"crypto/tls"
	"math/rand/v2"
	"net"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/failover"
)

// dialTimeout limits the lookup of a name, and the connection to one of its addresses.
const dialTimeout = 10 * time.Second

// serverPicker chooses the server for each connection of a session. Unlike the client library's own zk.HostProvider, it keeps the
// names of zookeeper.connect. So a name is resolved again at each attempt, and TLS and Kerberos can use it.
//
// An attempt goes through all addresses of one name, until one of them gives a session. That can take several connections, because a
// server may accept a connection and then stay silent or close it.
//
// After Init, only the goroutine of the client library that makes the connections calls the methods.
type serverPicker struct {
	opts *Options

	names []string
	next  int // index in names
	tried int // attempts since the last session

	name    string   // of the current attempt
	address string   // of the current connection
	left    []string // the addresses that the current attempt has not tried yet
	failure error    // all failures of the current attempt
}

// Init implements zk.HostProvider.
func (p *serverPicker) Init(names []string) error {
	p.names = slices.Clone(names)
	rand.Shuffle(len(p.names), func(i, j int) { p.names[i], p.names[j] = p.names[j], p.names[i] })
	p.opts.rotation.Sort(p.names) // a name that has failed in an earlier session comes last
	return nil
}

// Len implements zk.HostProvider.
func (p *serverPicker) Len() int { return len(p.names) }

// Next implements zk.HostProvider. If allTried is true, the client library pauses for a second.
func (p *serverPicker) Next() (name string, allTried bool) {
	if len(p.left) > 0 {
		return p.name, false
	}
	p.name, p.failure = p.names[p.next], nil
	p.next = (p.next + 1) % len(p.names)
	allTried = p.tried >= len(p.names)
	if allTried {
		p.tried = 0
	}
	p.tried++
	return p.name, allTried
}

// Connected implements zk.HostProvider.
func (p *serverPicker) Connected() { p.tried, p.left = 0, nil }

// host returns the host of the current attempt, as zookeeper.connect has it.
func (p *serverPicker) host() string {
	host, _, _ := net.SplitHostPort(p.name)
	return host
}

// dial connects to the next address of the current attempt that accepts the connection, with TLS if that is configured. The
// timeout applies to each address.
func (p *serverPicker) dial(timeout time.Duration) (_ net.Conn, err error) {
	addresses := p.left
	p.left = nil
	if len(addresses) == 0 {
		ctx, cancel := context.WithTimeout(context.Background(), dialTimeout)
		defer cancel()
		if addresses, err = p.opts.rotation.Resolve(ctx, p.name); err != nil {
			return nil, err
		}
	}
	host := p.host()
	connect := func(ctx context.Context, address string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		return dialAddress(ctx, address, host, p.opts.TLS)
	}
	c, i, err := failover.First(context.Background(), p.opts.rotation, addresses, failover.ConnectPatience, connect, func(c net.Conn) { c.Close() })
	if err != nil {
		return nil, err
	}
	p.address, p.left = addresses[i], addresses[i+1:]
	return c, nil
}

// noteFailure records why a connection has given no session. The store reports the reasons of all addresses of the attempt.
// Otherwise a refused connection to an IPv6 address could hide that the login at the IPv4 address has failed.
func (p *serverPicker) noteFailure(err error) {
	p.failure = failover.Join(p.failure, err)
	p.opts.events.lastFailure.Store(new(p.failure))
	p.avoidServer()
}

// avoidServer makes later attempts, also those of later sessions, try the current server last.
func (p *serverPicker) avoidServer() {
	p.opts.rotation.Fail(p.name)
	if p.address != "" {
		p.opts.rotation.Fail(p.address)
	}
	p.address = ""
}

// dialAddress opens a connection, with TLS if there is a configuration for it. The certificate must be that of host.
func dialAddress(ctx context.Context, address, host string, tlsConfig func(host string) *tls.Config) (net.Conn, error) {
	c, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil || tlsConfig == nil {
		return c, err
	}
	secured := tls.Client(c, tlsConfig(host))
	if err := secured.HandshakeContext(ctx); err != nil {
		c.Close()
		return nil, err
	}
	return secured, nil
}

package monitor

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/limit"
)

// maxConnections limits the connections, because they take file descriptors that the logs may need.
const maxConnections = 32

// evictingListener is a listener that never waits for a free connection slot, because liveness probes would have to wait too. If
// there are too many connections, it closes one that has no request in progress. It picks the client with the most
// connections, and closes that client's longest idle one.
type evictingListener struct {
	net.Listener

	mu   sync.Mutex
	open map[*connection]struct{}
}

type connection struct {
	net.Conn
	of     *evictingListener
	client netip.Addr // the client's address or, for IPv6, its /64 network; see limit.NetworkOf

	// Guarded by evictingListener.mu.
	requests  int       // number of requests in progress
	idleSince time.Time // when the connection became idle; valid only while no request is in progress
}

// LimitConnections returns a listener that keeps few connections open, and closes the oldest of the client that has the most.
func LimitConnections(l net.Listener) net.Listener { return limitConnections(l) }

func limitConnections(l net.Listener) *evictingListener {
	return &evictingListener{Listener: l, open: map[*connection]struct{}{}}
}

// Accept implements net.Listener.
func (l *evictingListener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	c := &connection{Conn: nc, of: l, client: limit.NetworkOf(addressOf(nc.RemoteAddr())), idleSince: time.Now()}
	l.mu.Lock()
	l.open[c] = struct{}{}
	var surplus *connection
	if len(l.open) > maxConnections {
		surplus = l.connectionToEvictLocked()
	}
	l.mu.Unlock()
	if surplus != nil {
		_ = surplus.Close()
	}
	return c, nil
}

// connectionToEvictLocked returns the connection to close; nil if all have a request in progress. That is rare: at most maxRequests
// requests run at a time, not counting health probes, and that limit is lower than maxConnections.
func (l *evictingListener) connectionToEvictLocked() (surplus *connection) {
	of := map[netip.Addr]int{}
	for c := range l.open {
		of[c.client]++
	}
	for c := range l.open {
		if c.requests > 0 {
			continue
		}
		if surplus == nil || of[c.client] > of[surplus.client] || (of[c.client] == of[surplus.client] && c.idleSince.Before(surplus.idleSince)) {
			surplus = c
		}
	}
	return surplus
}

// Close implements net.Conn.
func (c *connection) Close() error {
	c.of.mu.Lock()
	delete(c.of.open, c)
	c.of.mu.Unlock()
	return c.Conn.Close()
}

// beginRequest marks a request as in progress until end is called.
func (c *connection) beginRequest() (end func()) {
	c.of.mu.Lock()
	defer c.of.mu.Unlock()
	c.requests++
	return func() {
		c.of.mu.Lock()
		defer c.of.mu.Unlock()
		c.requests--
		c.idleSince = time.Now()
	}
}

type connectionKey struct{}

// withConnection is http.Server.ConnContext.
func withConnection(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, connectionKey{}, c)
}

func addressOf(a net.Addr) netip.Addr {
	if tcp, ok := a.(*net.TCPAddr); ok {
		return tcp.AddrPort().Addr().Unmap()
	}
	return netip.Addr{}
}

// proxyHeaders are headers that an HTTP proxy adds to the requests that it forwards.
var proxyHeaders = []string{"Forwarded", "Via", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Real-Ip"}

// isLocal reports whether the request comes from a program on this machine: both ends of its connection are loopback
// addresses, and it has no header of a proxy. The source address alone proves nothing. The sidecar of a service mesh, or a
// forwarder such as rootless Podman's, connects from loopback or from this machine's address on behalf of other machines.
//
// A TCP forwarder that connects to a loopback address cannot be distinguished from a local program; see Options.NoDebug.
func isLocal(r *http.Request) bool {
	from, err := netip.ParseAddrPort(r.RemoteAddr)
	to, _ := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
	isProxied := slices.ContainsFunc(proxyHeaders, func(name string) bool { return r.Header[name] != nil })
	return err == nil && from.Addr().Unmap().IsLoopback() && addressOf(to).IsLoopback() && !isProxied
}

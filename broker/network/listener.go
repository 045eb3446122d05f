package network

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/base/localuser"
	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/internal/base/platform"
)

// ListenerOptions are what a listener is opened with. Name and Authenticator are required.
type ListenerOptions struct {
	Name          string
	Host          string // empty: all interfaces
	Port          int    // 0: any free one
	Authenticator Authenticator
	// BothLoopbacks binds 127.0.0.1 and ::1 instead of Host, because clients resolve localhost to either.
	BothLoopbacks bool
	// MoreLoopbacks are further addresses that BothLoopbacks binds if it can.
	MoreLoopbacks []netip.Addr
	// OnlyUser is the user whose connections are accepted besides those of root; 0 accepts all.
	OnlyUser int
	// InterBroker exempts the listener from the broker-wide connection limits, unless it is the only listener.
	InterBroker bool
	// ProxyNetworks are the networks whose connections must begin with a header of the PROXY protocol.
	ProxyNetworks []netip.Prefix
	// CertificateLogin lets a client with a verified certificate skip SASL.
	CertificateLogin bool

	ReceiveBufferBytes int // socket.receive.buffer.bytes; 0 leaves the size to the kernel and to receiveBuffers
	Backlog            int // socket.listen.backlog.size; 0 uses the system's maximum
}

// Listener is one bound port.
type Listener struct {
	server        *Server
	name          string
	auth          Authenticator
	authenticates bool // the listener has TLS or SASL
	interBroker   bool
	sockets       []net.Listener // one, or one for each loopback address
	options       ListenerOptions
	endpoints     string // see Listener.Endpoints; if empty, the listener's own name is used
	attached      bool   // a pseudo-listener for a Represented client: it has no socket, and connection limits do not apply

	certificate auth.CertificateID // the certificate of the Represented client; set only for a pseudo-listener

	pendingHeaders pendingHeaders
}

// Name returns the listener's name.
func (l *Listener) Name() string { return l.name }

// Endpoints returns the name of the listener whose addresses are advertised to this listener's clients. That is this
// listener's own name, except for a [Represented] client.
func (l *Listener) Endpoints() string { return cmp.Or(l.endpoints, l.name) }

// Addr returns the address that the listener is bound to.
func (l *Listener) Addr() *net.TCPAddr { return l.sockets[0].Addr().(*net.TCPAddr) }

// Open returns how many connections the listener has.
func (l *Listener) Open() int { return l.server.connections.openCount(l.name) }

// keepAliveSeconds is how long a connection may be silent before TCP probes it, and also the time between probes. After
// keepAliveProbes unacknowledged probes, the client's host is considered gone.
const (
	keepAliveSeconds = 15
	keepAliveProbes  = 9
)

// Listen binds a socket. Connections are not accepted until [Server.Serve] is called.
func (s *Server) Listen(ctx context.Context, o ListenerOptions) (*Listener, error) {
	l := &Listener{server: s, name: o.Name, auth: o.Authenticator, authenticates: o.Authenticator.TLS() != nil || o.Authenticator.Gate() != nil,
		interBroker: o.InterBroker, options: o}
	if err := l.bind(ctx, o.Port); err != nil {
		return nil, err
	}
	s.connections.addListener(l.name, l.interBroker)
	s.listeners = append(s.listeners, l)
	return l, nil
}

func (l *Listener) bind(ctx context.Context, port int) error {
	l.sockets = nil
	if !l.options.BothLoopbacks {
		return l.addSocket(ctx, l.options.Host, port)
	}
	if err := l.addSocket(ctx, "127.0.0.1", port); err != nil {
		return err
	}
	// A machine may have no IPv6, and then 127.0.0.1 is enough. But if another program has the port on ::1, some of our clients
	// would talk to that program.
	if err := l.addSocket(ctx, "::1", l.Addr().Port); errors.Is(err, platform.ErrAddressInUse) {
		l.closeSockets()
		return err
	}
	// No client is told to use these addresses, so the node can do without them.
	for _, address := range l.options.MoreLoopbacks {
		if err := l.addSocket(ctx, address.String(), l.Addr().Port); err != nil {
			l.server.logger.Warn("cannot listen on the address of the host's name", "err", err)
		}
	}
	return nil
}

func (l *Listener) addSocket(ctx context.Context, host string, port int) error {
	nl, err := env.Listen(ctx, l.server.options.Network, listenConfig(&l.options), net.JoinHostPort(host, strconv.Itoa(port)))
	if err != nil {
		return fmt.Errorf("listener %s: %w", l.name, err)
	}
	if tcp, ok := nl.(*net.TCPListener); ok && l.options.Backlog > 0 {
		setBacklog(tcp, l.options.Backlog)
	}
	l.sockets = append(l.sockets, localuser.Only(l.options.OnlyUser, nl, l.server.logger, rejectOtherUser))
	return nil
}

func (l *Listener) closeSockets() {
	for _, socket := range l.sockets {
		socket.Close()
	}
}

// RefuseDuring closes the listeners' sockets, calls wait, and binds the sockets again if wait succeeds. A client that connects during the
// wait is refused, and tries another broker at once. If the socket stayed bound, the kernel would accept the connection, and the client
// would wait for a response.
//
// A socket stays open if the system has chosen its port, because no client knows that port yet, and another process could take it.
// RefuseDuring must be called before [Server.Serve], and not concurrently with other methods.
func (s *Server) RefuseDuring(ctx context.Context, wait func(context.Context) error) error {
	var closed []*Listener
	for _, l := range s.listeners {
		if l.options.Port != 0 {
			l.closeSockets()
			closed = append(closed, l)
		}
	}
	if err := wait(ctx); err != nil {
		return err
	}
	for _, l := range closed {
		if err := l.bind(ctx, l.options.Port); err != nil {
			return err
		}
	}
	return nil
}

// accept serves connections until the listener is closed. If the process has no file descriptor left, accept pauses and
// tries again.
func (l *Listener) accept(socket net.Listener) {
	defer l.server.wg.Done()
	for {
		nc, err := socket.Accept()
		if err != nil {
			if errors.Is(err, net.ErrClosed) {
				return
			}
			l.loggerFor(netip.Addr{}, "").Warn("cannot accept a connection", "err", err)
			time.Sleep(50 * time.Millisecond)
			continue
		}
		if l.isProxy(peerAddr(nc)) {
			l.acceptProxied(nc.(*net.TCPConn))
			continue
		}
		switch verdict, evict := l.server.connections.admit(l.name, peerAddr(nc)); verdict {
		case connectionsClosed:
			nc.Close()
			return
		case connectionRefused:
			l.refuseAtAddressLimit(nc)
		default:
			isServed := l.serveAdmitted(nc)
			if isServed && evict {
				l.server.closeExcess()
			}
		}
	}
}

func (l *Listener) refuseAtAddressLimit(nc net.Conn) {
	l.server.noteRefused(nc)
	l.loggerFor(peerAddr(nc), "").Info("rejected a connection: its address has reached max.connections.per.ip", "peer", nc.RemoteAddr().String())
	l.report(Rejection{Host: peerAddr(nc), Step: stepConnect, Reason: errors.New("its address has reached max.connections.per.ip")})
	nc.Close()
}

// serveAdmitted serves a connection that connectionLimits has counted, and reports whether it is served. The connection can still be
// refused by the connection creation quota of its address, or by a limit on unauthenticated clients.
func (l *Listener) serveAdmitted(nc net.Conn) bool {
	if l.server.exceedsConnectionQuota(nc) {
		l.server.connections.release(l.name, peerAddr(nc))
		l.server.noteRefused(nc)
		return false
	}
	if l.authenticates && !l.server.unauthenticated.admit(l.server.ctx, l, peerAddr(nc)) {
		l.server.connections.release(l.name, peerAddr(nc))
		l.server.noteRefused(nc)
		nc.Close()
		return false
	}
	return l.server.serve(l, nc)
}

// serve starts a connection's goroutine. It reports false if the server is closing; the connection is closed then.
func (s *Server) serve(l *Listener, nc net.Conn) bool {
	if tcp, ok := nc.(interface{ SetWriteBuffer(int) error }); ok {
		if n := s.settings.Load().SendBufferBytes; n > 0 {
			_ = tcp.SetWriteBuffer(n) // the default size works too
		}
	}
	s.mu.Lock()
	if s.closing {
		s.mu.Unlock()
		if !l.attached {
			s.connections.release(l.name, peerAddr(nc))
		}
		nc.Close()
		return false
	}
	s.connSeq++
	c := newConn(s, l, nc, s.connSeq)
	s.conns[c] = struct{}{}
	s.wg.Add(1)
	if l.authenticates {
		// Do this under s.mu. Otherwise another goroutine could close the connection before we add it, and the closed connection would stay
		// in the lists of s.unauthenticated.
		s.unauthenticated.add(c)
	}
	s.mu.Unlock()
	if !l.attached {
		s.Metrics.Connections.Add(1)
	}
	go func() {
		defer s.wg.Done()
		c.serve()
	}()
	return true
}

// peerAddr returns the address of the client. An IPv4 address mapped to IPv6 is returned as IPv4.
func peerAddr(nc net.Conn) netip.Addr {
	if addr, ok := nc.RemoteAddr().(*net.TCPAddr); ok {
		return addr.AddrPort().Addr().Unmap().WithZone("")
	}
	return netip.Addr{}
}

// removeConn removes a closed connection from the server and from all limits.
func (s *Server) removeConn(c *Conn) {
	s.mu.Lock()
	_, known := s.conns[c]
	delete(s.conns, c)
	s.mu.Unlock()
	if !known || c.listener.attached {
		return
	}
	s.unauthenticated.remove(c)
	if c.representedAddress.IsValid() { // needs no lock: the field cannot change once the connection has left s.conns
		s.connections.releaseRepresented(c.listener.name, c.representedAddress)
		return
	}
	s.connections.release(c.listener.name, c.address())
}

// closeExcess closes connections beyond max.connections, the least recently active first. Connections of the
// inter-broker listener are spared if there are other listeners.
func (s *Server) closeExcess() {
	excess := s.connections.excess()
	if excess <= 0 {
		return
	}
	var candidates []*Conn
	s.mu.Lock()
	for c := range s.conns {
		if !c.listener.attached && (!c.listener.interBroker || len(s.listeners) == 1) {
			candidates = append(candidates, c)
		}
	}
	s.mu.Unlock()
	slices.SortFunc(candidates, func(x, y *Conn) int { return cmp.Compare(x.lastActive.Load(), y.lastActive.Load()) })
	for _, c := range candidates[:min(excess, len(candidates))] {
		c.logger().Info("closing a connection to stay within max.connections")
		c.close()
	}
}

// updateClock sets the coarse clock. It counts from the start of the server, so changes of the wall clock do not matter.
func (s *Server) updateClock() { s.coarseNow.Store(1 + int64(time.Since(s.started)/time.Second)) }

// sweepLoop advances the coarse clock every second, and checks the connections every few seconds.
func (s *Server) sweepLoop(ctx context.Context) {
	defer s.wg.Done()
	for n := 0; ; n++ {
		select {
		case <-ctx.Done():
			return
		case <-time.After(pace.Coarse(time.Second)):
			s.updateClock()
		}
		s.sweepReceiveBuffers()
		s.options.Memory.Tick()
		s.closeStalledRequests()
		s.closeUnread(s.coarseNow.Load())
		s.closeBlockingResponses(s.coarseNow.Load())
		s.closeInvalid()
		// sweepConnections visits all connections, so it runs less often. Its interval is a quarter of the idle timeout, but at least 1
		// second and at most 10 seconds.
		most := s.settings.Load().ConnectionsMaxIdle
		if most < 0 {
			most = time.Minute
		}
		if n%max(1, min(10, int(most/(4*time.Second)))) == 0 {
			s.sweepConnections(s.coarseNow.Load())
		}
	}
}

// maxDelayedCloses limits how many refused connections exceedsConnectionQuota keeps open at a time. Further ones are closed at once, so that a
// flood of connections does not use up our file descriptors.
const maxDelayedCloses = 1000

// exceedsConnectionQuota applies the connection creation quota of the client's address (KIP-612), and reports whether the connection
// exceeds it. As in Apache Kafka, such a connection is not closed at once but after a delay of at most one quota window.
// This slows down clients that connect again as soon as they are refused.
func (s *Server) exceedsConnectionQuota(nc net.Conn) bool {
	d := s.handler.ConnectionDelay(peerAddr(nc))
	if d == 0 {
		return false
	}
	if s.lingering.Add(1) > maxDelayedCloses {
		s.lingering.Add(-1)
		nc.Close()
		return true
	}
	time.AfterFunc(d, func() {
		s.lingering.Add(-1)
		nc.Close()
	})
	return true
}

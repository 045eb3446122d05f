//go:build nodesim

package history

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
)

const (
	brokerPort     = 9092
	controllerPort = 9093
	outsidePort    = 9091
	loginPort      = 9094

	// userTimeout is TCP_USER_TIMEOUT between the nodes of a site.
	userTimeout = 6 * time.Second
	// afterFault is how long a fault still counts after its end, so that a check that looks now and then misses no short one.
	afterFault = time.Second
)

// hostAddress is a loopback address, so that a dial that misses the simulated network does not leave the machine.
// Clients are in subnet 0.
func hostAddress(subnet, host int) netip.Addr {
	return netip.AddrFrom4([4]byte{127, 9, byte(subnet), byte(host)})
}

func subnetOf(host netip.Addr) int { return int(host.As4()[2]) }

// verdict is what the network does to a link. Of several, the highest counts.
type verdict int

const (
	pass verdict = iota
	delay
	dropResponses
	drop
	reject
)

func (v verdict) String() string {
	return []string{"pass", "delay", "drop responses", "drop", "reject"}[v]
}

type rule struct {
	verdict verdict
	matches func(*link) bool
	began   time.Time
	routes  []route // of the links that it has matched at its beginning; it may be meant for a single link
}

func (r *rule) covers(way route) bool {
	return slices.Contains(r.routes, way) || r.matches(&link{route: way})
}

// route names the connections that one host opens to a port of another.
type route struct {
	from, to netip.Addr
	port     uint16
}

func (r route) String() string               { return fmt.Sprintf("%s>%s:%d", r.from, r.to, r.port) }
func (r route) touches(host netip.Addr) bool { return r.from == host || r.to == host }
func (r route) isInsideSite() bool           { return subnetOf(r.from) == subnetOf(r.to) }

// link is a connection, or an attempt to open one.
type link struct {
	route
	client, server *conn
	latency        time.Duration
	verdict        verdict
	timeout        *time.Timer // runs while a link inside a site drops packets
	isExcused      bool        // the last request and its response do not count towards maxWrites
}

func (l *link) ends() [2]*conn { return [2]*conn{l.client, l.server} }

func (l *link) fail(errno error) {
	for _, c := range l.ends() {
		if c.err == nil {
			c.err = socketError("read", errno)
		}
		c.wake()
	}
}

// network is TCP in memory. Dropped bytes arrive when their rule is gone, unless the connection has ended. Writes never block.
type network struct {
	rules     []*rule
	ended     []*rule // within afterFault
	listeners map[netip.AddrPort]*listener
	links     []*link
	dials     int
	digest    uint64 // of the time, the sender and the bytes of each write
}

func (n *network) verdictOn(l *link) (v verdict) {
	for _, r := range n.rules {
		if l.from != l.to && r.matches(l) {
			v = max(v, r.verdict)
		}
	}
	return v
}

// addRule applies a verdict to the links that match, also to later ones.
func (n *network) addRule(v verdict, matches func(*link) bool) (remove func()) {
	added := &rule{verdict: v, matches: matches, began: time.Now()}
	for _, l := range n.links {
		if matches(l) {
			added.routes = append(added.routes, l.route)
		}
	}
	n.rules = append(n.rules, added)
	n.applyRules()
	return func() {
		n.rules = slices.DeleteFunc(n.rules, func(r *rule) bool { return r == added })
		n.applyRules()
		n.ended = append(n.ended, added)
		time.AfterFunc(afterFault, func() { n.ended = n.ended[1:] })
	}
}

// isDisturbed reports whether a rule applies to a link of a route, or has just done so.
func (n *network) isDisturbed(way route) bool {
	covers := func(r *rule) bool { return r.covers(way) }
	return slices.ContainsFunc(n.rules, covers) || slices.ContainsFunc(n.ended, covers)
}

// isCutSince reports whether no link of a route has carried anything since a time.
func (n *network) isCutSince(way route, since time.Time) bool {
	return slices.ContainsFunc(n.rules, func(r *rule) bool { return r.verdict >= drop && r.began.Before(since) && r.matches(&link{route: way}) })
}

// holdRule keeps a rule for a time, and then returns.
func (n *network) holdRule(v verdict, d time.Duration, matches func(*link) bool) {
	remove := n.addRule(v, matches)
	time.Sleep(d)
	remove()
}

func (n *network) applyRules() {
	n.links = slices.DeleteFunc(n.links, func(l *link) bool { return l.client.err != nil && l.server.err != nil })
	for _, l := range n.links {
		l.verdict = n.verdictOn(l)
		isSilent := l.verdict >= dropResponses && l.isInsideSite()
		switch {
		case l.verdict == reject:
			l.fail(syscall.ECONNRESET)
		case isSilent && l.timeout == nil:
			l.timeout = time.AfterFunc(userTimeout, func() { l.fail(syscall.ETIMEDOUT) })
		case !isSilent && l.timeout != nil:
			l.timeout.Stop()
			l.timeout = nil
		}
		l.client.wake()
		l.server.wake()
	}
}

// closeSocketsOf closes the sockets of a process that has ended. What they could not deliver so far is lost.
func (n *network) closeSocketsOf(p *process) {
	for _, l := range n.links {
		for _, c := range l.ends() {
			if c.owner != p {
				continue
			}
			c.Close()
			if c.peer.isHeld() {
				c.peer.inbox = []packet{{arrival: time.Now(), err: socketError("read", syscall.ECONNRESET)}}
			}
		}
	}
	for address, l := range n.listeners {
		if l.owner == p {
			delete(n.listeners, address)
		}
	}
}

func socketError(op string, errno error) error {
	return &net.OpError{Op: op, Net: "tcp", Err: os.NewSyscallError(op, errno)}
}

// DialContext implements env.Network.
func (p *process) DialContext(ctx context.Context, _, address string) (net.Conn, error) {
	to, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, err
	}
	l := &link{route: route{p.host, to.Addr(), to.Port()}, latency: p.world.Latency}
	if l.from == l.to {
		l.latency = 20 * time.Microsecond
	}
	p.dialsUnderWay++
	defer func() { p.dialsUnderWay-- }()
	for _, seconds := range []time.Duration{0, 1, 1, 1, 1, 1, 2, 4, 8, 16, 32, 64} { // Linux repeats a SYN like this
		if err := pace.Sleep(ctx, seconds*time.Second+2*l.latency); err != nil {
			return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
		}
		l.verdict = p.world.network.verdictOn(l)
		if l.verdict != drop && l.verdict != dropResponses {
			return p.connect(l, to)
		}
	}
	return nil, socketError("dial", syscall.ETIMEDOUT)
}

func (p *process) connect(l *link, to netip.AddrPort) (net.Conn, error) {
	n := &p.world.network
	target := n.listeners[to]
	if l.verdict == reject || target == nil || len(target.backlog) == cap(target.backlog) {
		return nil, socketError("dial", syscall.ECONNREFUSED)
	}
	n.dials++
	l.client = newConn(l, p, netip.AddrPortFrom(p.host, uint16(10000+n.dials%50000)))
	l.server = newConn(l, target.owner, to)
	l.client.peer, l.server.peer = l.server, l.client
	n.links = append(n.links, l)
	target.backlog <- l.server
	return l.client, nil
}

// Listen implements env.Network.
func (p *process) Listen(_ context.Context, _, address string) (net.Listener, error) {
	at, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, err
	}
	if p.world.network.listeners[at] != nil {
		return nil, socketError("listen", syscall.EADDRINUSE)
	}
	l := &listener{owner: p, address: at, backlog: make(chan *conn, 4096)}
	p.world.network.listeners[at] = l
	return l, nil
}

type listener struct {
	owner   *process
	address netip.AddrPort
	backlog chan *conn
}

func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.address) }

func (l *listener) Accept() (net.Conn, error) {
	c, isOpen := <-l.backlog
	if !isOpen {
		return nil, net.ErrClosed
	}
	return c, nil
}

func (l *listener) Close() error {
	listeners := l.owner.world.network.listeners
	if listeners[l.address] != l {
		return net.ErrClosed
	}
	delete(listeners, l.address)
	close(l.backlog)
	for c := range l.backlog {
		c.link.fail(syscall.ECONNRESET)
	}
	return nil
}

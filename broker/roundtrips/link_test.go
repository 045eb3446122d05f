package roundtrips

import (
	"context"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/internal/base/platform"
)

// links is a network in memory, without a limit on bandwidth. Hosts 1 to 3 are the nodes, a round trip apart. Host 0 is the client,
// which reaches each node without delay.
type links struct {
	roundTrip atomic.Int64       // a time.Duration
	extra     [4][4]atomic.Int64 // further delay from one host to another, a time.Duration
	outage    atomic.Pointer[outage]
	listeners sync.Map // of *listener, by address
	pipes     sync.Map // its keys are all pipes
}

// outage holds back what the nodes send each other on connections to some addresses.
type outage struct {
	until      time.Time
	isAffected func(address string) bool
}

// close ends all connections. Raft leaves some open when it stops.
func (l *links) close() {
	for p := range l.pipes.Range {
		p.(*pipe).send(nil)
	}
}

func (l *links) delay(from, to int32) time.Duration {
	if from == 0 || to == 0 || from == to {
		return 0
	}
	return time.Duration(l.roundTrip.Load()/2 + l.extra[from][to].Load())
}

// host implements env.Network.
type host struct {
	*links
	id int32
}

func (h host) Listen(_ context.Context, _, address string) (net.Listener, error) {
	l := &listener{host: h.id, address: net.TCPAddrFromAddrPort(netip.MustParseAddrPort(address)), backlog: make(chan net.Conn)}
	l.open, l.cancel = context.WithCancel(context.Background())
	h.listeners.Store(address, l)
	return l, nil
}

// DialContext takes one round trip, like the handshake of TCP.
func (h host) DialContext(ctx context.Context, _, address string) (net.Conn, error) {
	found, ok := h.listeners.Load(address)
	if !ok {
		return nil, platform.ErrConnectionRefused
	}
	l := found.(*listener)
	if d := h.delay(h.id, l.host) + h.delay(l.host, h.id); d > 0 {
		if err := pace.Sleep(ctx, d); err != nil {
			return nil, err
		}
	}
	up, down := h.newPipe(h.id, l.host, address), h.newPipe(l.host, h.id, address)
	select {
	case l.backlog <- &conn{in: up, out: down, address: l.address}:
		return &conn{in: down, out: up, address: l.address}, nil
	case <-l.open.Done():
		return nil, platform.ErrConnectionRefused
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

type listener struct {
	host    int32
	address net.Addr
	backlog chan net.Conn
	open    context.Context
	cancel  context.CancelFunc
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.backlog:
		return c, nil
	case <-l.open.Done():
		return nil, net.ErrClosed
	}
}

func (l *listener) Close() error   { l.cancel(); return nil }
func (l *listener) Addr() net.Addr { return l.address }

// pipe is one direction of a connection. Writes never block.
type pipe struct {
	delay func() time.Duration

	mu       sync.Mutex
	changed  sync.Cond
	packets  []packet
	deadline time.Time
	isClosed bool // by the reader
	hasEnded bool // by the writer
}

type packet struct {
	arrival time.Time
	bytes   []byte // nil for the end of the stream
}

func (l *links) newPipe(from, to int32, address string) *pipe {
	p := &pipe{delay: func() time.Duration {
		if o := l.outage.Load(); o != nil && from != 0 && to != 0 && from != to && o.isAffected(address) {
			return max(l.delay(from, to), time.Until(o.until))
		}
		return l.delay(from, to)
	}}
	p.changed.L = &p.mu
	l.pipes.Store(p, nil)
	return p
}

// update makes a change and wakes the reader.
func (p *pipe) update(change func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	change()
	p.changed.Broadcast()
}

func (p *pipe) send(bytes []byte) (err error) {
	p.update(func() {
		if p.hasEnded {
			err = net.ErrClosed
			return
		}
		p.hasEnded = bytes == nil
		p.packets = append(p.packets, packet{time.Now().Add(p.delay()), bytes})
	})
	return err
}

func (p *pipe) read(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for {
		switch {
		case p.isClosed:
			return 0, net.ErrClosed
		case !p.deadline.IsZero() && !time.Now().Before(p.deadline):
			return 0, os.ErrDeadlineExceeded
		case len(p.packets) == 0 || time.Now().Before(p.packets[0].arrival):
			p.waitLocked()
		case p.packets[0].bytes == nil:
			return 0, io.EOF
		default:
			first := &p.packets[0]
			n := copy(b, first.bytes)
			first.bytes = first.bytes[n:]
			if len(first.bytes) == 0 {
				p.packets = p.packets[1:]
			}
			return n, nil
		}
	}
}

// waitLocked waits for a change, the next arrival or the deadline.
func (p *pipe) waitLocked() {
	until := p.deadline
	if len(p.packets) > 0 && (until.IsZero() || p.packets[0].arrival.Before(until)) {
		until = p.packets[0].arrival
	}
	if !until.IsZero() {
		timer := time.AfterFunc(time.Until(until), func() { p.update(func() {}) })
		defer timer.Stop()
	}
	p.changed.Wait()
}

type conn struct {
	in, out *pipe
	address net.Addr
}

func (c *conn) Read(b []byte) (int, error) { return c.in.read(b) }

func (c *conn) Write(b []byte) (int, error) {
	if len(b) == 0 {
		return 0, nil
	}
	if err := c.out.send(slices.Clone(b)); err != nil {
		return 0, err
	}
	return len(b), nil
}

func (c *conn) Close() error {
	c.in.update(func() { c.in.isClosed = true })
	return c.out.send(nil)
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.in.update(func() { c.in.deadline = t })
	return nil
}

func (c *conn) SetDeadline(t time.Time) error    { return c.SetReadDeadline(t) }
func (c *conn) SetWriteDeadline(time.Time) error { return nil }
func (c *conn) LocalAddr() net.Addr              { return c.address }
func (c *conn) RemoteAddr() net.Addr             { return c.address }

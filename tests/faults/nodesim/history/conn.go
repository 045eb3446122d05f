//go:build nodesim

package history

import (
	"encoding/binary"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// maxWrites bounds the writes of a process in a rateWindow. More are a loop without a backoff.
const maxWrites = 10_000

// packet has the bytes of one write, or the error that ends the stream.
type packet struct {
	arrival time.Time
	bytes   []byte
	err     error
}

// conn is one end of a link. One goroutine reads at a time.
type conn struct {
	link    *link
	owner   *process
	peer    *conn
	address net.Addr

	inbox                       []packet
	readDeadline, writeDeadline time.Time
	err                         error
	alarm                       *time.Timer // the reader waits for it
	isWaiting                   bool
	awaitsMetadata              bool // the last write was a Metadata request, and nothing has been read since
}

func newConn(l *link, owner *process, address netip.AddrPort) *conn {
	return &conn{link: l, owner: owner, address: net.TCPAddrFromAddrPort(address), alarm: time.NewTimer(time.Hour)}
}

// isHeld reports whether the network drops the packets for this end.
func (c *conn) isHeld() bool {
	return c.link.verdict == drop || (c.link.verdict == dropResponses && c == c.link.client)
}

func isDue(t time.Time) bool { return !t.IsZero() && !time.Now().Before(t) }

// readableIn returns the time until a read has a result, if nothing changes.
func (c *conn) readableIn() time.Duration {
	if c.err != nil {
		return 0
	}
	wait := time.Hour
	if !c.readDeadline.IsZero() {
		wait = time.Until(c.readDeadline)
	}
	if len(c.inbox) > 0 && !c.isHeld() {
		wait = min(wait, time.Until(c.inbox[0].arrival))
	}
	return wait
}

// wake adapts the wait of the reader to a change.
func (c *conn) wake() {
	if c.isWaiting {
		c.alarm.Reset(c.readableIn())
	}
}

func (c *conn) Read(b []byte) (int, error) {
	for c.readableIn() > 0 {
		c.isWaiting = true
		c.wake()
		<-c.alarm.C
		c.isWaiting = false
	}
	switch {
	case c.err != nil:
		return 0, c.err
	case isDue(c.readDeadline):
		return 0, &net.OpError{Op: "read", Net: "tcp", Err: os.ErrDeadlineExceeded}
	case c.inbox[0].err != nil:
		return 0, c.inbox[0].err
	}
	c.awaitsMetadata = false
	n := 0
	for n < len(b) && c.hasBytes() {
		first := &c.inbox[0]
		key, isRequest := requestKey(first.bytes)
		copied := copy(b[n:], first.bytes)
		n += copied
		first.bytes = first.bytes[copied:]
		if len(first.bytes) == 0 {
			c.inbox = c.inbox[1:]
		}
		if isRequest && c == c.link.server && !c.peer.owner.isBystander {
			c.owner.world.observe(event{name: key.Name(), process: c.owner, link: c.link})
		}
	}
	return n, nil
}

func (c *conn) hasBytes() bool {
	return len(c.inbox) > 0 && c.inbox[0].err == nil && isDue(c.inbox[0].arrival)
}

// requestKey returns the API of the bytes of a write, if they are one whole frame.
func requestKey(b []byte) (kmsg.Key, bool) {
	if len(b) < 12 || int(binary.BigEndian.Uint32(b)) != len(b)-4 {
		return 0, false
	}
	return kmsg.Key(binary.BigEndian.Uint16(b[4:])), true
}

func (c *conn) Write(b []byte) (int, error) {
	switch {
	case c.err != nil || len(b) == 0:
		return 0, c.err
	case isDue(c.writeDeadline):
		return 0, &net.OpError{Op: "write", Net: "tcp", Err: os.ErrDeadlineExceeded}
	case c.knowsOfEnd():
		return 0, socketError("write", syscall.EPIPE)
	}
	p, w := c.owner, c.owner.world
	w.network.digest = (w.network.digest^uint64(time.Now().UnixNano()))*1099511628211 + uint64(p.id)<<32 + uint64(crc32.ChecksumIEEE(b))
	w.traceWrite(c, b)
	if c == c.link.client {
		key, isRequest := requestKey(b)
		c.awaitsMetadata = isRequest && key == kmsg.Metadata
		c.link.isExcused = isRequest && key == kmsg.Fetch && p.isClientAwaitingMetadata()
	}
	if !c.link.isExcused && p.writes.add() > maxWrites {
		w.fail("%s writes to the network more than %d times in %v, last to %s", p.name, maxWrites, rateWindow, c.peer.owner.name)
	}
	c.send(packet{bytes: slices.Clone(b)})
	if p.afterWrite != nil {
		p.afterWrite()
	}
	return len(b), nil
}

// knowsOfEnd reports whether the end of the peer's stream has arrived.
func (c *conn) knowsOfEnd() bool {
	if len(c.inbox) == 0 || c.isHeld() {
		return false
	}
	last := c.inbox[len(c.inbox)-1]
	return last.err != nil && isDue(last.arrival)
}

// isClientAwaitingMetadata reports whether the process is a client with a Metadata request that has no response yet, or that
// may wait for its connection.
//
// franz-go 1.22.2 has no backoff after a fetch that fails with FENCED_LEADER_EPOCH. It relies on its Metadata request to end the
// loop, and that request may have gone to a machine without power. It does the same at Apache Kafka, so these fetches and their
// responses do not count towards maxWrites. A loop that goes on after the Metadata response still fails the history.
func (p *process) isClientAwaitingMetadata() bool {
	return subnetOf(p.host) == 0 && (p.dialsUnderWay > 0 || slices.ContainsFunc(p.world.network.links, func(l *link) bool {
		return l.client.owner == p && l.client.awaitsMetadata && l.client.err == nil
	}))
}

func (c *conn) send(p packet) {
	d := c.link.latency + rand.N(c.link.latency/2)
	if c.link.verdict == delay {
		d += rand.N(700 * time.Millisecond)
	}
	p.arrival = time.Now().Add(d)
	c.peer.inbox = append(c.peer.inbox, p)
	c.peer.wake()
}

func (c *conn) Close() error {
	if c.err == nil {
		c.send(packet{err: io.EOF})
	}
	c.err = net.ErrClosed
	c.wake()
	return nil
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.readDeadline = t
	c.wake()
	return nil
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	c.writeDeadline = t
	return nil
}

func (c *conn) SetDeadline(t time.Time) error {
	c.writeDeadline = t
	return c.SetReadDeadline(t)
}

func (c *conn) LocalAddr() net.Addr  { return c.address }
func (c *conn) RemoteAddr() net.Addr { return c.peer.address }

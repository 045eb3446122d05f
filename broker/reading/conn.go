package reading

import (
	"hash/fnv"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	maxNameBytes = 200
	// maxOffsetFetches is how many OffsetFetch requests a consumer needs to start. A monitor sends more.
	maxOffsetFetches = 4
)

// Client says who uses a connection. The names are truncated, and not escaped.
type Client struct {
	Principal, ClientID, Host string
	Key                       uint64 // stands for client id and host on all brokers; never 0
}

// NewClient returns a client whose principal is not known.
func NewClient(clientID, host string) Client {
	c := Client{ClientID: clip(clientID), Host: strings.TrimPrefix(host, "/")}
	hash := fnv.New64a()
	_, _ = hash.Write([]byte(c.Host + " " + c.ClientID))
	c.Key = max(1, hash.Sum64())
	return c
}

func clip(s string) string { return strings.Clone(s[:min(len(s), maxNameBytes)]) }

// Membership is what a connection has done in groups.
type Membership int32

// The values of [Membership].
const (
	NeverJoined Membership = iota
	Joined
	Left
)

// Conn is one connection. The zero value is open, and needs Identify.
type Conn struct {
	Client     // constant after Identify
	identified sync.Once

	isClosed      atomic.Bool
	hasExpired    atomic.Bool
	membership    atomic.Int32
	offsetFetches atomic.Int64
	commits       atomic.Int64
	holds         holds

	mu         sync.Mutex
	cursors    map[protocol.TopicPartition]*cursor // nil unless the connection is in a Table
	fetchedMs  int64                               // the last fetch
	completeMs int64                               // the last fetch of which all partitions were noted
}

// Identify sets the client at its first call, and returns c.
func (c *Conn) Identify(principal auth.Principal, clientID string, host netip.Addr) *Conn {
	if c != nil {
		c.identified.Do(func() {
			c.Client = NewClient(clientID, host.String())
			c.Principal = clip(principal.String())
		})
	}
	return c
}

// Close notes the end of the connection.
func (c *Conn) Close() { c.isClosed.Store(true) }

// IsOpen is false for nil.
func (c *Conn) IsOpen() bool { return c != nil && !c.isClosed.Load() }

// IsOpenAs reports whether the connection is open and has that membership.
func (c *Conn) IsOpenAs(m Membership) bool { return c.IsOpen() && c.membership.Load() == int32(m) }

// SetMembership does nothing for nil.
func (c *Conn) SetMembership(m Membership) {
	if c != nil {
		c.membership.Store(int32(m))
	}
}

// SetExpired notes whether the last member of the connection was removed from its group because it did not respond. It does
// nothing for nil.
func (c *Conn) SetExpired(hasExpired bool) {
	if c != nil {
		c.hasExpired.Store(hasExpired)
	}
}

// HasExpired is false for nil.
func (c *Conn) HasExpired() bool { return c != nil && c.hasExpired.Load() }

// CountOffsetFetch counts a request, and reports whether it can be that of a consumer that starts.
func (c *Conn) CountOffsetFetch() bool { return c != nil && c.offsetFetches.Add(1) <= maxOffsetFetches }

// CountCommit counts a request, and reports whether it can be that of a consumer. A tool that sets offsets sends a single one.
func (c *Conn) CountCommit() bool { return c != nil && c.commits.Add(1)+c.offsetFetches.Load() > 1 }

// Result is what a fetch has returned for a partition.
type Result int8

// The values of [Result].
const (
	AtEnd Result = iota
	Records
	Redirected // to a follower (KIP-392)
)

// cursor follows the fetches of one connection in one partition. A run is a series of fetches of records at rising offsets.
type cursor struct {
	conn       *Conn // constant
	isRemoved  bool
	last       Result
	next       int64 // the offset of the next fetch, if the consumer goes on
	from       int64 // the connection has fetched all records from this offset to next
	advancedMs int64 // when next last grew
	passed     int64 // the offsets that its fetches have left out

	startedMs     int64 // when the run began; 0 before the first
	start, served int64 // the offsets of its first and last fetch
}

func (c *cursor) note(result Result, offset, next, nowMs int64) {
	// The first fetch may begin anywhere, and a consumer that returns from a follower has read on there.
	if offset > c.next && c.next > 0 && c.last != Redirected {
		c.passed += offset - c.next
	}
	if offset > c.next || offset < c.from {
		c.from = offset
	}
	if result == Records {
		if c.startedMs == 0 || offset <= c.served {
			c.start, c.startedMs = offset, nowMs
		}
		if next > c.next {
			c.advancedMs = nowMs
		}
		c.served = offset
	} else {
		next = offset
	}
	c.last, c.next = result, next
}

// Response notes the partitions of one response to a fetch. It holds the lock of its connection until End.
type Response struct {
	table *Table
	conn  *Conn
	nowMs int64
	// IsComplete is true once a second. Other responses need not note a partition that is at its end, if the next fetch reads it again.
	IsComplete bool
}

// Begin starts a response on a connection.
func (t *Table) Begin(c *Conn, received time.Time) Response {
	c.mu.Lock()
	r := Response{table: t, conn: c, nowMs: received.UnixMilli()}
	c.fetchedMs = r.nowMs
	if r.nowMs/1000 != c.completeMs/1000 {
		r.IsComplete, c.completeMs = true, r.nowMs
	}
	return r
}

// Note takes the result of a fetch at an offset. Records end before next. The partition must exist.
func (r Response) Note(tp protocol.TopicPartition, result Result, offset, next int64) {
	at := r.conn.cursors[tp]
	if at == nil {
		at = r.table.addCursor(r.conn, tp, r.nowMs)
	}
	if at != nil {
		at.note(result, offset, next, r.nowMs)
	}
}

// Hint remembers the cursor of one partition of a fetch session. The zero value is empty.
type Hint struct{ at atomic.Pointer[cursor] }

// NoteWith is Note without its lookup, which costs some percent of a broker's CPU time if consumers read many partitions.
func (r Response) NoteWith(hint *Hint, tp protocol.TopicPartition, result Result, offset, next int64) {
	if at := hint.at.Load(); at != nil && at.conn == r.conn && !at.isRemoved {
		at.note(result, offset, next, r.nowMs)
		return
	}
	r.Note(tp, result, offset, next)
	hint.at.Store(r.conn.cursors[tp])
}

// End ends the response.
func (r Response) End() { r.conn.mu.Unlock() }

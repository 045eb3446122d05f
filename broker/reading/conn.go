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
	// maxNameBytes is the length to which a client id or a principal is truncated.
	maxNameBytes = 200
	// maxOffsetFetches is how many OffsetFetch requests a consumer may send while it starts up. A connection that sends more probably
	// belongs to a monitoring tool.
	maxOffsetFetches = 4
)

// Client identifies the user of a connection. Long names are truncated. The names come from the client and are not escaped.
type Client struct {
	Principal, ClientID, Host string
	Key                       uint64 // a hash of ClientID and Host that is the same on all brokers; never 0
}

// NewClient returns a client whose principal is not known. host may begin with a slash, as it does in the description of a group.
func NewClient(clientID, host string) Client {
	c := Client{ClientID: clip(clientID), Host: strings.TrimPrefix(host, "/")}
	hash := fnv.New64a()
	_, _ = hash.Write([]byte(c.Host + " " + c.ClientID))
	c.Key = max(1, hash.Sum64())
	return c
}

// clip truncates s to maxNameBytes. It returns a copy, so that a long original does not stay in memory.
func clip(s string) string { return strings.Clone(s[:min(len(s), maxNameBytes)]) }

// Membership says whether a connection has been used by a member of a group.
type Membership int32

// The values of [Membership].
const (
	NeverJoined Membership = iota // no member has used the connection
	Joined                        // a group has accepted a member's request on the connection
	Left                          // the member has left its group, or was removed from it
)

// Conn is what the broker has observed about one connection. The zero value is an open connection whose client is not known yet; see
// [Conn.Identify].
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
	fetchedMs  int64                               // when the last fetch was received, in Unix milliseconds
	completeMs int64                               // like fetchedMs, for the last fetch whose Response.MustNoteAll was true
}

// Identify sets c.Client, and returns c. Only the first call has an effect. c may be nil.
func (c *Conn) Identify(principal auth.Principal, clientID string, host netip.Addr) *Conn {
	if c != nil {
		c.identified.Do(func() {
			c.Client = NewClient(clientID, host.String())
			c.Principal = clip(principal.String())
		})
	}
	return c
}

// Close records that the connection has been closed.
func (c *Conn) Close() { c.isClosed.Store(true) }

// IsOpen reports whether the connection is open. It returns false if c is nil.
func (c *Conn) IsOpen() bool { return c != nil && !c.isClosed.Load() }

// IsOpenAs reports whether the connection is open and its membership is m. It returns false if c is nil.
func (c *Conn) IsOpenAs(m Membership) bool { return c.IsOpen() && c.membership.Load() == int32(m) }

// SetMembership records that a member has joined or left a group on this connection. It does nothing if c is nil.
func (c *Conn) SetMembership(m Membership) {
	if c != nil {
		c.membership.Store(int32(m))
	}
}

// SetExpired records whether the last member that used the connection was removed from its group because it did not respond in time. It
// does nothing if c is nil.
func (c *Conn) SetExpired(hasExpired bool) {
	if c != nil {
		c.hasExpired.Store(hasExpired)
	}
}

// HasExpired returns the value of the last [Conn.SetExpired]. It returns false if c is nil.
func (c *Conn) HasExpired() bool { return c != nil && c.hasExpired.Load() }

// CountOffsetFetch counts an OffsetFetch request. It reports whether this is one of the first few on the connection, and so may come from
// a consumer that is starting. It returns false if c is nil.
func (c *Conn) CountOffsetFetch() bool { return c != nil && c.offsetFetches.Add(1) <= maxOffsetFetches }

// CountCommit counts an OffsetCommit request, and reports whether it may come from a consumer. A tool that sets offsets sends a single
// commit, so the result is true only if the connection has committed or fetched offsets before. It returns false if c is nil.
func (c *Conn) CountCommit() bool { return c != nil && c.commits.Add(1)+c.offsetFetches.Load() > 1 }

// Result is what a fetch has returned for a partition.
type Result int8

// The values of [Result].
const (
	AtEnd      Result = iota // no records, because the consumer has reached the end
	Records                  // at least one record
	Redirected               // the consumer was sent to another replica (KIP-392)
)

// cursor tracks the fetches of one connection in one partition. It is guarded by conn.mu.
//
// A "run" is a series of fetches that return records at rising offsets. If the consumer gets records at the same or an earlier offset
// again, for example because it failed to process them, a new run begins.
type cursor struct {
	conn           *Conn  // constant
	isRemoved      bool   // Table.Sweep has removed the cursor, but a Hint may still point to it
	last           Result // the result of the last fetch
	next           int64  // the offset of the next fetch, if the consumer continues without a seek
	from           int64  // the connection has fetched all records between the offsets from and next
	advancedMs     int64  // when the field next was last increased
	skippedOffsets int64  // how many offsets the consumer has skipped between its fetches

	startedMs     int64 // when the present run began; 0 before the first run
	start, served int64 // the fetch offsets of the first and the last fetch of the run
}

// note updates the cursor after a fetch at offset. next is the offset after the returned records, and is ignored if there are none.
func (c *cursor) note(result Result, offset, next, nowMs int64) {
	// A jump forward counts as skipped offsets, with two exceptions. The first fetch may begin anywhere. And a consumer that was
	// redirected has read the offsets in between from the other replica.
	if offset > c.next && c.next > 0 && c.last != Redirected {
		c.skippedOffsets += offset - c.next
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

// Response records the results of one Fetch response. It holds the lock of its connection from [Table.Begin] until [Response.End].
type Response struct {
	table *Table
	conn  *Conn
	nowMs int64
	// MustNoteAll tells the caller that it must call [Response.Note] for every partition of this response. It is true once per second for
	// each connection.
	//
	// If it is false, the caller may save work by skipping the partitions in which the consumer has reached the end. The caller must not
	// skip a partition that the next fetch will not read again, as happens in a fetch session.
	MustNoteAll bool
}

// Begin starts to record the response to a fetch that arrived on c at the time received. The caller must call [Response.End].
func (t *Table) Begin(c *Conn, received time.Time) Response {
	c.mu.Lock()
	r := Response{table: t, conn: c, nowMs: received.UnixMilli()}
	c.fetchedMs = r.nowMs
	if r.nowMs/1000 != c.completeMs/1000 {
		r.MustNoteAll, c.completeMs = true, r.nowMs
	}
	return r
}

// Note records the result of a fetch at offset. next is the offset after the returned records. The partition must exist. If the table has
// no room for a new partition, Note records nothing.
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

// NoteWith is like [Response.Note], but takes the cursor from hint if it can. That saves a map lookup, which costs several percent of a
// broker's CPU time if consumers read many partitions. hint must always be used for the same partition.
func (r Response) NoteWith(hint *Hint, tp protocol.TopicPartition, result Result, offset, next int64) {
	// A fetch session can move to another connection. We compare the connection first, because isRemoved is guarded by the lock of the
	// cursor's own connection.
	if at := hint.at.Load(); at != nil && at.conn == r.conn && !at.isRemoved {
		at.note(result, offset, next, r.nowMs)
		return
	}
	r.Note(tp, result, offset, next)
	hint.at.Store(r.conn.cursors[tp])
}

// End releases the lock of the connection. The Response must not be used afterwards.
func (r Response) End() { r.conn.mu.Unlock() }

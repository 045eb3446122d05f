package reading

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	// The table counts its memory in units of one cursor. A connection itself counts as cursorsOfConn cursors.
	cursorBytes   = 128
	maxCursors    = 64_000
	cursorsOfConn = 6
	// maxConnsPerKey limits the number of connections with the same Client.Key, because Find visits all of them.
	maxConnsPerKey = 128

	// recentMs is how long a fetch counts as recent. A closed connection stays in the table for that long after its last fetch.
	// Coordinators call Find only at intervals, and this time covers several of their calls.
	recentMs = 120_000
)

// Table records the fetch position (a cursor) of each connection in each partition that it reads from this broker. Its size is limited,
// and further cursors are not recorded. The zero value is an empty table. Lock order: Conn.mu, then Table.mu.
type Table struct {
	Memory *mempool.Account // is charged for the cursors; set before the first use, or nil

	fullAtMs atomic.Int64 // when a cursor was last rejected or removed for lack of room

	mu         sync.Mutex
	conns      map[uint64][]*Conn // by Client.Key; Find reads a slice without mu, so its elements are never modified
	cursors    int                // the memory in use, counted in cursors
	principals map[string]int     // the same, for each principal
}

// addCursor creates the cursor of a connection for a partition. It returns nil if there is no room. One principal may use only three
// quarters of the table, so that room is left for others. The caller holds c.mu.
func (t *Table) addCursor(c *Conn, tp protocol.TopicPartition, nowMs int64) *cursor {
	// If the table is full, each further partition of the same response would take the shared lock only to fail again.
	if t.fullAtMs.Load() == nowMs {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	most := int(min(maxCursors, t.Memory.Limit()/cursorBytes))
	lacksMemory := t.cursors >= most || t.principals[c.Principal] >= most/4*3
	if lacksMemory || (c.cursors == nil && len(t.conns[c.Key]) >= maxConnsPerKey) {
		t.fullAtMs.Store(nowMs)
		return nil
	}
	if t.conns == nil {
		t.conns, t.principals = map[uint64][]*Conn{}, map[string]int{}
	}
	if c.cursors == nil {
		c.cursors = map[protocol.TopicPartition]*cursor{}
		t.conns[c.Key] = append(t.conns[c.Key], c)
		t.chargeLocked(c, cursorsOfConn)
	}
	t.chargeLocked(c, 1)
	c.cursors[tp] = &cursor{conn: c}
	return c.cursors[tp]
}

// chargeLocked counts memory, in cursors, for the table and for the principal of c. A negative number releases memory.
func (t *Table) chargeLocked(c *Conn, cursors int) {
	t.cursors += cursors
	t.Memory.Add(int64(cursors) * cursorBytes)
	t.principals[c.Principal] += cursors
	if t.principals[c.Principal] == 0 {
		delete(t.principals, c.Principal)
	}
}

// Sweep removes the cursors of closed connections that have not fetched recently, and the cursors of partitions for which isHosted
// returns false. If the table is above its memory limit, which can shrink, Sweep also removes the cursors of open connections.
func (t *Table) Sweep(now time.Time, isHosted func(protocol.TopicPartition) bool) {
	// Copy the list and unlock, because sweepConn must take Conn.mu before Table.mu.
	t.mu.Lock()
	all := slices.Concat(slices.Collect(maps.Values(t.conns))...)
	t.mu.Unlock()
	for _, c := range all {
		t.sweepConn(c, now.UnixMilli(), isHosted)
	}
}

func (t *Table) sweepConn(c *Conn, nowMs int64, isHosted func(protocol.TopicPartition) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	before, hasEnded := len(c.cursors), !c.IsOpen() && nowMs-c.fetchedMs > recentMs
	isShort := t.Memory.Held() > t.Memory.Limit()+(1+cursorsOfConn)*cursorBytes // addCursor can exceed the limit by that much
	if isShort {
		t.fullAtMs.Store(nowMs)
	}
	maps.DeleteFunc(c.cursors, func(tp protocol.TopicPartition, at *cursor) bool {
		at.isRemoved = hasEnded || isShort || !isHosted(tp)
		return at.isRemoved
	})
	if len(c.cursors) == before {
		return
	}
	c.cursors = maps.Collect(maps.All(c.cursors)) // a Go map keeps its memory after deletions, so we copy it
	t.mu.Lock()
	defer t.mu.Unlock()
	t.chargeLocked(c, len(c.cursors)-before)
	if len(c.cursors) > 0 {
		return
	}
	c.cursors = nil
	t.chargeLocked(c, -cursorsOfConn)
	t.conns[c.Key] = slices.DeleteFunc(slices.Clone(t.conns[c.Key]), func(other *Conn) bool { return other == c })
	if len(t.conns[c.Key]) == 0 {
		delete(t.conns, c.Key)
	}
}

// Find returns what one client has fetched from one partition. The argument o names the partition, the client (o.Reader is its Client.Key),
// and the offset of the client's group (o.Offset). start is the first readable offset of the partition, and end is the offset after its
// last readable record.
//
// Consumers of several groups can have the same client id and host, and the table cannot tell them apart. Find then combines the progress
// of all their connections. But it reports the run (see [cursor]) of only one connection, and prefers a run that began at o.Offset.
func (t *Table) Find(o adminapi.LogOffset, start, end int64, now time.Time) (found adminapi.Fetches) {
	t.mu.Lock()
	conns := t.conns[o.Reader]
	t.mu.Unlock()
	var atOffset, newest cursor
	var open []cursor
	from := int64(-1)
	for _, c := range conns {
		at, fetchedMs, ok := c.copyCursor(o.TopicPartition)
		if !ok {
			continue
		}
		found.IsSeen = true
		found.Passed += at.skippedOffsets
		found.Next, found.AdvancedMs = max(found.Next, at.next), max(found.AdvancedMs, at.advancedMs)
		found.IsHidden = found.IsHidden || at.last == Redirected
		if c.IsOpen() {
			open = append(open, at)
			found.IsOpen, found.OpenNext = true, max(found.OpenNext, at.next)
			isAtEnd := at.last == AtEnd && at.next >= end
			found.IsWaiting = found.IsWaiting || (isAtEnd && now.UnixMilli()-fetchedMs < recentMs)
		}
		if at.startedMs > newest.startedMs {
			newest = at
		}
		if at.start == o.Offset && at.startedMs > atOffset.startedMs {
			atOffset = at
		}
		if at.next >= start && (from < 0 || at.from < from) {
			from = at.from
		}
	}
	// If from is still unset, all connections are behind the log start offset, for example because retention deletes records faster than
	// the consumer reads them. If there is only one open connection, we still report where its fetches began.
	if from < 0 && len(open) == 1 {
		from = open[0].from
	}
	// Choose the run to report. If no run began at the group's offset and several connections are open, we report none, because the run
	// could belong to a consumer of another group.
	run := atOffset
	switch {
	case atOffset.startedMs != 0:
	case len(open) == 0:
		run = newest
	case len(open) == 1:
		run = open[0]
	}
	found.From, found.Start, found.StartedMs = max(0, from), run.start, run.startedMs
	if run.startedMs != 0 {
		found.RanMs = run.conn.lastFetchMs() - run.startedMs
	}
	// If the table was full recently, the client may be fetching without a cursor. The caller must not conclude that it has stopped.
	if len(open) == 0 && now.UnixMilli()-t.fullAtMs.Load() < recentMs {
		found.IsHidden = true
	}
	return found
}

func (c *Conn) lastFetchMs() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.fetchedMs
}

func (c *Conn) copyCursor(tp protocol.TopicPartition) (_ cursor, fetchedMs int64, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if at := c.cursors[tp]; at != nil {
		return *at, c.fetchedMs, true
	}
	return cursor{}, 0, false
}

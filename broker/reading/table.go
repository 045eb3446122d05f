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
	// The table counts its memory in cursors.
	cursorBytes   = 128
	maxCursors    = 64_000
	cursorsOfConn = 6
	// maxTwins limits the connections with one Client.Key, which each call of Find visits.
	maxTwins = 128

	// recentMs covers several samples of a coordinator. A closed connection stays for that long after its last fetch.
	recentMs = 120_000
)

// Table has the cursors of a broker's connections. The zero value is empty. Lock order: Conn.mu, then Table.mu.
type Table struct {
	Memory *mempool.Account // constant; may be nil

	fullAtMs atomic.Int64 // when a cursor last found no room

	mu         sync.Mutex
	conns      map[uint64][]*Conn // by Client.Key; the elements of a slice are never modified
	cursors    int
	principals map[string]int // their parts of cursors
}

// addCursor returns nil if there is no room. The caller holds c.mu.
func (t *Table) addCursor(c *Conn, tp protocol.TopicPartition, nowMs int64) *cursor {
	if t.fullAtMs.Load() == nowMs { // spares the other partitions of the response the lock
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	most := int(min(maxCursors, t.Memory.Limit()/cursorBytes))
	lacksMemory := t.cursors >= most || t.principals[c.Principal] >= most/4*3
	if lacksMemory || (c.cursors == nil && len(t.conns[c.Key]) >= maxTwins) {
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

func (t *Table) chargeLocked(c *Conn, cursors int) {
	t.cursors += cursors
	t.Memory.Add(int64(cursors) * cursorBytes)
	t.principals[c.Principal] += cursors
	if t.principals[c.Principal] == 0 {
		delete(t.principals, c.Principal)
	}
}

// Sweep removes connections that have ended, and partitions that this broker no longer has. If the node needs the memory, it
// removes open connections too.
func (t *Table) Sweep(now time.Time, isHosted func(protocol.TopicPartition) bool) {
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
	c.cursors = maps.Collect(maps.All(c.cursors)) // a map does not shrink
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

// Find returns what the client o.Reader has fetched from a partition whose readable records begin at start, and end before end.
//
// Consumers of several groups can have the same client id and host. The progress of each then counts for all, and a run counts only
// if it has begun at the group's offset.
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
		found.Passed += at.passed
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
	if from < 0 && len(open) == 1 { // retention has overtaken the consumer again since its last jump
		from = open[0].from
	}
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

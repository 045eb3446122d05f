package replication

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/log"
)

// Feed collects the partitions of a fetch session that have changed since the last Take: they have more records to read, other
// offsets or another role. A client often reads thousands of partitions, and most of them are quiet. With a feed, the cost of a
// fetch depends on how many partitions have changed, and not on the size of the session.
//
// Each [FeedEntry] is in one of these states:
//
//   - Watching: it is in its partition's waiterList, and the partition has not changed since the last Take.
//   - Changed: it is in the partition's waiterList and in the feed's list of changes.
//   - Detached: the partition has changed twice while no fetch waited, so the entry has left the waiterList until the next Take.
//     The session of a client that is gone thus adds no cost to appends. A new entry starts in this state too.
//   - Removed: it has left the waiterList for good.
//
// The methods are safe for concurrent use. Lock order: waiterList.mu, then Feed.mu. A waiter is woken with no lock held.
type Feed struct {
	Follower int32 // the broker id of the follower that has the session, or -1 for a consumer; never changes
	// WakesForHighWatermark makes a new high watermark wake the waiting fetch, even without new records. The field never changes.
	//
	// It is true for a follower that serves consumers. Any other follower learns of a new high watermark with its next response, which
	// halves the number of its requests. Even such a follower is woken while [Partition.IsAtMinISR] is true.
	WakesForHighWatermark bool
	ShareGroup            string // the group of a share session, or ""; never changes

	mu      sync.Mutex
	closed  bool
	entries map[*FeedEntry]struct{} // all entries that have not been removed
	changed []*FeedEntry
	growth  readableGrowth // bytes that became readable since the last Take, while there was no waiter
	waiter  *Waiter        // the fetch that is waiting, or nil
}

// FeedEntry is a partition in a feed.
type FeedEntry struct {
	Owner     any // the caller's own value for this partition, as passed to Add
	feed      *Feed
	partition *Partition
	// wakesForHighWatermark is Feed.WakesForHighWatermark for this partition alone. A stream sets it.
	wakesForHighWatermark atomic.Bool

	// Guarded by feed.mu.
	isChanged  bool // Invariant: true while the entry is in feed.changed
	isDetached bool
	isRemoved  bool
}

// Add adds a partition to the feed. The new entry counts as changed, because the partition may have changed between the caller's
// read and this call.
func (f *Feed) Add(p *Partition, owner any) *FeedEntry {
	e := &FeedEntry{Owner: owner, feed: f, partition: p, isChanged: true, isDetached: true}
	f.mu.Lock()
	defer f.mu.Unlock()
	if e.isRemoved = f.closed; e.isRemoved {
		return e
	}
	if f.entries == nil {
		f.entries = map[*FeedEntry]struct{}{}
	}
	f.entries[e] = struct{}{}
	f.changed = append(f.changed, e)
	f.growth = anyChange
	return e
}

// IsOf reports whether the entry belongs to partition p.
func (e *FeedEntry) IsOf(p *Partition) bool { return e.partition == p }

// Remove takes the partition out of the feed.
func (e *FeedEntry) Remove() {
	e.feed.mu.Lock()
	e.isRemoved = true
	delete(e.feed.entries, e)
	e.feed.mu.Unlock()
	e.partition.waiters.removeFeed(e)
}

// noteGrowth records a change of the entry's partition. It returns the waiter that now has enough bytes, if any, and whether the
// entry stays in the partition's waiterList. The caller holds waiterList.mu.
func (e *FeedEntry) noteGrowth(g *readableGrowth) (ready *Waiter, stays bool) {
	f := e.feed
	if g[log.UpToHighWatermark] == 0 && g[log.UpToLastStable] == 0 && (f.Follower < 0 || g[log.UpToLogEnd] == 0) {
		return nil, true // this reader cannot see the change
	}
	if (f.WakesForHighWatermark || e.wakesForHighWatermark.Load()) && g[log.UpToHighWatermark] > 0 {
		g = &anyChange
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if e.isRemoved || f.closed {
		return nil, false
	}
	if w := f.waiter; w != nil && !w.fired.Load() {
		if size := g[w.upTo]; size > 0 && w.missing.Add(-size) <= 0 {
			ready = w
		}
	} else if e.isChanged {
		e.isDetached = true
		f.growth = anyChange // a detached entry cannot count further growth, so the next waiter must not wait
	} else {
		for i, size := range g {
			f.growth[i] = min(f.growth[i]+size, wakeAll)
		}
	}
	if !e.isChanged {
		e.isChanged = true
		f.changed = append(f.changed, e)
	}
	return ready, !e.isDetached
}

// Take appends to dst the partitions that have changed since the last Take. The caller reads them afterwards.
func (f *Feed) Take(dst []*FeedEntry) []*FeedEntry {
	f.mu.Lock()
	first := len(dst)
	detached := 0 // the number of detached entries; they are moved to the front of the appended elements
	for _, e := range f.changed {
		e.isChanged = false
		if e.isRemoved {
			continue
		}
		dst = append(dst, e)
		if e.isDetached {
			e.isDetached = false
			dst[len(dst)-1], dst[first+detached] = dst[first+detached], e
			detached++
		}
	}
	clear(f.changed)
	f.changed = f.changed[:0]
	f.growth = readableGrowth{}
	f.waiter = nil
	f.mu.Unlock()
	// Register the detached entries with their partitions again. The lock order forbids that while f.mu is held. A change in
	// between is not lost, because the caller reads these partitions after Take returns.
	for _, e := range dst[first : first+detached] {
		e.partition.waiters.addFeed(e)
	}
	return dst
}

// Notify makes w the feed's waiter until the next Take. The growth since the last Take counts for w at once. If the feed is
// closed, w is woken.
func (f *Feed) Notify(w *Waiter) {
	f.mu.Lock()
	size := f.growth[w.upTo]
	if f.closed {
		size = wakeAll
	}
	f.waiter = w
	f.mu.Unlock()
	w.AddAvailable(size)
}

// Interrupt wakes the waiting fetch although no partition has changed. If a fetch has called Take but not yet Notify, its Notify
// wakes it.
func (f *Feed) Interrupt() {
	f.mu.Lock()
	w := f.waiter
	f.waiter = nil
	f.growth = anyChange
	f.mu.Unlock()
	if w != nil {
		w.Fire()
	}
}

// Close removes all partitions and wakes the waiting fetch.
func (f *Feed) Close() {
	f.mu.Lock()
	entries := f.entries
	f.closed, f.entries, f.changed = true, nil, nil
	f.mu.Unlock()
	for e := range entries {
		e.Remove()
	}
	f.Interrupt()
}

// IsClosed reports whether Close has been called.
func (f *Feed) IsClosed() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.closed
}

func (l *waiterList) addFeed(e *FeedEntry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e.feed.mu.Lock()
	defer e.feed.mu.Unlock()
	if !e.isRemoved {
		l.feeds = append(l.feeds, e)
		l.count.Add(1)
	}
}

func (l *waiterList) removeFeed(e *FeedEntry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := slices.Index(l.feeds, e); i >= 0 {
		l.feeds = slices.Delete(l.feeds, i, i+1)
		l.count.Add(-1)
	}
	if len(l.feeds) == 0 {
		l.feeds = nil // a quiet partition keeps no memory of its former readers
	}
}

// notifyFeedsLocked reports a growth to the feeds for which selects returns true, or to all feeds if selects is nil. It appends
// the waiters that now have enough bytes to ready.
func (l *waiterList) notifyFeedsLocked(ready []*Waiter, g *readableGrowth, selects func(*Feed) bool) []*Waiter {
	before := len(l.feeds)
	l.feeds = slices.DeleteFunc(l.feeds, func(e *FeedEntry) bool {
		if selects != nil && !selects(e.feed) {
			return false
		}
		w, stays := e.noteGrowth(g)
		if w != nil {
			ready = append(ready, w)
		}
		return !stays
	})
	if dropped := before - len(l.feeds); dropped > 0 {
		l.count.Add(int32(-dropped))
	}
	return ready
}

// markFeeds marks the partition as changed in the feeds for which selects returns true, and wakes their fetches.
func (l *waiterList) markFeeds(selects func(*Feed) bool) {
	l.mu.Lock()
	ready := l.notifyFeedsLocked(nil, &anyChange, selects)
	l.mu.Unlock()
	for _, w := range ready {
		w.Fire()
	}
}

// WakeShareGroup marks the partition as changed in the sessions of a share group. It is called when the group's state for this
// partition has changed.
func (p *Partition) WakeShareGroup(group string) {
	p.waiters.markFeeds(func(f *Feed) bool { return f.ShareGroup == group })
}

// IsAtMinISR reports whether the ISR has no replica to spare: it has at most min.insync.replicas members.
//
// Followers must then learn of each new high watermark at once. If the leader fails, the ISR becomes too small, and the new leader
// cannot raise the high watermark that it knew as a follower. If that value were old, acknowledged records would be unreadable until
// another replica joins the ISR.
func (p *Partition) IsAtMinISR() bool {
	role := p.role.Load()
	return len(role.ISR) <= role.MinISR
}

// HasWaitingConsumer reports whether a fetch of a consumer or of a share group waits for records of the partition. A session alone
// does not count, because it can outlive its client.
func (p *Partition) HasWaitingConsumer() bool {
	p.waiters.mu.Lock()
	defer p.waiters.mu.Unlock()
	for e := p.waiters.first; e != nil; e = e.next {
		if e.waiter.upTo != log.UpToLogEnd {
			return true
		}
	}
	return slices.ContainsFunc(p.waiters.feeds, func(e *FeedEntry) bool { return e.feed.Follower < 0 && e.feed.hasWaiter() })
}

func (f *Feed) hasWaiter() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.waiter != nil && !f.waiter.fired.Load()
}

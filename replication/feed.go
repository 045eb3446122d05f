package replication

import (
	"slices"
	"sync"
)

// Feed collects the partitions of a follower's fetch session that have changed since the last Take: they have more
// records, a higher high watermark or another role. The cost of a fetch then depends on how many partitions have changed,
// and not on the size of the session. A broker follows thousands of partitions, and most of them are quiet.
// Lock order: waiterList.mu, then Feed.mu. wake is called with no lock held.
type Feed struct {
	Broker int32 // the follower's broker id; never changes

	mu      sync.Mutex
	closed  bool
	changed []*FeedEntry
	wake    func() // wakes the waiting fetch; nil if none is waiting
}

// FeedEntry is a partition in a feed.
type FeedEntry struct {
	Owner     any // the caller's own value for this partition, as passed to Add
	feed      *Feed
	partition *Partition
	isChanged bool // Invariant: true while the entry is in feed.changed; guarded by feed.mu
	removed   bool // guarded by feed.mu
}

// Add adds a partition to the feed.
func (f *Feed) Add(p *Partition, owner any) *FeedEntry {
	e := &FeedEntry{Owner: owner, feed: f, partition: p}
	p.waiters.addFeed(e)
	return e
}

// IsOf reports whether the entry belongs to partition p.
func (e *FeedEntry) IsOf(p *Partition) bool { return e.partition == p }

// Remove takes the partition out of the feed.
func (e *FeedEntry) Remove() {
	e.feed.mu.Lock()
	e.removed = true
	e.feed.mu.Unlock()
	e.partition.waiters.removeFeeds()
}

// Mark makes the next Take return the entry. It is used when the last fetch did not read all available records.
func (e *FeedEntry) Mark() {
	if wake := e.markChanged(); wake != nil {
		wake()
	}
}

// markChanged adds the entry to the changed ones. It returns the function that wakes the waiting fetch, nil if none waits.
func (e *FeedEntry) markChanged() (wake func()) {
	f := e.feed
	f.mu.Lock()
	defer f.mu.Unlock()
	if e.isChanged || e.removed || f.closed {
		return nil
	}
	e.isChanged = true
	f.changed = append(f.changed, e)
	wake, f.wake = f.wake, nil
	return wake
}

// Take returns the partitions that have changed since the last Take, in the order in which they changed.
func (f *Feed) Take() []*FeedEntry {
	f.mu.Lock()
	defer f.mu.Unlock()
	changed := f.changed
	f.changed = nil
	for _, e := range changed {
		e.isChanged = false
	}
	return changed
}

// Wait arranges for wake to be called once, when a partition changes. If a partition has already changed, Wait returns
// false and never calls wake. The callback must not block.
func (f *Feed) Wait(wake func()) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.changed) > 0 {
		return false
	}
	f.wake = wake
	return true
}

// Interrupt wakes the waiting fetch even though nothing has changed.
func (f *Feed) Interrupt() {
	f.mu.Lock()
	wake := f.wake
	f.wake = nil
	f.mu.Unlock()
	if wake != nil {
		wake()
	}
}

// Close closes the feed. Each partition drops its entry lazily, the next time that its list of feeds is modified.
func (f *Feed) Close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.closed, f.changed, f.wake = true, nil, nil
}

func (e *FeedEntry) isRemovedOrClosed() bool {
	e.feed.mu.Lock()
	defer e.feed.mu.Unlock()
	return e.removed || e.feed.closed
}

func (l *waiterList) addFeed(e *FeedEntry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dropFeedsLocked()
	l.feeds = append(l.feeds, e)
	l.count.Add(1)
}

// markFeeds marks the partition as changed in the feeds of the given followers, even though it has not changed. Their
// fetches then read the partition again, which shows the leader how far they have replicated.
func (l *waiterList) markFeeds(brokers []int32) {
	var wakes []func()
	l.mu.Lock()
	for _, e := range l.feeds {
		if slices.Contains(brokers, e.feed.Broker) {
			if wake := e.markChanged(); wake != nil {
				wakes = append(wakes, wake)
			}
		}
	}
	l.mu.Unlock()
	for _, wake := range wakes {
		wake()
	}
}

func (l *waiterList) removeFeeds() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dropFeedsLocked()
}

// dropFeedsLocked drops the entries that have been removed or whose feed is closed.
func (l *waiterList) dropFeedsLocked() {
	kept := l.feeds[:0]
	for _, e := range l.feeds {
		if !e.isRemovedOrClosed() {
			kept = append(kept, e)
		}
	}
	l.count.Add(int32(len(kept) - len(l.feeds)))
	clear(l.feeds[len(kept):])
	l.feeds = kept
}

package replication

import (
	"math"
	"sync"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/log"
)

// Waiter waits until a set of partitions has a given number of new readable bytes in total. What is readable depends on
// the reader: followers read up to the log end offset, consumers up to the high watermark or the last stable offset. A
// Waiter costs one struct and one registration per partition, but no goroutine or timer.
type Waiter struct {
	upTo          log.UpTo
	missing       atomic.Int64 // bytes still needed before the waiter is woken
	fired         atomic.Bool
	wake          func()
	registrations []waiterEntry
}

// waiterEntry is a waiter's entry with one partition: a node in the partition's doubly linked list of waiters. The links
// are guarded by the partition's waiters.mu.
type waiterEntry struct {
	waiter     *Waiter
	partition  *Partition
	next, prev *waiterEntry
}

// Wait registers a waiter with partitions, which then report their growth to it. wake is called at most once, with no lock held, and
// must not block. The argument missing is the number of bytes to wait for. wake is called when that many have become readable, when a
// partition's leadership changes, or by Fire.
//
// After Wait, the caller must check how many bytes are already available. It then calls Cancel if there are enough, and
// otherwise passes the number to AddAvailable.
func Wait(partitions []*Partition, upTo log.UpTo, missing int64, wake func()) *Waiter {
	w := &Waiter{upTo: upTo, wake: wake, registrations: make([]waiterEntry, len(partitions))}
	w.missing.Store(max(missing, 1))
	for i, p := range partitions {
		w.registrations[i] = waiterEntry{waiter: w, partition: p}
	}
	// Another goroutine can wake the waiter as soon as the first entry is added, and then reads all entries. That is why the loop
	// above fills them all first.
	for i, p := range partitions {
		p.waiters.add(&w.registrations[i])
	}
	if w.fired.Load() {
		w.unregister() // remove the registrations added after it was woken
	}
	return w
}

// AddAvailable counts size bytes that were already available when the waiter was registered. Bytes appended while the caller was
// counting may be counted twice. That wakes the waiter too early, which is better than too late.
func (w *Waiter) AddAvailable(size int64) {
	if w.missing.Add(-size) <= 0 {
		w.Fire()
	}
}

// Fire wakes the waiter unless it has been woken or cancelled.
func (w *Waiter) Fire() {
	if w.Cancel() {
		w.wake()
	}
}

// Cancel unregisters the waiter. It returns false if the waiter has already been woken or cancelled.
func (w *Waiter) Cancel() bool {
	if !w.fired.CompareAndSwap(false, true) {
		return false
	}
	w.unregister()
	return true
}

func (w *Waiter) unregister() {
	for i := range w.registrations {
		w.registrations[i].partition.waiters.remove(&w.registrations[i])
	}
}

// waiterList holds the waiters and the feed entries that are registered with one partition.
type waiterList struct {
	count atomic.Int32 // number of registered waiters and feed entries; read without mu, because most appends find none
	mu    sync.Mutex
	first *waiterEntry
	feeds []*FeedEntry // the partition's entries in fetch sessions
}

func (l *waiterList) add(p *waiterEntry) {
	l.mu.Lock()
	p.next = l.first
	if l.first != nil {
		l.first.prev = p
	}
	l.first = p
	l.count.Add(1)
	l.mu.Unlock()
}

func (l *waiterList) remove(p *waiterEntry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if p.prev == nil && l.first != p {
		return // already removed
	}
	if p.prev != nil {
		p.prev.next = p.next
	} else {
		l.first = p.next
	}
	if p.next != nil {
		p.next.prev = p.prev
	}
	p.next, p.prev = nil, nil
	l.count.Add(-1)
}

// readableGrowth is the number of bytes that have become readable, indexed by the reader's limit ([log.UpTo]).
type readableGrowth [3]int64

// wakeAll is a growth that wakes every waiter.
const wakeAll = math.MaxInt64 / 2

// anyChange is reported in place of a growth when something else has changed, such as the role. It wakes every waiter. It is
// never modified.
var anyChange = readableGrowth{wakeAll, wakeAll, wakeAll}

// notifyGrowth reports to the waiters how many more bytes can be read, and wakes the waiters that now have enough.
func (l *waiterList) notifyGrowth(g readableGrowth) {
	if l.count.Load() == 0 {
		return
	}
	ready := make([]*Waiter, 0, 8) // on the stack
	l.mu.Lock()
	for p := l.first; p != nil; p = p.next {
		if size := g[p.waiter.upTo]; size > 0 && p.waiter.missing.Add(-size) <= 0 {
			ready = append(ready, p.waiter)
		}
	}
	ready = l.notifyFeedsLocked(ready, &g, nil)
	l.mu.Unlock()
	// Fire removes the waiter from this list, which takes l.mu, so it must run after the unlock.
	for _, w := range ready {
		w.Fire()
	}
}

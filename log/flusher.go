package log

import (
	"context"
	"sync"

	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// flusher syncs the logs of one data directory in the background: rolled segments, and batches whose acknowledgement waits
// for a sync. One goroutine collects the requests and writes as many of the batches as possible to the directory's
// [journal], where one sync makes the batches of many logs durable. The remaining logs are synced in parallel, because the
// file system commits concurrent syncs together.
type flusher struct {
	dir *dataDir

	mu     sync.Mutex
	flush  map[*Log]int64 // logs to flush, and up to which offset
	order  []*Log         // the keys of flush, oldest request first
	syncs  []*Log         // logs to sync for pending WaitDurable calls
	soon   map[*Log]bool  // logs to sync although no WaitDurable call is pending
	later  []*Log         // logs whose flush failed for a temporary reason and is repeated later
	wake   chan struct{}
	closed bool

	syncing sync.WaitGroup // counts the running syncs of individual logs
	slots   chan struct{}  // semaphore that limits those syncs
}

// The number of syncs under way at a time, per directory.
const flusherParallel = 16

func newFlusher(d *dataDir) *flusher {
	return &flusher{dir: d, flush: make(map[*Log]int64), soon: make(map[*Log]bool), wake: make(chan struct{}, 1), slots: make(chan struct{}, flusherParallel)}
}

// requestFlush requests a background flush of l up to offset.
func (f *flusher) requestFlush(l *Log, offset int64) {
	f.mu.Lock()
	if _, queued := f.flush[l]; !queued {
		f.order = append(f.order, l)
	}
	f.flush[l] = max(f.flush[l], offset)
	f.mu.Unlock()
	f.signal()
}

// syncSoon requests a background sync of everything appended to l so far. The caller may hold the log's mu.
func (f *flusher) syncSoon(l *Log) {
	f.mu.Lock()
	f.soon[l] = true
	f.mu.Unlock()
	f.signal()
}

// requestSyncForWaiters requests a sync of the log's batches on behalf of its pending WaitDurable calls.
func (f *flusher) requestSyncForWaiters(l *Log) {
	f.mu.Lock()
	closed := f.closed
	if !closed {
		f.syncs = append(f.syncs, l)
	}
	f.mu.Unlock()
	if closed {
		f.notifyDurableWaiters(l, ErrClosed)
		return
	}
	if f.dir.manager.opts.NoBackground {
		f.handlePendingRequests()
		return
	}
	f.signal()
}

func (f *flusher) signal() {
	select {
	case f.wake <- struct{}{}:
	default:
	}
}

// run handles requests until ctx is done. Before it returns, it completes the requests made up to that point.
func (f *flusher) run(ctx context.Context) {
	for {
		select {
		case <-f.wake:
			f.handlePendingRequests()
		case <-ctx.Done():
			f.mu.Lock()
			f.closed = true
			f.mu.Unlock()
			f.handlePendingRequests()
			f.syncing.Wait()
			return
		}
	}
}

// handlePendingRequests handles all pending requests. Batches with waiters come first, because rolled segments are not urgent. However,
// each round also flushes one log with rolled segments, so that a steady stream of waiters cannot starve them.
func (f *flusher) handlePendingRequests() {
	for {
		f.mu.Lock()
		soon := f.soon
		if len(soon) > 0 {
			f.soon = make(map[*Log]bool, len(soon))
		}
		f.mu.Unlock()
		for l := range soon {
			l.WaitDurable(l.LogEndOffset(), func(error) {}) // the log itself reports a failed sync
		}
		f.mu.Lock()
		syncs := f.syncs
		f.syncs = nil
		var l *Log
		var offset int64
		if len(f.order) > 0 {
			l, offset, f.order = f.order[0], f.flush[f.order[0]], f.order[1:]
			delete(f.flush, l)
		}
		f.mu.Unlock()
		if len(syncs) == 0 && l == nil {
			return
		}
		f.syncAll(syncs)
		if l != nil {
			if err := l.flushTo(offset); err != nil {
				_ = l.fail("flush", err)
				f.postponeIfTemporary(l, err)
			}
		}
	}
}

func (f *flusher) syncAll(logs []*Log) {
	journaled, left := f.dir.journal.write(logs)
	for _, l := range journaled {
		f.notifyDurableWaiters(l, nil)
	}
	for _, l := range left {
		if f.dir.manager.opts.NoBackground {
			f.notifyDurableWaiters(l, l.syncBatches())
			continue
		}
		// The next journal write does not wait for these syncs. A log never has two of them running, because it is queued
		// again only after its waiters have been notified.
		f.syncing.Go(func() {
			f.slots <- struct{}{}
			err := l.syncBatches()
			<-f.slots
			f.notifyDurableWaiters(l, err)
		})
	}
}

// notifyDurableWaiters notifies the waiters whose batches are durable now.
func (f *flusher) notifyDurableWaiters(l *Log, err error) {
	if err != nil {
		failure := l.fail("sync", err)
		if f.postponeIfTemporary(l, err) {
			return // the waiters keep waiting
		}
		err = failure
	}
	f.notifyWaiters(l, err)
}

// notifyWaiters passes err to all waiters of the log or, if err is nil, notifies those whose batches are durable.
func (f *flusher) notifyWaiters(l *Log, err error) {
	waiters, again := l.takeDurableWaiters(err != nil)
	for _, w := range waiters {
		w.done(err)
	}
	if again {
		f.requestSyncForWaiters(l)
	}
}

// postponeIfTemporary schedules another flush of the log if err is temporary, and reports whether it did.
func (f *flusher) postponeIfTemporary(l *Log, err error) bool {
	if !vfs.IsResourceShortage(err) {
		return false
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return false
	}
	f.later = append(f.later, l)
	return true
}

// requeuePostponed queues the flushes that postponeIfTemporary has postponed.
func (f *flusher) requeuePostponed() {
	f.mu.Lock()
	later := f.later
	f.later = nil
	f.mu.Unlock()
	for _, l := range later {
		f.requestFlush(l, l.LogEndOffset())
		l.mu.Lock()
		waiting := l.waiters != nil && len(l.waiters.waiting) > 0
		l.mu.Unlock()
		if waiting {
			f.requestSyncForWaiters(l)
		}
	}
}

package log

import (
	"context"
	"sync"

	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// flusher flushes the rolled segments of one data directory in the background, one log at a time. No acknowledgement waits for it: those are
// served by the directory's [syncer].
type flusher struct {
	dir *dataDir

	mu     sync.Mutex
	flush  map[*Log]int64 // logs to flush, and up to which offset
	order  []*Log         // the keys of flush, oldest request first
	later  []*Log         // logs whose flush or sync failed for a temporary reason and is repeated later
	wake   chan struct{}
	closed bool
}

func newFlusher(d *dataDir) *flusher {
	return &flusher{dir: d, flush: make(map[*Log]int64), wake: make(chan struct{}, 1)}
}

// requestFlush requests a background flush of l up to offset.
func (f *flusher) requestFlush(l *Log, offset int64) {
	f.mu.Lock()
	if _, queued := f.flush[l]; !queued {
		f.order = append(f.order, l)
	}
	f.flush[l] = max(f.flush[l], offset)
	f.mu.Unlock()
	select {
	case f.wake <- struct{}{}:
	default:
	}
}

// run handles requests until ctx is done. Before it returns, it completes the requests made up to that point, and those of the syncer.
func (f *flusher) run(ctx context.Context) {
	for {
		select {
		case <-f.wake:
			f.handlePendingRequests()
		case <-ctx.Done():
			f.mu.Lock()
			f.closed = true
			f.mu.Unlock()
			f.dir.syncer.close()
			f.handlePendingRequests()
			return
		}
	}
}

func (f *flusher) handlePendingRequests() {
	for {
		f.mu.Lock()
		if len(f.order) == 0 {
			f.mu.Unlock()
			return
		}
		l := f.order[0]
		offset := f.flush[l]
		f.order = f.order[1:]
		delete(f.flush, l)
		f.mu.Unlock()
		if err := l.flushTo(offset); err != nil {
			_ = l.fail("flush", err)
			f.postponeIfTemporary(l, err)
		}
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

// requeuePostponed queues the flushes that postponeIfTemporary has postponed, and the syncs that their waiters need.
func (f *flusher) requeuePostponed() {
	f.mu.Lock()
	later := f.later
	f.later = nil
	f.mu.Unlock()
	for _, l := range later {
		f.requestFlush(l, l.LogEndOffset())
		l.notifyWaiters(nil)
	}
	if f.dir.manager.opts.NoBackground && len(later) > 0 {
		f.handlePendingRequests()
	}
}

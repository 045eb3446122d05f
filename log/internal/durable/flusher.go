package durable

import (
	"context"
	"sync"

	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// flusher flushes the rolled segments of one data directory in the background, one log at a time. No acknowledgement waits for it: those are
// served by the directory's [syncer].
type flusher struct {
	dir *Shared

	mu     sync.Mutex
	flush  map[*State]int64 // logs to flush, and up to which offset
	order  []*State         // the keys of flush, oldest request first
	later  []*State         // logs whose flush or sync failed for a temporary reason and is repeated later
	wake   chan struct{}
	closed bool
}

// requestFlush requests a background flush of l up to offset.
func (f *flusher) requestFlush(l *State, offset int64) {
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

// Run handles requests until ctx is done. Before it returns, it completes the requests made up to that point, and those of the syncer.
func (f *flusher) Run(ctx context.Context) {
	for {
		select {
		case <-f.wake:
			f.HandlePendingRequests()
		case <-ctx.Done():
			f.mu.Lock()
			f.closed = true
			f.mu.Unlock()
			f.dir.Syncer.close()
			f.HandlePendingRequests()
			return
		}
	}
}

func (f *flusher) HandlePendingRequests() {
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
		if err := l.FlushTo(offset); err != nil {
			_ = l.Files.Fail("flush", err)
			f.postponeIfTemporary(l, err)
		}
	}
}

// postponeIfTemporary schedules another flush of the log if err is temporary, and reports whether it did.
func (f *flusher) postponeIfTemporary(l *State, err error) bool {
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

// RequeuePostponed queues the flushes that postponeIfTemporary has postponed, and the syncs that their waiters need.
func (f *flusher) RequeuePostponed() {
	f.mu.Lock()
	later := f.later
	f.later = nil
	f.mu.Unlock()
	for _, l := range later {
		f.requestFlush(l, l.Files.LogEndOffset())
		l.NotifyWaiters(nil)
	}
	if f.dir.NoBackground && len(later) > 0 {
		f.HandlePendingRequests()
	}
}

// FlushInBackground requests a flush of the log up to offset.
func (st *State) FlushInBackground(offset int64) { st.Dir.Flusher.requestFlush(st, offset) }

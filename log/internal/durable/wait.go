package durable

import (
	"cmp"

	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// Waiter is a call of [State.QueueSync] whose callback has not run yet.
type Waiter struct {
	offset int64
	done   func(error)
}

// WaitDurable is [State.QueueSync], and starts the sync.
func (st *State) WaitDurable(offset int64, done func(error)) {
	st.QueueSync(offset, done)
	st.Dir.Syncer.Start()
}

// QueueSync calls done, which must not block, when the durable offset has reached offset, or when that has failed. The sync may not begin
// until the caller starts the directory's syncer. If another log has replaced this one, the call waits for that log instead.
func (st *State) QueueSync(offset int64, done func(error)) {
	st.Files.Mu.Lock()
	if next := st.Successor; next != nil && st.Files.Closed.Load() {
		st.Files.Mu.Unlock()
		next.WaitDurable(offset, done)
		return
	}
	if err := st.Files.Err(); err != nil || st.DurableOffset() >= offset {
		st.Files.Mu.Unlock()
		done(err)
		return
	}
	if offset > st.Files.LogEndOffset() {
		st.Files.Mu.Unlock()
		done(ErrTruncated) // the log was truncated before this call
		return
	}
	st.waiters = append(st.waiters, Waiter{offset, done})
	isServed := st.requestSyncLocked(offset)
	st.Files.Mu.Unlock()
	if !isServed {
		st.NotifyWaiters(datadir.ErrClosed)
	}
}

// StartSyncLocked requests a sync of all batches, and does not wait for it. The log reports a failure itself.
func (st *State) StartSyncLocked() {
	end := st.Files.LogEndOffset()
	st.waiters = append(st.waiters, Waiter{end, func(error) {}})
	st.requestSyncLocked(end)
	// Without background work, Start runs the sync in this goroutine. That would deadlock, because we hold the log's lock.
	if !st.Files.NoBackground {
		st.Dir.Syncer.Start()
	}
}

// requestSyncLocked makes sure that the syncer will call NotifyWaiters once the batches below offset are durable. The caller then calls
// syncer.Start. It returns false if the syncer is closed.
func (st *State) requestSyncLocked(offset int64) bool {
	isInFrame := st.journaled.segment != nil && st.DurableOffset() < offset && offset <= st.journaled.offset
	if isInFrame || st.syncState != syncIdle {
		return true
	}
	if !st.Dir.Syncer.enqueue(st) {
		return false
	}
	st.syncState = syncQueued
	return true
}

// raiseSyncedOffsetLocked records that the batches below offset are synced in the log's own files. The syncer notifies the waiters later.
func (st *State) raiseSyncedOffsetLocked(offset int64) {
	st.syncedOffset.Store(max(st.syncedOffset.Load(), offset))
	st.durableOffset.Store(max(st.DurableOffset(), offset))
}

// NotifyWaiters passes err to all waiters of the log. If err is nil, it notifies only those whose batches are durable, in the order of
// their calls, and requests another sync for the rest.
func (st *State) NotifyWaiters(err error) {
	st.Files.Mu.Lock()
	durable := st.DurableOffset()
	taken := st.takeWaitersLocked(func(w Waiter) bool { return err != nil || w.offset <= durable })
	wanted := int64(-1)
	for _, w := range st.waiters {
		wanted = max(wanted, w.offset)
	}
	isServed := wanted < 0 || st.requestSyncLocked(wanted)
	st.Files.Mu.Unlock()
	for _, w := range taken {
		w.done(err)
	}
	if !isServed {
		st.NotifyWaiters(datadir.ErrClosed)
	} else if wanted >= 0 {
		st.Dir.Syncer.Start()
	}
}

// takeWaitersLocked removes and returns the waiters for which the predicate returns true.
func (st *State) takeWaitersLocked(which func(Waiter) bool) (taken []Waiter) {
	var left []Waiter
	taken = st.waiters[:0]
	for _, w := range st.waiters {
		if which(w) {
			taken = append(taken, w)
		} else {
			left = append(left, w)
		}
	}
	st.waiters = left
	return taken
}

// SyncBatches makes the batches appended so far durable in the log's own files, but does not sync their indexes. That is
// enough for an acknowledgement. The recovery point does not advance, so recovery will still check the indexes.
func (st *State) SyncBatches() error {
	if err := st.Files.Err(); err != nil {
		return err
	}
	b := st.beginBatchSync()
	for _, s := range b.segments {
		if err := st.Files.SyncSegment(s); err != nil {
			return err
		}
	}
	if len(b.segments) > 0 && (b.hasNewFiles || st.Files.NeedsDirSync()) {
		if err := st.Files.SyncLogDir(); err != nil {
			return err
		}
	}
	b.finish()
	return nil
}

// batchSync is what a sync of a log's batches covers: those that the log had when the sync began.
type batchSync struct {
	log         *State
	truncations uint32
	segments    segment.List // those with unsynced batches; empty if there are none
	hasNewFiles bool         // the name of one of them may not be durable yet
	end         journalCursor
}

func (st *State) beginBatchSync() batchSync {
	b := batchSync{log: st, truncations: st.Files.Truncations.Load()}
	segments, end, size := st.Files.SegmentsAndEnd()
	if from := st.syncedOffset.Load(); from < end {
		b.segments = segments.From(from)
		b.hasNewFiles = segments.Active().BaseOffset >= from
		b.end = journalCursor{segments.Active(), end, size}
	}
	return b
}

// finish records that the batches are synced, unless the log has been truncated since the sync began.
func (b *batchSync) finish() {
	l := b.log
	l.Files.Mu.Lock()
	defer l.Files.Mu.Unlock()
	if l.Files.Truncations.Load() != b.truncations || b.end.offset <= l.syncedOffset.Load() {
		return
	}
	l.raiseSyncedOffsetLocked(b.end.offset)
	if b.end.offset == l.DurableOffset() && b.end.offset >= l.journaled.offset {
		l.journaled = b.end
	}
}

// syncBatchesTogether is [State.SyncBatches] for many logs, by one sync of their whole file system.
func (d *Shared) syncBatchesTogether(logs []*State) (first error) {
	syncs := make([]batchSync, len(logs))
	for i, l := range logs {
		syncs[i] = l.beginBatchSync()
	}
	if err := d.syncFileSystem(); err != nil {
		return d.Fail("sync the logs", err)
	}
	for _, b := range syncs {
		// The sync of a file system misses a write error if another process has synced it first, and before Linux 5.8 it misses all. The
		// handle of the segment still gets the error.
		err := b.log.Files.Err()
		for _, s := range b.segments {
			if err == nil {
				err = b.log.Files.SyncSegmentBy(s, vfs.CheckWriteback)
			}
		}
		if err == nil {
			b.finish()
		}
		failure := b.log.Files.Fail("sync", err)
		first = cmp.Or(first, failure)
	}
	return first
}

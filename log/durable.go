package log

import (
	"cmp"

	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// durableWaiter is a call of WaitDurable whose callback has not run yet.
type durableWaiter struct {
	offset int64
	done   func(error)
}

// WaitDurable calls done when everything below offset has been synced to the disk, or when that has failed. One sync can
// serve the waiting calls of several logs in a data directory. done is called by a goroutine of the directory's [syncer], or at
// once if there is nothing to wait for, and must not block. If another log has replaced this one, the call waits for that log
// instead. If the records are truncated, done gets [ErrTruncated].
func (l *Log) WaitDurable(offset int64, done func(error)) {
	l.QueueSync(offset, done)
	l.location.Load().dir.syncer.start()
}

// QueueSync is like [Log.WaitDurable], but the sync may not begin until the caller calls [Manager.StartSyncs].
func (l *Log) QueueSync(offset int64, done func(error)) {
	l.mu.Lock()
	if next := l.successor; next != nil && l.closed.Load() {
		l.mu.Unlock()
		next.WaitDurable(offset, done)
		return
	}
	if err := l.Err(); err != nil || l.durableOffset.Load() >= offset {
		l.mu.Unlock()
		done(err)
		return
	}
	if offset > l.logEndOffset.Load() {
		l.mu.Unlock()
		done(ErrTruncated) // the log was truncated before this call
		return
	}
	l.waiters = append(l.waiters, durableWaiter{offset, done})
	isServed := l.requestSyncLocked(offset)
	l.mu.Unlock()
	if !isServed {
		l.notifyWaiters(ErrClosed)
	}
}

// StartSyncs begins the syncs that [Log.QueueSync] has queued. It costs almost nothing if there are none.
func (m *Manager) StartSyncs() {
	for _, d := range m.dirs {
		d.syncer.start()
	}
}

// startSyncLocked requests a sync of all batches, and does not wait for it. The log reports a failure itself.
func (l *Log) startSyncLocked() {
	end := l.logEndOffset.Load()
	l.waiters = append(l.waiters, durableWaiter{end, func(error) {}})
	l.requestSyncLocked(end)
	if !l.manager.opts.NoBackground { // otherwise the round would run here, and needs mu
		l.location.Load().dir.syncer.start()
	}
}

// requestSyncLocked makes sure that the syncer will call notifyWaiters once the batches below offset are durable. The caller then calls
// syncer.start. It returns false if the syncer is closed.
func (l *Log) requestSyncLocked(offset int64) bool {
	isInFrame := l.journaled.segment != nil && l.durableOffset.Load() < offset && offset <= l.journaled.offset
	if isInFrame || l.syncState != syncIdle {
		return true
	}
	if !l.location.Load().dir.syncer.enqueue(l) {
		return false
	}
	l.syncState = syncQueued
	return true
}

// raiseSyncedOffsetLocked records that the batches below offset are synced in the log's own files. The syncer notifies the waiters later.
func (l *Log) raiseSyncedOffsetLocked(offset int64) {
	l.syncedOffset.Store(max(l.syncedOffset.Load(), offset))
	l.durableOffset.Store(max(l.durableOffset.Load(), offset))
}

// notifyWaiters passes err to all waiters of the log. If err is nil, it notifies only those whose batches are durable, in the order of
// their calls, and requests another sync for the rest.
func (l *Log) notifyWaiters(err error) {
	l.mu.Lock()
	durable := l.durableOffset.Load()
	taken := l.takeWaitersLocked(func(w durableWaiter) bool { return err != nil || w.offset <= durable })
	wanted := int64(-1)
	for _, w := range l.waiters {
		wanted = max(wanted, w.offset)
	}
	isServed := wanted < 0 || l.requestSyncLocked(wanted)
	l.mu.Unlock()
	for _, w := range taken {
		w.done(err)
	}
	if !isServed {
		l.notifyWaiters(ErrClosed)
	} else if wanted >= 0 {
		l.location.Load().dir.syncer.start()
	}
}

// takeWaitersLocked removes and returns the waiters for which the predicate returns true.
func (l *Log) takeWaitersLocked(which func(durableWaiter) bool) (taken []durableWaiter) {
	var left []durableWaiter
	taken = l.waiters[:0]
	for _, w := range l.waiters {
		if which(w) {
			taken = append(taken, w)
		} else {
			left = append(left, w)
		}
	}
	l.waiters = left
	return taken
}

// setSuccessor names the log that is about to replace this one, or nil if the replacement has failed. A log with a
// successor rejects appends and truncations.
func (l *Log) setSuccessor(next *Log) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.successor = next
}

// syncBatches makes the batches appended so far durable in the log's own files, but does not sync their indexes. That is
// enough for an acknowledgement. The recovery point does not advance, so recovery will still check the indexes.
func (l *Log) syncBatches() error {
	if err := l.Err(); err != nil {
		return err
	}
	b := l.beginBatchSync()
	for _, s := range b.segments {
		if err := l.syncSegment(s); err != nil {
			return err
		}
	}
	if len(b.segments) > 0 && (b.hasNewFiles || l.needsDirSync()) {
		if err := l.syncLogDir(); err != nil {
			return err
		}
	}
	b.finish()
	return nil
}

// batchSync is what a sync of a log's batches covers: those that the log had when the sync began.
type batchSync struct {
	log         *Log
	truncations uint32
	segments    segmentList // those with unsynced batches; empty if there are none
	hasNewFiles bool        // the name of one of them may not be durable yet
	end         journalCursor
}

func (l *Log) beginBatchSync() batchSync {
	b := batchSync{log: l, truncations: l.truncations.Load()}
	segments, end, size := l.segmentsAndEnd()
	if from := l.syncedOffset.Load(); from < end {
		b.segments = segments[max(0, segments.floor(from)):]
		b.hasNewFiles = segments.active().baseOffset >= from
		b.end = journalCursor{segments.active(), end, size}
	}
	return b
}

// finish records that the batches are synced, unless the log has been truncated since the sync began.
func (b *batchSync) finish() {
	l := b.log
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.truncations.Load() != b.truncations || b.end.offset <= l.syncedOffset.Load() {
		return
	}
	l.raiseSyncedOffsetLocked(b.end.offset)
	if b.end.offset == l.durableOffset.Load() && b.end.offset >= l.journaled.offset {
		l.journaled = b.end
	}
}

// syncBatchesTogether is [Log.syncBatches] for many logs, by the function syncAll that syncs their whole file system.
func (d *dataDir) syncBatchesTogether(logs []*Log, syncAll func() error) (first error) {
	syncs := make([]batchSync, len(logs))
	for i, l := range logs {
		syncs[i] = l.beginBatchSync()
	}
	if err := syncAll(); err != nil {
		return d.fail("sync the logs", err)
	}
	for _, b := range syncs {
		// The sync of a file system misses a write error if another process has synced it first, and before Linux 5.8 it misses all. The
		// handle of the segment still gets the error.
		err := b.log.Err()
		for _, s := range b.segments {
			if err == nil {
				err = b.log.syncSegmentBy(s, checkWriteback)
			}
		}
		if err != nil {
			failure := b.log.fail("sync", err)
			first = cmp.Or(first, failure)
			continue
		}
		b.finish()
	}
	return first
}

// checkWriteback returns the error of an earlier write of the file to the disk, if the system can tell. It writes nothing itself.
func checkWriteback(f File) error {
	if checker, ok := f.(interface{ WritebackError() error }); ok {
		if err := checker.WritebackError(); err != nil {
			return &vfs.SyncError{Err: err}
		}
	}
	return nil
}

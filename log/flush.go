package log

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
)

// Flush makes everything appended so far durable, with the indexes, producer snapshots
// and leader epochs that belong to it, and raises the recovery point.
func (l *Log) Flush() error {
	if err := l.flushTo(l.logEndOffset.Load()); err != nil {
		return l.fail("flush", err)
	}
	return nil
}

// flushTo is like Flush, but only for the records below offset. It holds mu only to read the state and to record the
// result.
func (l *Log) flushTo(offset int64) error {
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	if err := l.Err(); err != nil {
		return err
	}
	truncations := l.truncations.Load()
	from := l.recoveryPoint.Load()
	offset = min(offset, l.logEndOffset.Load()) // the log may have been truncated since the request
	if offset <= from {
		return nil
	}
	segments := *l.segments.Load()
	newFiles := false
	for i, s := range segments[max(0, segments.floor(from)):] {
		if i > 0 && s.baseOffset >= offset {
			break
		}
		newFiles = newFiles || s.baseOffset >= from
		if err := l.syncSegment(s, true); err != nil {
			if isNotExist(err) && l.gone(s) {
				continue // deleted while this flush was running
			}
			return err
		}
		if err := syncIfExists(l.fs(), s.path(l.Dir(), ProducerSnapshotSuffix)); err != nil {
			return err
		}
	}
	if c := l.epochs.Load(); c != nil {
		if err := c.Flush(l.fs(), l.Dir()); err != nil {
			return err
		}
	}
	if newFiles || l.namesChanged() {
		if err := l.syncNames(); err != nil {
			return err
		}
	}
	l.mu.Lock()
	if l.truncations.Load() == truncations {
		l.recoveryPoint.Store(max(l.recoveryPoint.Load(), offset))
		l.syncedOffset.Store(max(l.syncedOffset.Load(), offset))
		l.raiseDurableLocked(offset)
	}
	l.lastFlushMs.Store(l.manager.nowMs())
	l.mu.Unlock()
	l.location.Load().dir.recoveryPointsChanged.Store(true)
	return nil
}

// syncNames syncs the log's directory, which makes its file names durable. The first call also makes partition.metadata
// and the directory's own entry durable.
func (l *Log) syncNames() error {
	changes := l.nameChanges.Load()
	if !l.created.Load() {
		if err := syncIfExists(l.fs(), filepath.Join(l.Dir(), PartitionMetadataName)); err != nil {
			return err
		}
		if err := l.fs().SyncDir(l.location.Load().dir.path); err != nil {
			return err
		}
	}
	if err := l.fs().SyncDir(l.Dir()); err != nil {
		return err
	}
	l.created.Store(true)
	l.syncedNameChanges.Store(changes) // a concurrent call may store a lower number, which only costs another sync
	return nil
}

// namesChanged reports whether files were created or removed that no completed sync of the directory covers.
func (l *Log) namesChanged() bool { return l.syncedNameChanges.Load() != l.nameChanges.Load() }

// gone reports whether a segment no longer belongs to the log, or is about to be replaced.
func (l *Log) gone(s *segment) bool {
	if s.gone.Load() {
		return true
	}
	segments := *l.segments.Load()
	i := segments.floor(s.baseOffset)
	return i < 0 || segments[i] != s
}

// syncSegment syncs a segment's .log file and, if the argument indexes is true, its index files too.
func (l *Log) syncSegment(s *segment, indexes bool) error {
	if s.size.Load() == 0 {
		return nil
	}
	o, err := l.acquire(s, false)
	if err != nil {
		return err
	}
	defer o.file.release()
	if err := s.sync(o.file.f); err != nil || !indexes {
		return err
	}
	l.mu.Lock()
	if o := s.open.Load(); o != nil {
		err = o.writeIndexes()
	}
	err = cmp.Or(err, l.settleTxnsLocked())
	l.mu.Unlock()
	if err != nil {
		return err
	}
	dir := l.Dir()
	for _, suffix := range []string{indexSuffix, timeIndexSuffix} {
		if err := syncIfExists(l.fs(), s.path(dir, suffix)); err != nil {
			return err
		}
	}
	if t := s.txnIndex.Load(); t != nil {
		return t.Flush()
	}
	return nil
}

const (
	writebackUnit = 1 << 20           // bytes that StartWriteback hands to the disk at a time
	writebackLag  = 2 * writebackUnit // bytes before those, which it leaves in the page cache
)

// writebackFile is a [File] that takes advice about the page cache.
type writebackFile interface {
	StartWriteback(offset, n int64)
	Uncache(offset, n int64)
}

// StartWriteback asks the operating system to begin writing the last n bytes of the log to the disk, in whole MiB; the
// remainder is left for a later call. It also drops the ranges of earlier calls from the page cache, so that copying old
// records does not evict the records that clients read. It promises nothing about durability, and does nothing on
// systems other than Linux. It may be called from any goroutine.
func (l *Log) StartWriteback(n int64) {
	segments := *l.segments.Load()
	s := segments[len(segments)-1]
	size := s.size.Load()
	from, to := max(0, size-n)/writebackUnit*writebackUnit, size/writebackUnit*writebackUnit
	if from >= to {
		return
	}
	o, err := l.acquire(s, false)
	if err != nil {
		return
	}
	defer o.file.release()
	if f, ok := o.file.f.(writebackFile); ok {
		f.StartWriteback(from, to-from)
		if end := from - writebackLag; end > 0 {
			// The range overlaps that of earlier calls, because pages that were still being written then have stayed.
			begin := max(0, end-(to-from)-2*writebackLag)
			f.Uncache(begin, end-begin)
		}
	}
}

// syncIfExists makes a file durable, if it exists.
func syncIfExists(fsys FS, path string) error {
	f, err := fsys.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		if errors.Is(err, os.ErrNotExist) {
			return nil
		}
		return err
	}
	return errors.Join(syncFile(f), f.Close())
}

func isNotExist(err error) bool { return errors.Is(err, os.ErrNotExist) }

// durableWaiters holds the WaitDurable calls whose callbacks have not run yet.
type durableWaiters struct {
	waiting []durableWaiter // in no order
}

type durableWaiter struct {
	offset int64
	done   func(error)
}

// WaitDurable calls done when everything below offset has been synced to the disk, or when that has failed. One sync can
// serve the waiting calls of several logs in a data directory. done is called by the directory's [flusher] goroutine, or at
// once if there is nothing to wait for, and must not block. If another log replaces this one, the call waits for that log
// instead. If the records are truncated, done gets [ErrTruncated].
func (l *Log) WaitDurable(offset int64, done func(error)) {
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
	if l.waiters == nil {
		l.waiters = &durableWaiters{}
	}
	first := len(l.waiters.waiting) == 0
	l.waiters.waiting = append(l.waiters.waiting, durableWaiter{offset, done})
	l.mu.Unlock()
	if first {
		l.location.Load().dir.flusher.sync(l)
	}
}

// raiseDurableLocked records that everything below offset is synced. The flusher then answers the waiters.
func (l *Log) raiseDurableLocked(offset int64) {
	if offset > l.durableOffset.Load() && l.successor == nil {
		l.durableOffset.Store(offset)
		l.durableIn = nil
	}
}

// takeDurableWaiters removes and returns the waiters whose offset is durable, or all waiters if the sync failed. The
// result again is true if some waiters remain.
func (l *Log) takeDurableWaiters(failed bool) (taken []durableWaiter, again bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.waiters == nil || l.successor != nil {
		return nil, false
	}
	durable := l.durableOffset.Load()
	taken = l.takeWaitersLocked(func(w durableWaiter) bool { return failed || w.offset <= durable })
	return taken, len(l.waiters.waiting) > 0
}

// takeWaitersLocked removes and returns the waiters for which the predicate returns true.
func (l *Log) takeWaitersLocked(which func(durableWaiter) bool) (taken []durableWaiter) {
	if l.waiters == nil {
		return nil
	}
	left := l.waiters.waiting[:0]
	for _, w := range l.waiters.waiting {
		if which(w) {
			taken = append(taken, w)
		} else {
			left = append(left, w)
		}
	}
	clear(l.waiters.waiting[len(left):])
	l.waiters.waiting = left
	return taken
}

// succeedBy prepares the log to be replaced by next. From now on appends and truncations are refused, the durable offset
// does not rise, and this log does not call its WaitDurable callbacks: Manager.retire moves them to the new log.
func (l *Log) succeedBy(next *Log) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.successor = next
}

// stayOn undoes succeedBy, so that the log remains the current one.
func (l *Log) stayOn() {
	l.mu.Lock()
	l.successor = nil
	waiting := l.waiters != nil && len(l.waiters.waiting) > 0
	l.mu.Unlock()
	if waiting {
		l.location.Load().dir.flusher.sync(l)
	}
}

// syncBatches makes the batches appended so far durable in the log's own files, but does not sync their indexes. That is
// enough for an acknowledgement. The recovery point does not advance, so recovery will still check the indexes.
func (l *Log) syncBatches() error {
	if err := l.Err(); err != nil {
		return err
	}
	truncations := l.truncations.Load()
	segments, end, size := l.end()
	from := l.syncedOffset.Load()
	if end <= from {
		return nil
	}
	newFiles := false
	for _, s := range segments[max(0, segments.floor(from)):] {
		newFiles = newFiles || s.baseOffset >= from
		if err := l.syncSegment(s, false); err != nil {
			if isNotExist(err) && l.gone(s) {
				continue
			}
			return err
		}
	}
	if newFiles || l.namesChanged() {
		if err := l.syncNames(); err != nil {
			return err
		}
	}
	l.mu.Lock()
	if l.truncations.Load() == truncations {
		l.syncedOffset.Store(max(l.syncedOffset.Load(), end))
		l.raiseDurableLocked(end)
		if end == l.durableOffset.Load() && end > l.cutAt {
			l.durableIn, l.durablePos = segments.active(), size
		}
	}
	l.mu.Unlock()
	return nil
}

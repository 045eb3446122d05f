package log

import (
	"cmp"
	"path/filepath"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// DeleteOldSegments deletes the segments that lie entirely below the log start offset. If cleanup.policy includes delete,
// it also deletes those that exceed retention.bytes or retention.ms. It never deletes records at or above the high
// watermark. It returns the number of segments deleted, when no crash can bring them back.
//
// A tiered partition loses only the segments below its local start offset here: see [Log.DeleteLocalSegments].
func (l *Log) DeleteOldSegments() (int, error) { return l.deleteSegments(l.deleteOldSegmentsLocked) }

// DeleteLocalSegments deletes the segments of a tiered partition that lie entirely below offset, if the log leads in leaderEpoch.
// The caller has just seen their records in the object store. The results are those of [Log.DeleteOldSegments].
func (l *Log) DeleteLocalSegments(offset int64, leaderEpoch int32) (int, error) {
	return l.deleteSegments(func() (int, error) {
		isLeader := l.isLeader() && l.leaderEpoch.Load() == leaderEpoch
		if err := l.Err(); err != nil || !isLeader || !l.Config().RemoteStorage {
			return 0, err
		}
		return l.deleteBelowLocked(offset)
	})
}

func (l *Log) deleteBelowLocked(offset int64) (int, error) {
	return l.deleteWhileLocked("local retention", func(_ *segment, next int64, _ bool) (bool, error) { return next <= offset, nil })
}

// deleteSegments calls deleteLocked with the lock held, and makes its deletions durable.
func (l *Log) deleteSegments(deleteLocked func() (int, error)) (int, error) {
	l.mu.Lock()
	start := l.LocalStartOffset()
	n, err := deleteLocked()
	l.mu.Unlock()
	if l.LocalStartOffset() > start {
		l.WakeReaders()
	}
	if err == nil && n > 0 {
		err = l.deferFlushIfDiskFull(l.flushRetention())
	}
	if now, needed := logStartOf(l); err == nil && needed && now > start { // a segment could not be renamed
		err = l.deferFlushIfDiskFull(l.location.Load().dir.logStarts.writeIfStale())
	}
	if err != nil {
		return n, l.fail("delete segments", err)
	}
	return n, nil
}

// flushRetention makes the deletion of the oldest segments durable, and writes the leader epochs without them.
func (l *Log) flushRetention() error {
	start := l.LocalStartOffset()
	err := l.flushTo((*l.segments.Load())[0].baseOffset)
	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil && l.LocalStartOffset() == start {
		l.isRetentionUnflushed.Store(false)
	}
	return err
}

// OnRetention sets the function that is called, with no lock held, when retention has raised the start offset of a log. It must not
// block.
func (m *Manager) OnRetention(notify func(protocol.TopicPartition)) { m.onRetention.Store(&notify) }

// isEmpty reports whether there is nothing to delete.
func (l *Log) isEmpty() bool {
	segments := *l.segments.Load()
	return len(segments) == 1 && segments[0].size.Load() == 0
}

func (l *Log) deleteOldSegmentsLocked() (int, error) {
	if err := l.Err(); err != nil {
		return 0, err
	}
	cfg := l.config.Load()
	start := l.logStartOffset.Load()
	if _, remote := l.remotePart(); cfg.RemoteStorage || remote.End > 0 {
		return l.deleteBelowLocked(start)
	}
	deleted, err := l.deleteWhileLocked("log start offset breach", func(s *segment, next int64, last bool) (bool, error) {
		return (!last || cfg.Mirror) && next <= start, nil // a mirror may have no retention that deletes the last one
	})
	if err != nil || !cfg.Delete {
		return deleted, err
	}
	if excess := l.Size() - cfg.RetentionSize; cfg.RetentionSize >= 0 && excess >= 0 {
		n, err := l.deleteWhileLocked("retention size breach", func(s *segment, _ int64, _ bool) (bool, error) {
			excess -= s.size.Load()
			return excess >= 0, nil
		})
		deleted += n
		if err != nil {
			return deleted, err
		}
	}
	if cfg.RetentionAge >= 0 && cfg.RetentionAge != Forever {
		oldest := l.manager.expiryMs() - cfg.RetentionAge.Milliseconds()
		n, err := l.deleteWhileLocked("retention time breach", func(s *segment, _ int64, _ bool) (bool, error) {
			t, err := l.retentionTimestampLocked(s)
			return t < oldest, err
		})
		deleted += n
		if err != nil {
			return deleted, err
		}
	}
	return deleted, nil
}

// ExpiredOffset returns the end of the segments that a retention by this age and size would delete, or 0 if there are none. A
// negative limit is none.
func (l *Log) ExpiredOffset(age time.Duration, size int64) (int64, error) {
	return l.expiredOffset(age, size, l.retentionTimestampLocked)
}

// LocallyExpiredOffset is [Log.ExpiredOffset] for limits that lose no record, such as local.retention.ms. If a segment has a
// timestamp in the future, its age counts from its last change (KAFKA-20609). So a producer's clock cannot fill the disk.
func (l *Log) LocallyExpiredOffset(age time.Duration, size int64) (int64, error) {
	return l.expiredOffset(age, size, func(s *segment) (int64, error) {
		t, err := l.retentionTimestampLocked(s)
		if err != nil || t <= l.manager.nowMs() {
			return t, err
		}
		return l.lastModified(s)
	})
}

// expiredOffset calls timeOf with the lock held.
func (l *Log) expiredOffset(age time.Duration, size int64, timeOf func(*segment) (int64, error)) (offset int64, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.Err(); err != nil {
		return 0, err
	}
	left := l.Size()
	_, err = l.countOldestLocked(func(s *segment, next int64, _ bool) (bool, error) {
		left -= s.size.Load()
		if next > l.LocalStartOffset() && (size < 0 || left < size) {
			if age < 0 || age == Forever {
				return false, nil
			}
			if t, err := timeOf(s); err != nil || t >= l.manager.expiryMs()-age.Milliseconds() {
				return false, err
			}
		}
		offset = next
		return true, nil
	})
	return offset, err
}

// countOldestLocked counts committed segments, oldest first, for as long as the predicate old returns true. The predicate gets the
// offset that follows the segment (next) and whether it is the active segment (last).
func (l *Log) countOldestLocked(old func(s *segment, next int64, last bool) (bool, error)) (int, error) {
	segments := *l.segments.Load()
	highWatermark := l.highWatermark.Load()
	n := 0
	for i, s := range segments {
		last := i == len(segments)-1
		next := l.logEndOffset.Load()
		if !last {
			next = segments[i+1].baseOffset
		}
		if highWatermark < next || (last && s.size.Load() == 0) {
			break
		}
		ok, err := old(s, next, last)
		if err != nil {
			return 0, err
		}
		if !ok {
			break
		}
		n++
	}
	return n, nil
}

// deleteWhileLocked deletes the segments that countOldestLocked counts. If that is all of them, a new one is rolled first.
func (l *Log) deleteWhileLocked(reason string, old func(s *segment, next int64, last bool) (bool, error)) (int, error) {
	n, err := l.countOldestLocked(old)
	if n == 0 {
		return 0, err
	}
	segments := *l.segments.Load()
	producers, err := l.producersLocked()
	if err != nil {
		return 0, err
	}
	if n == len(segments) {
		if _, err := l.rollLocked(l.config.Load(), 0, 0, l.manager.nowMs()); err != nil {
			return 0, err
		}
		segments = *l.segments.Load()
	}
	if err := l.syncSnapshotsLocked(producers, segments[1:n+1]); err != nil {
		return 0, err
	}
	_, isCheckpointed := logStartOf(l)
	// Raise the log start offset first, so that a reader either finds its segment or sees that its offset is out of range.
	if err := l.raiseLogStartLocked(segments[n].baseOffset, "segment deletion"); err != nil {
		return 0, err
	}
	l.isRetentionUnflushed.Store(true)
	n, err = l.deleteOldestLocked(segments[:n], producers, reason)
	if err == nil && isCheckpointed {
		// Without these segments the log start offset needs no checkpoint entry, and any goroutine may write a checkpoint
		// without it. A power cut must then not bring the segments back, with records that a client has deleted.
		err = l.syncLogDir()
	}
	if n > 0 {
		l.setSegmentsLocked(segments[n:])
	}
	return n, err
}

// syncSnapshotsLocked makes the producer snapshots at the base offsets of segments durable, before the segments below them
// are deleted. Afterwards only these snapshots know the producers of the deleted batches. A snapshot that a crash or a full
// disk has taken is rebuilt. If that is impossible the deletion goes ahead, because it is what makes room.
func (l *Log) syncSnapshotsLocked(producers *producer.StateManager, segments segmentList) error {
	if producers.IsEmpty() {
		return nil
	}
	for _, s := range segments {
		if _, err := producers.ReadSnapshot(s.baseOffset); err == nil {
			continue
		}
		if err := l.rebuildSnapshotLocked(producers, s.baseOffset); vfs.IsDiskError(err) {
			return err
		}
	}
	from, to := l.recoveryPoint.Load(), segments.active().baseOffset
	if from > to {
		return nil
	}
	return l.deferFlushIfDiskFull(l.flushLocked(from, to))
}

// rebuildSnapshotLocked writes the producer snapshot at offset, from an earlier one and the batches between the two. The
// write is atomic, because offset may lie below the recovery point, where no flush and no start would complete it.
func (l *Log) rebuildSnapshotLocked(producers *producer.StateManager, offset int64) error {
	past := producer.NewStateManager(l.partition, l.Dir(), l.fs(), l.manager.opts.ProducerState, l.manager.opts.Logger)
	past.SetSnapshots(slices.DeleteFunc(producers.Snapshots(), func(at int64) bool { return at >= offset }))
	reloadErr := l.reloadProducersLocked(past, offset)
	flushErr := l.flushPendingTxnsLocked()
	if err := cmp.Or(reloadErr, flushErr); err != nil {
		return err
	}
	return producers.RewriteSnapshot(past)
}

// deleteOldestLocked deletes the files of the first segments of a log whose start offset is already above them. It returns
// how many segments are gone. If the files of a segment cannot be renamed, because they are immutable, in use, or the disk
// has no room for new names, this segment and those after it stay until a later try.
func (l *Log) deleteOldestLocked(segments segmentList, producers *producer.StateManager, reason string) (int, error) {
	for i := range segments {
		err := retryOnShortage(func() error { return l.deleteSegmentLocked(segments[i], producers, reason) })
		if err == nil {
			continue
		}
		_, statErr := l.fs().Stat(segments[i].path(l.Dir(), logSuffix))
		if vfs.IsDiskError(err) || (statErr != nil && !isNotExist(statErr)) {
			return i, err
		}
		l.location.Load().dir.warnRateLimited("delete a segment of "+l.partition.String(), err)
		if isNotExist(statErr) {
			continue // the next start removes its indexes
		}
		segments[i].gone.Store(false)
		return i, nil
	}
	return len(segments), nil
}

// deleteSegmentLocked renames the files of a segment that no longer belongs to the log, and the producer snapshot at its
// base offset, to end in .deleted. They are removed after file.delete.delay.ms. Readers that have the files open can
// continue to read. After an error deleteSegmentLocked can be called again.
func (l *Log) deleteSegmentLocked(s *segment, producers *producer.StateManager, reason string) error {
	dir := l.Dir()
	delay := l.config.Load().FileDeleteDelay
	l.markSegmentGone(s)
	if err := l.closeSegmentLocked(s); err != nil {
		return err
	}
	for _, suffix := range segmentSuffixes {
		if suffix == txnIndexSuffix && s.txnIndex.Load() == nil {
			continue
		}
		err := l.deleteLater(s.path(dir, suffix), delay)
		if err != nil && (suffix == logSuffix || !vfs.IsSingleFileError(err)) {
			return err // a leftover index is tolerated: the next start removes it
		}
	}
	if path, ok := producers.ForgetSnapshot(s.baseOffset); ok {
		if err := l.deleteLater(path, delay); vfs.IsDiskError(err) {
			return err
		} else if err != nil {
			producers.AddSnapshot(s.baseOffset) // a truncation must remove it, or a start would apply it to other batches
		}
	}
	l.manager.opts.Logger.Info("deleted log segment", "partition", l.partition, "baseOffset", s.baseOffset, "size", s.size.Load(), "reason", reason)
	return nil
}

// deleteLater renames a file to end in .deleted and schedules its removal. A missing file is not an error.
func (l *Log) deleteLater(path string, delay time.Duration) error {
	return l.deleteLaterAs(path, deletedSuffix, delay)
}

func (l *Log) deleteLaterAs(path, suffix string, delay time.Duration) error {
	deleted := path + suffix
	if err := l.fs().Rename(path, deleted); err != nil {
		if isNotExist(err) {
			return nil
		}
		return err
	}
	l.location.Load().dir.scheduleDeletion(l, filepath.Base(deleted), delay)
	return nil
}

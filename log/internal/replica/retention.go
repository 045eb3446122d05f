package replica

import (
	"time"

	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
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
	return l.deleteWhileLocked("local retention", func(_ *segment.Segment, next int64, _ bool) (bool, error) { return next <= offset, nil })
}

// deleteSegments calls deleteLocked with the lock held, and makes its deletions durable.
func (l *Log) deleteSegments(deleteLocked func() (int, error)) (int, error) {
	l.files.Mu.Lock()
	start := l.LocalStartOffset()
	n, err := deleteLocked()
	l.files.Mu.Unlock()
	if l.LocalStartOffset() > start {
		l.WakeReaders()
	}
	if err == nil && n > 0 {
		err = l.disk.DeferFlushIfDiskFull(l.disk.FlushRetention())
	}
	if err == nil && l.files.StartEntry() > start { // a segment could not be renamed
		err = l.disk.DeferFlushIfDiskFull(l.files.DataDir.LogStarts.StoreIfStale())
	}
	return n, l.files.Fail("delete segments", err)
}

func (l *Log) deleteOldSegmentsLocked() (int, error) {
	if err := l.Err(); err != nil {
		return 0, err
	}
	cfg := l.Config()
	start := l.LocalStartOffset()
	if _, remote := l.remotePart(); cfg.RemoteStorage || remote.End > 0 {
		return l.deleteBelowLocked(start)
	}
	deleted, err := l.deleteWhileLocked("log start offset breach", func(s *segment.Segment, next int64, last bool) (bool, error) {
		return (!last || cfg.Mirror) && next <= start, nil // a mirror may have no retention that deletes the last one
	})
	if err != nil || !cfg.Delete {
		return deleted, err
	}
	if excess := l.Size() - cfg.RetentionSize; cfg.RetentionSize >= 0 && excess >= 0 {
		n, err := l.deleteWhileLocked("retention size breach", func(s *segment.Segment, _ int64, _ bool) (bool, error) {
			excess -= s.Size.Load()
			return excess >= 0, nil
		})
		deleted += n
		if err != nil {
			return deleted, err
		}
	}
	if cfg.RetentionAge >= 0 && cfg.RetentionAge != segment.Forever {
		oldest := l.files.ExpiryTime().UnixMilli() - cfg.RetentionAge.Milliseconds()
		n, err := l.deleteWhileLocked("retention time breach", func(s *segment.Segment, _ int64, _ bool) (bool, error) {
			t, err := l.files.RetentionTimestampLocked(s)
			return t < oldest, err
		})
		return deleted + n, err
	}
	return deleted, nil
}

// ExpiredOffset returns the end of the segments that a retention by this age and size would delete, or 0 if there are none. A
// negative limit is none.
func (l *Log) ExpiredOffset(age time.Duration, size int64) (int64, error) {
	return l.expiredOffset(age, size, l.files.RetentionTimestampLocked)
}

// LocallyExpiredOffset is [Log.ExpiredOffset] for limits that lose no record, such as local.retention.ms. If a segment has a
// timestamp in the future, its age counts from its last change (KAFKA-20609). So a producer's clock cannot fill the disk.
func (l *Log) LocallyExpiredOffset(age time.Duration, size int64) (int64, error) {
	return l.expiredOffset(age, size, func(s *segment.Segment) (int64, error) {
		t, err := l.files.RetentionTimestampLocked(s)
		if err != nil || t <= l.files.NowMs() {
			return t, err
		}
		return l.files.LastModified(s)
	})
}

// expiredOffset calls timeOf with the lock held.
func (l *Log) expiredOffset(age time.Duration, size int64, timeOf func(*segment.Segment) (int64, error)) (offset int64, err error) {
	l.files.Mu.Lock()
	defer l.files.Mu.Unlock()
	if err := l.Err(); err != nil {
		return 0, err
	}
	left := l.Size()
	_, err = l.countOldestLocked(func(s *segment.Segment, next int64, _ bool) (bool, error) {
		left -= s.Size.Load()
		if next > l.LocalStartOffset() && (size < 0 || left < size) {
			if age < 0 || age == segment.Forever {
				return false, nil
			}
			if t, err := timeOf(s); err != nil || t >= l.files.ExpiryTime().UnixMilli()-age.Milliseconds() {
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
func (l *Log) countOldestLocked(old func(s *segment.Segment, next int64, last bool) (bool, error)) (int, error) {
	segments := l.files.Segments()
	highWatermark := l.HighWatermark()
	n := 0
	for i, s := range segments {
		last := i == len(segments)-1
		next := l.LogEndOffset()
		if !last {
			next = segments[i+1].BaseOffset
		}
		if highWatermark < next || (last && s.Size.Load() == 0) {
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
func (l *Log) deleteWhileLocked(reason string, old func(s *segment.Segment, next int64, last bool) (bool, error)) (int, error) {
	n, err := l.countOldestLocked(old)
	if n == 0 {
		return 0, err
	}
	segments := l.files.Segments()
	producers, err := l.producers.StateLocked()
	if err != nil {
		return 0, err
	}
	if n == len(segments) {
		if _, err := l.rollLocked(0, 0, l.files.NowMs()); err != nil {
			return 0, err
		}
		segments = l.files.Segments()
	}
	if err := l.syncSnapshotsLocked(producers, segments[1:n+1]); err != nil {
		return 0, err
	}
	isCheckpointed := l.files.StartEntry() > 0
	// Raise the log start offset first, so that a reader either finds its segment or sees that its offset is out of range.
	if err := l.raiseLogStartLocked(segments[n].BaseOffset, "segment deletion"); err != nil {
		return 0, err
	}
	l.disk.IsRetentionUnflushed.Store(true)
	n, err = l.deleteOldestLocked(segments[:n], producers, reason)
	if err == nil && isCheckpointed {
		// Without these segments the log start offset needs no checkpoint entry, and any goroutine may write a checkpoint
		// without it. A power cut must then not bring the segments back, with records that a client has deleted.
		err = l.files.SyncLogDir()
	}
	if n > 0 {
		l.files.SetSegmentsLocked(segments[n:])
	}
	return n, err
}

// syncSnapshotsLocked makes the producer snapshots at the base offsets of segments durable, before the segments below them
// are deleted. Afterwards only these snapshots know the producers of the deleted batches. A snapshot that a crash or a full
// disk has taken is rebuilt. If that is impossible the deletion goes ahead, because it is what makes room.
func (l *Log) syncSnapshotsLocked(producers *producer.StateManager, segments segment.List) error {
	if producers.IsEmpty() {
		return nil
	}
	for _, s := range segments {
		if _, err := producers.ReadSnapshot(s.BaseOffset); err == nil {
			continue
		}
		if err := l.producers.RebuildSnapshotLocked(producers, s.BaseOffset); vfs.IsDiskError(err) {
			return err
		}
	}
	from, to := l.disk.RecoveryPoint(), segments.Active().BaseOffset
	if from > to {
		return nil
	}
	return l.disk.DeferFlushIfDiskFull(l.disk.FlushLocked(from, to))
}

// deleteOldestLocked deletes the files of the first segments of a log whose start offset is already above them. It returns
// how many segments are gone. If the files of a segment cannot be renamed, because they are immutable, in use, or the disk
// has no room for new names, this segment and those after it stay until a later try.
func (l *Log) deleteOldestLocked(segments segment.List, producers *producer.StateManager, reason string) (int, error) {
	for i := range segments {
		err := datadir.RetryOnShortage(func() error { return l.disk.DeleteSegmentLocked(segments[i], producers, reason) })
		if err == nil {
			continue
		}
		_, statErr := l.files.FS.Stat(segments[i].Path(l.Dir(), segment.LogSuffix))
		if vfs.IsDiskError(err) || (statErr != nil && !vfs.IsNotExist(statErr)) {
			return i, err
		}
		l.files.DataDir.WarnRateLimited("delete a segment of "+l.files.Partition.String(), err)
		if vfs.IsNotExist(statErr) {
			continue // the next start removes its indexes
		}
		segments[i].Gone.Store(false)
		return i, nil
	}
	return len(segments), nil
}

// RetentionFigures returns what retention compares with its limits before it deletes the local segment that holds offset: the
// time of that segment, and the size of the later ones.
func (l *Log) RetentionFigures(offset int64) (timeMs, laterBytes int64, err error) {
	segments := l.files.Segments().From(offset)
	timeMs, err = l.files.MaxTimestampOf(segments[0])
	if err == nil && timeMs < 0 {
		timeMs, err = l.files.LastModified(segments[0])
	}
	return timeMs, segments[1:].Size(), err
}

// DeleteRecordsTo is [Log.RaiseLocalStartOffset] for a client's request. An offset of -1 means the high watermark. It returns
// the log start offset.
func (l *Log) DeleteRecordsTo(offset int64) (int64, error) {
	if offset == -1 {
		offset = l.HighWatermark()
	}
	_, err := l.RaiseLocalStartOffset(offset)
	return l.LocalStartOffset(), err
}

// RaiseLocalStartOffset raises the local start offset as [RaiseLocalStartOffsets] does, and reports whether it has changed.
func (l *Log) RaiseLocalStartOffset(offset int64) (bool, error) {
	before, change := l.LocalStartOffset(), []StartChange{{Log: l, Offset: offset}}
	RaiseLocalStartOffsets(change)
	return l.LocalStartOffset() > before, change[0].Err
}

// StartChange is a new log start offset for [RaiseLocalStartOffsets], which sets Err.
type StartChange struct {
	Log    *Log
	Offset int64 // at most the high watermark
	Err    error // [ErrStaleLeaderEpoch] while another log is replacing this one
}

// RaiseLocalStartOffsets raises the start offsets of logs, and returns when they are on the disk. The logs of a data directory
// share one write of its checkpoint. The segments that lie wholly below the offsets are removed in the background.
//
// If the disk is too full for the checkpoint, the change has an error but takes effect, so that retention can make room.
func RaiseLocalStartOffsets(changes []StartChange) {
	for i := range changes {
		changes[i].Err = changes[i].Log.raiseLogStart(changes[i].Offset)
	}
	for i := range changes {
		if c := &changes[i]; c.Err == nil {
			c.Err = c.Log.files.DataDir.LogStarts.StoreIfStaleOrFail()
		}
	}
}

func (l *Log) raiseLogStart(offset int64) error {
	l.files.Mu.Lock()
	defer l.files.Mu.Unlock()
	if l.disk.Successor != nil { // the replacing log may already have copied the log start offset
		return ErrStaleLeaderEpoch
	}
	if highWatermark := l.HighWatermark(); offset < 0 || offset > highWatermark {
		return &OffsetOutOfRangeError{Partition: l.files.Partition, Asked: offset, LogStart: l.LocalStartOffset(), End: highWatermark}
	}
	return l.raiseLogStartLocked(offset, "records deleted")
}

func (l *Log) raiseLogStartLocked(offset int64, reason string) error {
	if err := l.Err(); err != nil {
		return err
	}
	if offset <= l.LocalStartOffset() {
		return nil
	}
	epochs, err := l.files.EpochCacheLocked()
	if err != nil {
		return err
	}
	l.files.SetLocalStartOffset(offset)
	epochs.TruncateFromStart(offset)
	if l.producers.Live != nil {
		l.producers.Live.OnLogStart(offset)
		l.producers.UpdateFirstUnstableLocked()
	}
	l.files.DataDir.LogStarts.MarkStale()
	l.files.DataDir.RecoveryPoints.MarkStale() // it has a second copy of the log start offset
	l.files.Logger.Info("incremented log start offset", "partition", l.files.Partition, "offset", offset, "reason", reason)
	return nil
}

package log

import (
	"errors"
	"fmt"
	"os"
)

// TruncateTo removes everything at and after offset, and reports whether it removed anything. Batches are removed whole:
// if offset lies inside a batch, the records before it in that batch are removed too. The log end offset still becomes
// offset, as in Apache Kafka.
//
// Only a follower's log is truncated. leaderEpoch is the epoch of the leader whose log was compared with this one. It must
// be the epoch of the log's current role, otherwise the error is [ErrStaleLeaderEpoch]. [Log.DivergingOffset] returns the
// offset to truncate to.
func (l *Log) TruncateTo(offset int64, leaderEpoch int32) (bool, error) {
	if offset < 0 {
		return false, fmt.Errorf("truncate %v: offset %d is negative", l.partition, offset)
	}
	if offset < l.logEndOffset.Load() {
		defer l.truncateCleaned(offset)()
	}
	var cut []durableWaiter
	defer func() { answerCut(cut) }()
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.Err(); err != nil {
		return false, err
	}
	if err := l.checkRoleLocked(false, leaderEpoch); err != nil {
		return false, err
	}
	epochs, err := l.epochCacheLocked()
	if err != nil {
		return false, err
	}
	if end := l.logEndOffset.Load(); offset >= end {
		// A leader that lost its role before it wrote anything has left an entry for its epoch at the end of the log.
		// The epoch of another leader may begin there, so the entry is removed.
		epochs.TruncateFromEnd(end)
		return false, nil
	}
	err = l.truncateLocked(offset)
	end := l.logEndOffset.Load()
	if l.rest != nil { // the truncation will be finished later and may not have lowered the end yet
		end = min(end, offset)
	}
	cut = l.takeCutLocked(end)
	if err != nil {
		return false, l.fail("truncate", err)
	}
	return true, nil
}

// takeCutLocked removes and returns the waiters for records at or above end, which have been or will be truncated.
func (l *Log) takeCutLocked(end int64) []durableWaiter {
	return l.takeWaitersLocked(func(w durableWaiter) bool { return w.offset > end })
}

func answerCut(waiters []durableWaiter) {
	for _, w := range waiters {
		w.done(ErrTruncated)
	}
}

// truncateCleaned pauses compaction until the function that it returns is called. That function also lowers the
// cleaner's checkpoint to the segment that was cut.
func (l *Log) truncateCleaned(offset int64) (done func()) {
	m := l.manager
	if m.cleaner == nil || l.IsFuture() {
		return func() {}
	}
	resume := m.pauseCleaning(l.partition)
	return func() {
		base := min(offset, l.segments.Load().active().baseOffset)
		if err := m.cleaner.TruncateCheckpoint(l.DataDir(), l.partition, base); err != nil {
			m.opts.Logger.Warn("Cleaner checkpoint was not lowered", "partition", l.partition, "err", err)
		}
		resume()
	}
}

func (l *Log) truncateLocked(offset int64) error {
	segments := *l.segments.Load()
	if segments[0].baseOffset > offset {
		return l.truncateFullyLocked(offset)
	}
	producers, err := l.producersLocked()
	if err != nil {
		return err
	}
	keep := segments.floor(offset) + 1
	cut := &truncation{log: l, offset: offset, producers: producers, removed: segments[keep:], kept: segments[keep-1]}
	l.truncating.Store(true)
	defer l.truncating.Store(false)
	// The segment that is cut must be synced again, as a whole.
	if err := l.distrust(cut.kept.baseOffset); err != nil {
		return err
	}
	l.cutAt = offset
	if cut.size, err = l.positionOf(cut.kept, offset, cut.kept.size.Load(), -1); err != nil {
		return err
	}
	// Update the state that readers see before changing any file. A reader that is already inside the removed part detects
	// the truncation because l.truncations changes.
	kept := segments[:keep:keep]
	l.truncations.Add(1)
	l.endVersion.Add(1)
	l.segments.Store(&kept)
	cut.kept.size.Store(cut.size)
	l.logEndOffset.Store(offset)
	l.endVersion.Add(1)
	// Increment again, because a concurrent sync may have read the new counter together with the old end offset.
	l.truncations.Add(1)
	return l.finishLocked("truncate", cut.finish)
}

// truncation holds the state for the steps that remain after the log end offset has been lowered in memory.
type truncation struct {
	log       *Log
	offset    int64
	producers *ProducerStateManager
	removed   segmentList // segments whose files have yet to be deleted
	kept      *segment    // the last segment that remains
	size      int64       // the new size of that segment
	unsynced  bool        // files were removed, and the directory is not synced yet
}

// finish brings the files and all state in line with the log's end. It can be called again if it failed.
func (t *truncation) finish() error {
	l := t.log
	if err := l.lowerStartLocked(t.offset); err != nil {
		return err
	}
	// Delete the newest segment first. A crash then leaves a log that is too long, but has no hole.
	for n := len(t.removed); n > 0; n-- {
		if err := l.deleteSegmentLocked(t.removed[n-1], t.producers, "log truncation"); err != nil {
			return err
		}
		t.removed, t.unsynced = t.removed[:n-1], true
	}
	// Durably remove the snapshots above the truncation offset. If a power cut brought one back, it would appear to
	// describe the new batches at the same offsets.
	if newest, ok := t.producers.LatestSnapshot(); ok && newest > t.offset {
		t.unsynced = true
		if err := t.producers.RemoveSnapshotsAfter(t.offset); err != nil {
			return err
		}
	}
	if t.unsynced {
		if err := l.fs().SyncDir(l.Dir()); err != nil {
			return err
		}
		t.unsynced = false
	}
	if err := l.cutSegmentLocked(t.kept, t.offset, t.size); err != nil {
		return err
	}
	end, err := l.endOfSegment(t.kept)
	l.missing = t.offset - end
	if errors.As(err, new(*CorruptBatchError)) {
		l.missing, err = -1, nil
	}
	if err != nil {
		return err
	}
	l.epochs.Load().TruncateFromEnd(t.offset)
	if err := l.reloadProducersLocked(t.producers, t.offset); err != nil {
		return err
	}
	if err := l.takeSnapshotLocked(t.producers, false); err != nil {
		return err
	}
	l.setHighWatermarkLocked(l.highWatermark.Load())
	l.manager.opts.Logger.Info("Truncated log", "partition", l.partition, "offset", t.offset)
	return nil
}

// distrust invalidates everything on disk that marks the log above offset as synced or complete: the progress note, the
// journal records and the recovery point. It must be called before that part is truncated and overwritten. Otherwise
// recovery after a crash would trust the new batches without checking them.
func (l *Log) distrust(offset int64) error {
	dir := l.location.Load().dir
	if err := dir.progress.forget(l); err != nil {
		return err
	}
	if err := l.leaveJournalLocked(); err != nil {
		return err
	}
	l.nameChanges.Add(1)
	gapsBelow, recoveryPoint := l.gapsBelow.Load(), l.recoveryPoint.Load()
	l.gapsBelow.Store(min(gapsBelow, offset))
	l.recoveryPoint.Store(min(recoveryPoint, offset))
	if offset < recoveryPoint && !l.IsFuture() {
		if err := l.manager.checkpointRecoveryPoints(dir); err != nil {
			// Nothing has been truncated yet. Restore the old values, so that a retry writes the checkpoint again.
			l.gapsBelow.Store(gapsBelow)
			l.recoveryPoint.Store(recoveryPoint)
			dir.recoveryPointsChanged.Store(true)
			return err
		}
	}
	l.durableOffset.Store(min(l.durableOffset.Load(), offset))
	l.syncedOffset.Store(min(l.syncedOffset.Load(), offset))
	return nil
}

// lowerStartLocked lowers the log start offset and writes its checkpoint, before a truncation below that offset changes
// any file. With the old checkpoint, the next start would treat newly appended batches as deleted.
func (l *Log) lowerStartLocked(offset int64) error {
	start, dir := l.logStartOffset.Load(), l.location.Load().dir
	if offset >= start {
		return nil
	}
	l.logStartOffset.Store(max(offset, (*l.segments.Load())[0].baseOffset))
	if l.IsFuture() {
		return nil
	}
	dir.checkpointMu.Lock() // waits for a checkpoint write in progress, which may have the old offset
	written, err := dir.logStarts.Read()
	dir.checkpointMu.Unlock()
	if err == nil && written[l.partition] <= offset {
		return nil // the usual case, in which the truncation needs no free disk space
	}
	err = l.manager.writeCheckpoint(dir, dir.logStarts, logStartOf)
	if err != nil {
		l.logStartOffset.Store(start) // so that the next try writes it
		dir.logStartsChanged.Store(true)
	}
	return err
}

// leaveJournalLocked invalidates the log's records in the journal. It first syncs the segments, because some batches may
// be durable only in the journal.
func (l *Log) leaveJournalLocked() error {
	l.durableIn = nil
	journal := l.location.Load().dir.journal
	// Compare with the log end offset, because the durable offset omits what an earlier process wrote to the journal.
	if synced := l.syncedOffset.Load(); synced < l.logEndOffset.Load() && journal.has(l) {
		segments := *l.segments.Load()
		for _, s := range segments[max(0, segments.floor(synced)):] {
			if err := l.syncSegment(s, false); err != nil {
				return err
			}
		}
	}
	return journal.forget(l)
}

// cutSegmentLocked truncates a segment's files and prepares the segment for appends. pos is the file position of the batch
// that contains offset.
func (l *Log) cutSegmentLocked(s *segment, offset, pos int64) error {
	o, x, err := l.openForAppendLocked(s)
	if err != nil {
		return err
	}
	if err := truncateIndexes(x, s, offset); err != nil {
		return err
	}
	if t := s.txnIndex.Load(); t != nil {
		if err := t.TruncateTo(offset); err != nil {
			return err
		}
	}
	if err := o.file.f.Truncate(pos); err != nil {
		return err
	}
	// Sync, so that a power cut cannot bring the truncated bytes back after newly appended batches.
	if err := syncFile(o.file.f); err != nil {
		// This sync bypasses syncMu, because mu is held. The kernel reports a write error to only one sync, so a
		// concurrent sync may wrongly succeed. Make sure that its result is not used.
		s.syncFailed.Store(true)
		l.truncations.Add(1)
		return err
	}
	s.bytesSinceIndex = 0
	if pos == 0 {
		s.firstTimestamp, s.created = timestampUnknown, l.manager.nowMs()
	}
	if err := l.rescanMaxTimestampLocked(s, x, o, pos); err != nil {
		return err
	}
	// The positions cached with the open segment are wrong now. Closing it drops them.
	return l.closeSegmentLocked(s)
}

// truncateIndexes removes the entries for offset and above.
func truncateIndexes(x *activeIndexes, s *segment, offset int64) error {
	relative := offset - s.baseOffset
	for _, index := range []struct {
		x       *sparseIndex
		byValue bool
	}{{x.offsets, false}, {x.times, true}} {
		_, slot, err := index.x.lookup(relative-1, index.byValue)
		if err == nil {
			err = index.x.truncate(slot + 1)
		}
		if err != nil {
			return err
		}
	}
	x.lastTime = indexEntry{key: noTimestamp}
	if e, ok := x.times.last(); ok {
		x.lastTime = e
	}
	return nil
}

// rescanMaxTimestampLocked recomputes the largest timestamp after a truncation. It is either the timestamp of the newest
// time index entry or that of a later batch.
func (l *Log) rescanMaxTimestampLocked(s *segment, x *activeIndexes, o *openSegment, size int64) error {
	largest, at := x.lastTime.key, s.baseOffset+int64(x.lastTime.value)
	e, _, err := x.offsets.lookup(int64(x.lastTime.value), false)
	if err != nil {
		return err
	}
	scan := l.manager.scanner()
	defer l.manager.scanners.Put(scan)
	scan.reset(o.file.f, o.path, int64(e.value), size)
	for {
		ok, err := scan.scan()
		if err != nil {
			return err
		}
		if !ok {
			break
		}
		if scan.header.maxTime > largest {
			largest, at = scan.header.maxTime, scan.header.lastOffset
		}
	}
	s.maxTimestamp.Store(largest)
	s.maxTimestampOffset = at
	return nil
}

// TruncateFullyAndStartAt removes everything and starts an empty log at offset. It is for a follower whose log ends
// below the start of the leader's log. leaderEpoch is as for [Log.TruncateTo].
func (l *Log) TruncateFullyAndStartAt(offset int64, leaderEpoch int32) error {
	defer l.truncateCleaned(offset)()
	var cut []durableWaiter
	defer func() { answerCut(cut) }()
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.Err(); err != nil {
		return err
	}
	if err := l.checkRoleLocked(false, leaderEpoch); err != nil {
		return err
	}
	err := l.truncateFullyLocked(offset)
	if err == nil || l.rest != nil { // it is truncated, or will be
		// This includes waiters for offsets below the new start offset, because their records are gone too.
		cut = l.takeWaitersLocked(func(durableWaiter) bool { return true })
	}
	if err != nil {
		return l.fail("truncate", err)
	}
	return nil
}

func (l *Log) truncateFullyLocked(offset int64) error {
	producers, err := l.producersLocked()
	if err != nil {
		return err
	}
	epochs, err := l.epochCacheLocked()
	if err != nil {
		return err
	}
	l.truncating.Store(true)
	defer l.truncating.Store(false)
	if err := l.distrust(offset); err != nil {
		return err
	}
	segments := *l.segments.Load()
	// Increment now, even if the remaining steps run later, so that a flush in progress does not record its offsets as
	// synced.
	l.truncations.Add(1)
	return l.finishLocked("truncate", func() error {
		if err := l.lowerStartLocked(offset); err != nil {
			return err
		}
		if err := l.deleteSegmentsLocked(segments, producers, "log truncation"); err != nil {
			return err
		}
		s, err := l.newSegmentLocked(l.config.Load(), offset, l.manager.nowMs())
		if err != nil {
			return err
		}
		if err := producers.TruncateFullyAndStartAt(offset); err != nil {
			return err
		}
		// Sync, so that a power cut cannot bring the old segments back after new batches have been appended.
		if err := l.fs().SyncDir(l.Dir()); err != nil {
			return err
		}
		l.endVersion.Add(1)
		l.segments.Store(&segmentList{s})
		l.logEndOffset.Store(offset)
		l.endVersion.Add(1)
		l.truncations.Add(1) // after the end has changed, because a sync reads this number first
		l.logStartOffset.Store(offset)
		l.missing = 0
		l.gapsBelow.Store(0)
		epochs.Clear()
		l.highWatermark.Store(offset)
		l.updateFirstUnstableLocked()
		return nil
	})
}

// DeleteRecordsTo raises the log start offset to offset, or to the high watermark if
// offset is -1, and removes the segments wholly below it in the background. It returns
// the log start offset. While another log is replacing this one, the error is [ErrStaleLeaderEpoch].
func (l *Log) DeleteRecordsTo(offset int64) (int64, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.successor != nil { // the replacing log may already have copied the log start offset
		return l.logStartOffset.Load(), ErrStaleLeaderEpoch
	}
	highWatermark := l.highWatermark.Load()
	if offset == -1 {
		offset = highWatermark
	}
	if offset < 0 || offset > highWatermark {
		return l.logStartOffset.Load(), &OffsetOutOfRangeError{
			Partition: l.partition, Asked: offset, LogStart: l.logStartOffset.Load(), End: highWatermark,
		}
	}
	if _, err := l.raiseLogStartLocked(offset, "records deleted"); err != nil {
		return l.logStartOffset.Load(), err
	}
	return l.logStartOffset.Load(), nil
}

// RaiseLogStartOffset raises a follower's log start offset to that of the leader. It reports whether anything changed.
func (l *Log) RaiseLogStartOffset(offset int64) (bool, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if highWatermark := l.highWatermark.Load(); offset > highWatermark {
		return false, &OffsetOutOfRangeError{Partition: l.partition, Asked: offset, LogStart: l.logStartOffset.Load(), End: highWatermark}
	}
	return l.raiseLogStartLocked(offset, "leader offset incremented")
}

func (l *Log) raiseLogStartLocked(offset int64, reason string) (bool, error) {
	if err := l.Err(); err != nil {
		return false, err
	}
	if offset <= l.logStartOffset.Load() {
		return false, nil
	}
	epochs, err := l.epochCacheLocked()
	if err != nil {
		return false, err
	}
	l.logStartOffset.Store(offset)
	epochs.TruncateFromStart(offset)
	if l.producers != nil {
		l.producers.OnLogStart(offset)
		l.updateFirstUnstableLocked()
	}
	l.location.Load().dir.logStartsChanged.Store(true)
	l.manager.opts.Logger.Info("Incremented log start offset", "partition", l.partition, "offset", offset, "reason", reason)
	return true, nil
}

// removeIfExists removes a file that need not be there.
func removeIfExists(fsys FS, name string) error {
	if err := fsys.Remove(name); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

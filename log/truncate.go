package log

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"

	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/producer"
)

// TruncateTo removes everything at and after offset, and reports whether it removed anything. Batches are removed whole:
// if offset lies inside a batch, the records before it in that batch are removed too. The log end offset still becomes
// offset, as in Apache Kafka.
//
// Only a follower's log is truncated. leaderEpoch is the epoch of the leader whose log was compared with this one. It must
// be the epoch of the log's current role, otherwise the error is [ErrStaleLeaderEpoch]. [Log.DivergingOffset] returns the
// offset to truncate to.
//
// If the records just before offset are damaged, they are removed too, and the log ends before them.
func (l *Log) TruncateTo(offset int64, leaderEpoch int32) (bool, error) {
	return l.truncate(offset, leaderEpoch, false)
}

// TruncateDiverged is [Log.TruncateTo] for a follower that removes what its leader lacks. Damage just before offset stays as a hole, for a
// repair to fill. Those records may be committed. If the log ended before them, it would pass for complete, and as the next leader it would
// make the other replicas truncate their copies.
func (l *Log) TruncateDiverged(offset int64, leaderEpoch int32) error {
	_, err := l.truncate(offset, leaderEpoch, true)
	return err
}

func (l *Log) truncate(offset int64, leaderEpoch int32, keepsHole bool) (bool, error) {
	if offset < 0 {
		return false, fmt.Errorf("truncate %v: offset %d is negative", l.partition, offset)
	}
	if offset < l.logEndOffset.Load() {
		defer l.pauseCleanerForTruncation(offset)()
	}
	// A truncation voids the log's records in the journal, and lowers the stored recovery point to the beginning of a segment. Without a
	// new sync note, a start would take damage to the remaining batches for a torn tail.
	journal := l.location.Load().dir.journal
	if journal.hasLiveRecords(l) || (offset < l.logEndOffset.Load() && l.Config().Durable == DurableOn) {
		defer journal.renewSyncNotes([]*Log{l})
	}
	var waiters []durableWaiter
	defer func() { failTruncatedWaiters(waiters) }()
	l.mu.Lock()
	defer l.mu.Unlock()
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
	err = l.truncateLocked(offset, keepsHole)
	end := l.logEndOffset.Load()
	if l.rest != nil { // the truncation will be finished later and may not have lowered the end yet
		end = min(end, offset)
	}
	waiters = l.takeTruncatedWaitersLocked(end)
	if err != nil {
		return false, l.fail("truncate", err)
	}
	return true, nil
}

// takeTruncatedWaitersLocked removes and returns the waiters for records at or above end, which have been or will be truncated.
func (l *Log) takeTruncatedWaitersLocked(end int64) []durableWaiter {
	return l.takeWaitersLocked(func(w durableWaiter) bool { return w.offset > end })
}

func failTruncatedWaiters(waiters []durableWaiter) {
	for _, w := range waiters {
		w.done(ErrTruncated)
	}
}

// pauseCleanerForTruncation pauses compaction until the function that it returns is called. That function also lowers the
// cleaner's checkpoint to the segment that was truncated.
func (l *Log) pauseCleanerForTruncation(offset int64) (done func()) {
	m := l.manager
	if m.cleaner == nil || l.IsFuture() {
		return func() {}
	}
	resume := m.pauseCleaning(l.partition)
	return func() {
		base := min(offset, l.segments.Load().active().baseOffset)
		if err := m.cleaner.TruncateCheckpoint(l.DataDir(), l.partition, base); err != nil {
			m.opts.Logger.Warn("cleaner checkpoint was not lowered", "partition", l.partition, "err", err)
		}
		resume()
	}
}

func (l *Log) truncateLocked(offset int64, keepsHole bool) error {
	segments := *l.segments.Load()
	if segments[0].baseOffset > offset {
		return l.truncateFullyLocked(offset)
	}
	producers, err := l.producersLocked()
	if err != nil {
		return err
	}
	keep := segments.floor(offset) + 1
	intactEnd, size, err := l.findCut(segments[keep-1], offset)
	if err != nil {
		return err
	}
	if !keepsHole {
		offset = intactEnd
	}
	if intactEnd < offset {
		path := segments[keep-1].path(l.Dir(), logSuffix)
		if err := l.noteDamage(Damage{From: intactEnd, To: offset, File: path, Cause: "a truncation has found no intact batch there"}); err != nil {
			return err
		}
	}
	t := &truncation{log: l, offset: offset, intactEnd: intactEnd, size: size, producers: producers, removed: segments[keep:], kept: segments[keep-1],
		committed: offset < l.HighWatermark()}
	l.truncating.Store(true)
	defer l.truncating.Store(false)
	// The segment that is truncated must be synced again, as a whole.
	if err := l.invalidateSyncRecordsAbove(t.kept.baseOffset); err != nil {
		return err
	}
	// Update the state that readers see before changing any file. A reader that is already inside the removed part detects
	// the truncation because l.truncations changes.
	kept := segments[:keep:keep]
	l.truncations.Add(1)
	l.endVersion.Add(1)
	l.segments.Store(&kept)
	t.kept.size.Store(t.size)
	l.logEndOffset.Store(offset)
	l.endVersion.Add(1)
	// Increment again, because a concurrent sync may have read the new counter together with the old end offset.
	l.truncations.Add(1)
	return l.finishOrGoOfflineLocked("truncate", t.finish)
}

// findCut returns the offset and the size to truncate a segment to. The offset is normally the given one. If that lies in damage or
// just after it, findCut returns the end of the last intact batch.
func (l *Log) findCut(s *segment, offset int64) (end, size int64, err error) {
	if offset == s.baseOffset || s.size.Load() == 0 {
		return offset, 0, nil
	}
	v, err := l.openVerifier(s)
	if err != nil {
		return 0, 0, err
	}
	defer v.close()
	v.onlyFinds = true
	if err := v.seek(offset - 1); err != nil {
		return 0, 0, err
	}
	// The walk begins one offset early, because damage that ends at offset would become the log's end.
	for from := offset - 1; ; from = offset {
		found, err := v.advance(from)
		if damage, ok := errors.AsType[*DamageError](err); ok {
			size = v.size
			if n := len(v.lost); n > 0 && v.lost[n-1].to == v.pos {
				size = v.lost[n-1].from
			}
			return min(offset, damage.From), size, nil
		}
		switch {
		case !found:
			return offset, v.size, err
		case v.header.lastOffset >= offset:
			return offset, v.header.pos, nil
		}
	}
}

// truncation holds the state for the steps that remain after the log end offset has been lowered in memory.
//
// A truncation gives offsets a new meaning, so every file that names a removed offset must be void before the next append:
//
//  1. What calls the removed part complete is voided: the progress note, the journal records and the recovery point. From
//     here on, a start checks the segment that is truncated.
//  2. Readers see the new end.
//  3. The log start offset is lowered, if it lies above the new end.
//  4. Later segments and producer snapshots are removed, and the segment is truncated.
//  5. The log is flushed.
//
// A crash in steps 1 to 4 leaves a log without holes that is at least as long as it should be. The follower truncates it again.
type truncation struct {
	log       *Log
	offset    int64
	intactEnd int64 // below offset if the log is to end with a hole
	producers *producer.StateManager
	removed   segmentList // segments whose files have yet to be deleted
	kept      *segment    // the last segment that remains
	size      int64       // the new size of that segment
	committed bool        // records below the high watermark are removed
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
		t.removed = t.removed[:n-1]
	}
	if err := t.producers.RemoveSnapshotsAfter(t.offset); err != nil {
		return err
	}
	// A new segment begins behind a hole, as at a start. Its name shows the next start how far the log went.
	segments := *l.segments.Load()
	if t.intactEnd < t.offset && segments.active() == t.kept {
		s, err := l.newSegmentLocked(l.Config(), t.offset, l.manager.nowMs())
		if err != nil {
			return err
		}
		l.setSegmentsLocked(append(slices.Clip(segments), s))
	}
	// The later segments must be gone for good before this one is truncated, or a power cut could leave a hole before them.
	if err := l.syncLogDir(); err != nil {
		return err
	}
	if err := l.truncateSegmentLocked(t); err != nil {
		return err
	}
	end, err := l.endOfSegment(l.segments.Load().active())
	l.missing = t.offset - end
	if isCorruptBatch(err) {
		l.missing, err = -1, nil
	}
	if err != nil {
		return err
	}
	if err := l.clearDamage(t.offset, math.MaxInt64); err != nil {
		return err
	}
	l.epochs.Load().TruncateFromEnd(t.offset)
	if err := l.reloadProducersLocked(t.producers, t.offset); err != nil {
		return err
	}
	if err := l.takeProducerSnapshotLocked(t.producers); err != nil {
		return err
	}
	l.setHighWatermarkLocked(l.highWatermark.Load())
	if err := l.commitTruncationLocked(t.committed); err != nil {
		return err
	}
	l.manager.opts.Logger.Info("truncated log", "partition", l.partition, "offset", t.offset)
	return nil
}

// commitTruncationLocked is the last step of a truncation. Until it is done, a power cut could bring removed bytes back. They
// must not mix with new batches: a batch with an old first sector and a new second one can look valid, because the checksum
// does not cover the base offset. committed says that the truncation has lowered the high watermark.
func (l *Log) commitTruncationLocked(committed bool) error {
	err := l.deferFlushIfDiskFull(l.flushLocked(l.recoveryPoint.Load(), l.logEndOffset.Load()))
	if err == nil && committed {
		err = l.deferFlushIfDiskFull(l.location.Load().dir.highWatermarks.write())
	}
	return err
}

// invalidateSyncRecordsAbove invalidates everything on disk that marks the log above offset as synced or complete: the progress note, the
// journal records and the recovery point. It must be called before that part is truncated and overwritten. Otherwise
// recovery after a crash would trust the new batches without checking them.
func (l *Log) invalidateSyncRecordsAbove(offset int64) error {
	dir := l.location.Load().dir
	if err := dir.progress.invalidateNote(l); err != nil {
		return err
	}
	// If a failing disk dropped the invalidation, the next start would take the truncated records for lost.
	if err := dir.progress.sync(); err != nil {
		return err
	}
	if err := l.syncAndVoidJournalLocked(); err != nil {
		return err
	}
	gapsBelow, recoveryPoint := l.gapsBelow.Load(), l.recoveryPoint.Load()
	l.allowGapsBelow(gapsBelow) // a kill can leave the later segments behind
	l.gapsBelow.Store(min(gapsBelow, offset))
	l.recoveryPoint.Store(min(recoveryPoint, offset))
	if offset < max(recoveryPoint, gapsBelow) {
		if err := dir.recoveryPoints.write(); err != nil {
			// Nothing has been truncated yet. Restore the old values, so that a retry writes the checkpoint again.
			l.gapsBelow.Store(gapsBelow)
			l.recoveryPoint.Store(recoveryPoint)
			return err
		}
	}
	l.durableOffset.Store(min(l.durableOffset.Load(), offset))
	l.syncedOffset.Store(min(l.syncedOffset.Load(), offset))
	return nil
}

// clearRecoveryPointLocked is called before all segments are deleted. If a crash interrupts that, the next start would otherwise find
// a log that ends below its recovery point, and take that for damage.
func (l *Log) clearRecoveryPointLocked() error {
	recoveryPoint := l.recoveryPoint.Swap(0)
	if recoveryPoint == 0 {
		return nil
	}
	err := l.location.Load().dir.recoveryPoints.write()
	if err != nil {
		l.recoveryPoint.Store(recoveryPoint)
	}
	return err
}

// lowerStartLocked lowers the log start offset and writes its checkpoint, before a truncation below that offset changes
// any file. With the old checkpoint, the next start would treat newly appended batches as deleted.
func (l *Log) lowerStartLocked(offset int64) error {
	start, dir := l.logStartOffset.Load(), l.location.Load().dir
	if offset >= start {
		return nil
	}
	l.logStartOffset.Store(max(offset, (*l.segments.Load())[0].baseOffset))
	err := dir.recoveryPoints.write() // it has a copy, see second_copies.go
	if err == nil {
		err = dir.logStarts.write()
	}
	if err != nil {
		l.logStartOffset.Store(start) // so that the next try writes it
	}
	return err
}

// syncAndVoidJournalLocked invalidates the log's records in the journal. It first syncs the segments, because some batches may
// be durable only in the journal.
func (l *Log) syncAndVoidJournalLocked() error {
	l.journaled = journalCursor{}
	journal := l.location.Load().dir.journal
	if synced := l.syncedOffset.Load(); synced < l.logEndOffset.Load() && journal.hasLiveRecords(l) {
		segments := *l.segments.Load()
		for _, s := range segments[max(0, segments.floor(synced)):] {
			if err := l.syncSegment(s); err != nil {
				return err
			}
		}
		if err := l.syncLogDir(); err != nil { // the name of the first segment may be durable only through the journal too
			return err
		}
	}
	return journal.voidLogRecords(l)
}

// truncateSegmentLocked truncates the files of the last segment that remains, and prepares it for appends. The transaction index keeps
// its entries for a hole.
func (l *Log) truncateSegmentLocked(t *truncation) error {
	s, pos := t.kept, t.size
	o, x, err := l.openForAppendLocked(s)
	if err != nil {
		return err
	}
	if err := truncateIndexes(x, s, t.intactEnd); err != nil {
		return err
	}
	if aborts := s.txnIndex.Load(); aborts != nil {
		if err := aborts.TruncateTo(t.offset); err != nil {
			return err
		}
	}
	if err := o.file.f.Truncate(pos); err != nil {
		return err
	}
	s.bytesSinceIndex, s.hasUnreadableEnd = 0, false
	if pos == 0 {
		s.firstTimestamp, s.created = timestampUnknown, l.manager.nowMs()
	}
	if err := l.rescanMaxTimestampLocked(s, x, o); err != nil {
		return err
	}
	// The positions cached with the open segment are wrong now. Closing it drops them.
	return l.closeSegmentLocked(s)
}

// truncateIndexes removes the entries for offset and above.
func truncateIndexes(x *activeIndexes, s *segment, offset int64) error {
	relative := offset - s.baseOffset
	if err := x.offsets.TruncateAbove(relative-1, false); err != nil {
		return err
	}
	if err := x.times.TruncateAbove(relative-1, true); err != nil {
		return err
	}
	x.lastTime = index.Entry{Key: noTimestamp}
	if e, ok := x.times.Last(); ok {
		x.lastTime = e
	}
	return nil
}

// rescanMaxTimestampLocked recomputes the largest timestamp after a truncation. It is either the timestamp of the newest
// time index entry or that of a later batch.
func (l *Log) rescanMaxTimestampLocked(s *segment, x *activeIndexes, o *openSegment) error {
	largest, at := x.lastTime.Key, s.baseOffset+int64(x.lastTime.Value)
	e, _, err := o.ignoreUnreadableIndex(x.offsets.Lookup(int64(x.lastTime.Value), false))
	if err != nil {
		return err
	}
	later, laterAt, err := o.largestTimestampFrom(int64(e.Value), false)
	if isCorruptBatch(err) {
		later, err = max(later, l.manager.nowMs()), nil // the batches behind the damage may be that young
	}
	if err != nil {
		return err
	}
	if later > largest {
		largest, at = later, laterAt
	}
	s.maxTimestamp.Store(largest)
	s.maxTimestampOffset = at
	return nil
}

// TruncateFullyAndStartAt removes everything and starts an empty log at offset. It is for a follower whose log ends
// below the start of the leader's log. leaderEpoch is as for [Log.TruncateTo].
//
// The records of a tiered partition below offset are not deleted, but set aside: see [SetAside].
func (l *Log) TruncateFullyAndStartAt(offset int64, leaderEpoch int32) error {
	defer l.pauseCleanerForTruncation(offset)()
	var waiters []durableWaiter
	defer func() { failTruncatedWaiters(waiters) }()
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.checkRoleLocked(false, leaderEpoch); err != nil {
		return err
	}
	err := l.truncateFullyLocked(offset)
	if err == nil || l.rest != nil { // it is truncated, or will be
		// This includes waiters for offsets below the new start offset, because their records are gone too.
		waiters = l.takeWaitersLocked(func(durableWaiter) bool { return true })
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
	aside, err := l.prepareAsideLocked(offset)
	if err != nil {
		return err
	}
	l.truncating.Store(true)
	defer l.truncating.Store(false)
	if err := l.invalidateSyncRecordsAbove(offset); err != nil {
		return err
	}
	if err := l.clearRecoveryPointLocked(); err != nil {
		return err
	}
	segments, committed := *l.segments.Load(), offset < l.HighWatermark()
	// Increment now, even if the remaining steps run later, so that a flush in progress does not record its offsets as
	// synced.
	l.truncations.Add(1)
	return l.finishOrGoOfflineLocked("truncate", func() error {
		if err := l.lowerStartLocked(offset); err != nil {
			return err
		}
		if aside != nil {
			if err := l.moveAsideLocked(segments, aside); err != nil {
				return err
			}
			l.manager.noteAside(*aside)
			aside = nil // the tiering manager may delete the directory before a retry
		}
		for _, s := range segments {
			if err := l.deleteSegmentLocked(s, producers, "log truncation"); err != nil {
				return err
			}
		}
		// The old files are gone for good before the new segment comes. Otherwise a start could apply a snapshot at offset to
		// that segment, or find the old segments and a checkpoint that no longer has their log start offset.
		truncateErr := producers.TruncateFullyAndStartAt(offset)
		syncErr := l.syncLogDir()
		if err := cmp.Or(truncateErr, syncErr); err != nil {
			return err
		}
		if err := l.clearDamage(0, math.MaxInt64); err != nil {
			return err
		}
		// Without a file of epochs, a start takes the offsets below the first segment for lost; see logLoad.replaceMissingFirstSegment.
		epochs.Reset()
		if err := l.deferFlushIfDiskFull(l.writeEpochs(true)); err != nil {
			return err
		}
		s, err := l.newSegmentLocked(l.config.Load(), offset, l.manager.nowMs())
		if err != nil {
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
		l.highWatermark.Store(offset)
		l.updateFirstUnstableLocked()
		return l.commitTruncationLocked(committed)
	})
}

// removeIfExists removes a file that need not be there.
func removeIfExists(fsys FS, name string) error {
	if err := fsys.Remove(name); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

package replica

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/barnabas-broker/barnabas/log/internal/durable"
	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
)

// TruncateTo removes everything at and after offset, and reports whether it removed anything. Batches are removed whole:
// If offset lies inside a batch, the records before it in that batch are removed too. The log end offset still becomes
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

// TruncateDiverged is [Log.TruncateTo] for a follower that removes what its leader lacks. Damage just before offset stays listed, for a
// repair to fill. Those records may be committed. If the log ended before them, it would pass for complete, and as the next leader it would
// make the other replicas truncate their copies.
func (l *Log) TruncateDiverged(offset int64, leaderEpoch int32) error {
	_, err := l.truncate(offset, leaderEpoch, true)
	return err
}

func (l *Log) truncate(offset int64, leaderEpoch int32, keepsHole bool) (bool, error) {
	if offset < 0 {
		return false, fmt.Errorf("truncate %v: offset %d is negative", l.files.Partition, offset)
	}
	if offset < l.LogEndOffset() {
		defer l.pauseCleanerForTruncation(offset)()
	}
	// A truncation voids the log's records in the journal, and lowers the stored recovery point to the beginning of a segment. Without a
	// new sync note, a start would take damage to the remaining batches for a torn tail.
	if l.disk.IsJournaled() || (offset < l.LogEndOffset() && l.Config().Durable == segment.DurableOn) {
		defer l.disk.RenewSyncNote()
	}
	var waiters []durable.Waiter
	defer func() { durable.FailTruncatedWaiters(waiters) }()
	l.files.Mu.Lock()
	defer l.files.Mu.Unlock()
	if err := l.checkRoleLocked(false, leaderEpoch); err != nil {
		return false, err
	}
	epochs, err := l.files.EpochCacheLocked()
	if err != nil {
		return false, err
	}
	if end := l.LogEndOffset(); offset >= end {
		// A leader that lost its role before it wrote anything has left an entry for its epoch at the end of the log.
		// The epoch of another leader may begin there, so the entry is removed.
		epochs.TruncateFromEnd(end)
		return false, nil
	}
	err = l.truncateLocked(offset, keepsHole)
	end := l.LogEndOffset()
	if l.disk.Rest != nil { // the truncation will be finished later and may not have lowered the end yet
		end = min(end, offset)
	}
	waiters = l.disk.TakeTruncatedWaitersLocked(end)
	return err == nil, l.files.Fail("truncate", err)
}

// pauseCleanerForTruncation pauses compaction until the function that it returns is called. That function also lowers the
// cleaner's checkpoint to the segment that was truncated.
func (l *Log) pauseCleanerForTruncation(offset int64) (done func()) {
	c := l.node.Cleaner
	if l.IsFuture() {
		return func() {}
	}
	resume := c.PauseFor(l.files.Partition)
	return func() {
		base := min(offset, l.files.Segments().Active().BaseOffset)
		if err := c.TruncateCheckpoint(l.DataDir(), l.files.Partition, base); err != nil {
			l.files.Logger.Warn("cleaner checkpoint was not lowered", "partition", l.files.Partition, "err", err)
		}
		resume()
	}
}

func (l *Log) truncateLocked(offset int64, keepsHole bool) error {
	segments := l.files.Segments()
	if segments[0].BaseOffset > offset {
		return l.truncateFullyLocked(offset)
	}
	producers, err := l.producers.StateLocked()
	if err != nil {
		return err
	}
	keep := segments.Floor(offset) + 1
	intactEnd, size, err := l.files.FindTruncationPoint(segments[keep-1], offset)
	if err != nil {
		return err
	}
	if !keepsHole {
		offset = intactEnd
	}
	if intactEnd < offset {
		path := segments[keep-1].Path(l.Dir(), segment.LogSuffix)
		if err := l.files.AddDamage(segment.Damage{From: intactEnd, To: offset, File: path, Cause: "a truncation has found no intact batch there"}); err != nil {
			return err
		}
	}
	t := &truncation{log: l, offset: offset, intactEnd: intactEnd, size: size, producers: producers, removed: segments[keep:], kept: segments[keep-1],
		committed: offset < l.HighWatermark()}
	l.files.Truncating.Store(true)
	defer l.files.Truncating.Store(false)
	// The segment that is truncated must be synced again, as a whole.
	if err := l.disk.InvalidateSyncRecordsAbove(t.kept.BaseOffset); err != nil {
		return err
	}
	// Update the state that readers see before changing any file. A reader that is already inside the removed part detects
	// the truncation because the count of truncations changes.
	l.files.Truncations.Add(1)
	l.files.SetEndLocked(segments[:keep:keep], t.size, offset)
	// Increment again, because a concurrent sync may have read the new counter together with the old end offset.
	l.files.Truncations.Add(1)
	return l.disk.FinishOrGoOfflineLocked("truncate", t.finish)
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
// A crash in steps 1 to 4 leaves a log that lacks no batch and is at least as long as it should be. The follower truncates it again.
type truncation struct {
	log       *Log
	offset    int64
	intactEnd int64 // below offset if the log is to end with a hole
	producers *producer.StateManager
	removed   segment.List     // segments whose files have yet to be deleted
	kept      *segment.Segment // the last segment that remains
	size      int64            // the new size of that segment
	committed bool             // records below the high watermark are removed
}

// finish brings the files and all state in line with the log's end. It can be called again if it failed.
func (t *truncation) finish() error {
	l := t.log
	if err := l.disk.LowerStartLocked(t.offset); err != nil {
		return err
	}
	// Delete the newest segment first. A crash then leaves a log that is too long, but lacks no batch.
	for n := len(t.removed); n > 0; n-- {
		if err := l.disk.DeleteSegmentLocked(t.removed[n-1], t.producers, "log truncation"); err != nil {
			return err
		}
		t.removed = t.removed[:n-1]
	}
	if err := t.producers.RemoveSnapshotsAfter(t.offset); err != nil {
		return err
	}
	// A new segment begins behind a hole, as at a start. Its name shows the next start how far the log went.
	segments := l.files.Segments()
	if t.intactEnd < t.offset && segments.Active() == t.kept {
		s, err := l.files.NewSegmentLocked(t.offset, l.files.NowMs())
		if err != nil {
			return err
		}
		l.files.SetSegmentsLocked(append(slices.Clip(segments), s))
	}
	// The later segments must be gone for good before this one is truncated, or a power cut could lose offsets before them.
	if err := l.files.SyncLogDir(); err != nil {
		return err
	}
	if err := l.files.TruncateSegmentLocked(t.kept, t.size, t.intactEnd, t.offset); err != nil {
		return err
	}
	end, err := l.files.EndOfSegment(l.files.Segments().Active())
	l.files.Missing = t.offset - end
	if segment.IsCorruptBatch(err) {
		l.files.Missing, err = -1, nil
	}
	if err != nil {
		return err
	}
	if err := l.files.ClearDamage(t.offset, math.MaxInt64); err != nil {
		return err
	}
	l.files.Epochs.Load().TruncateFromEnd(t.offset)
	if err := l.producers.ReloadLocked(t.producers, t.offset); err != nil {
		return err
	}
	if err := l.producers.TakeSnapshotLocked(t.producers); err != nil {
		return err
	}
	l.producers.SetHighWatermarkLocked(l.HighWatermark())
	if err := l.disk.CommitTruncationLocked(t.committed); err != nil {
		return err
	}
	l.files.Logger.Info("truncated log", "partition", l.files.Partition, "offset", t.offset)
	return nil
}

// TruncateFullyAndStartAt removes everything and starts an empty log at offset. It is for a follower whose log ends
// below the start of the leader's log. leaderEpoch is as for [Log.TruncateTo].
//
// The records of a tiered partition below offset are not deleted, but set aside: see [datadir.OldLog].
func (l *Log) TruncateFullyAndStartAt(offset int64, leaderEpoch int32) error {
	defer l.pauseCleanerForTruncation(offset)()
	var waiters []durable.Waiter
	defer func() { durable.FailTruncatedWaiters(waiters) }()
	l.files.Mu.Lock()
	defer l.files.Mu.Unlock()
	if err := l.checkRoleLocked(false, leaderEpoch); err != nil {
		return err
	}
	err := l.truncateFullyLocked(offset)
	if err == nil || l.disk.Rest != nil { // it is truncated, or will be
		// This includes waiters for offsets below the new start offset, because their records are gone too.
		waiters = l.disk.TakeTruncatedWaitersLocked(-1)
	}
	return l.files.Fail("truncate", err)
}

func (l *Log) truncateFullyLocked(offset int64) error {
	producers, err := l.producers.StateLocked()
	if err != nil {
		return err
	}
	epochs, err := l.files.EpochCacheLocked()
	if err != nil {
		return err
	}
	aside, err := l.prepareAsideLocked(offset)
	if err != nil {
		return err
	}
	l.files.Truncating.Store(true)
	defer l.files.Truncating.Store(false)
	if err := l.disk.InvalidateSyncRecordsAbove(offset); err != nil {
		return err
	}
	if err := l.disk.ClearRecoveryPointLocked(); err != nil {
		return err
	}
	segments, committed := l.files.Segments(), offset < l.HighWatermark()
	// Increment now, even if the remaining steps run later, so that a flush in progress does not record its offsets as
	// synced.
	l.files.Truncations.Add(1)
	return l.disk.FinishOrGoOfflineLocked("truncate", func() error {
		if err := l.disk.LowerStartLocked(offset); err != nil {
			return err
		}
		if aside != nil {
			if err := l.moveAsideLocked(segments, aside); err != nil {
				return err
			}
			l.node.OldLogs.Add(*aside)
			aside = nil // the tiering manager may delete the directory before a retry
		}
		for _, s := range segments {
			if err := l.disk.DeleteSegmentLocked(s, producers, "log truncation"); err != nil {
				return err
			}
		}
		// The old files are gone for good before the new segment comes. Otherwise a start could apply a snapshot at offset to
		// that segment, or find the old segments and a checkpoint that no longer has their log start offset.
		truncateErr := producers.TruncateFullyAndStartAt(offset)
		syncErr := l.files.SyncLogDir()
		if err := cmp.Or(truncateErr, syncErr); err != nil {
			return err
		}
		if err := l.files.ClearDamage(0, math.MaxInt64); err != nil {
			return err
		}
		// Without a file of epochs, a start takes the offsets below the first segment for lost.
		epochs.Reset()
		if err := l.disk.DeferFlushIfDiskFull(l.files.WriteEpochs(true)); err != nil {
			return err
		}
		s, err := l.files.NewSegmentLocked(offset, l.files.NowMs())
		if err != nil {
			return err
		}
		l.files.SetEndLocked(segment.List{s}, 0, offset)
		l.files.Truncations.Add(1) // after the end has changed, because a sync reads this number first
		l.files.SetLocalStartOffset(offset)
		l.files.Missing = 0
		l.files.GapsBelow.Store(0)
		l.files.StoreHighWatermark(offset)
		l.producers.UpdateFirstUnstableLocked()
		return l.disk.CommitTruncationLocked(committed)
	})
}

package durable

import (
	"fmt"

	"github.com/barnabas-broker/barnabas/protocol"
)

// ErrTruncated says that records were truncated before they were synced, as happens when another replica becomes
// leader. A client gets NOT_LEADER_OR_FOLLOWER.
var ErrTruncated = fmt.Errorf("%w: the records have been truncated", protocol.ErrNotLeaderOrFollower)

// InvalidateSyncRecordsAbove invalidates everything on disk that marks the log above offset as synced or complete: the progress note, the
// journal records and the recovery point. It must be called before that part is truncated and overwritten. Otherwise
// recovery after a crash would trust the new batches without checking them.
func (st *State) InvalidateSyncRecordsAbove(offset int64) error {
	dir := st.Files.DataDir
	if err := dir.Progress.InvalidateNote(st.Files.Partition, st.Files.TopicID()); err != nil {
		return err
	}
	// if a failing disk dropped the invalidation, the next start would take the truncated records for lost.
	if err := dir.Progress.Sync(); err != nil {
		return err
	}
	if err := st.SyncAndVoidJournalLocked(); err != nil {
		return err
	}
	gapsBelow, recoveryPoint := st.Files.GapsBelow.Load(), st.RecoveryPoint()
	st.Files.AllowGapsBelow(gapsBelow) // a kill can leave the later segments behind
	st.Files.GapsBelow.Store(min(gapsBelow, offset))
	st.recoveryPoint.Store(min(recoveryPoint, offset))
	if offset < max(recoveryPoint, gapsBelow) {
		if err := dir.RecoveryPoints.Store(); err != nil {
			// Nothing has been truncated yet. Restore the old values, so that a retry writes the checkpoint again.
			st.Files.GapsBelow.Store(gapsBelow)
			st.recoveryPoint.Store(recoveryPoint)
			return err
		}
	}
	st.durableOffset.Store(min(st.DurableOffset(), offset))
	st.syncedOffset.Store(min(st.syncedOffset.Load(), offset))
	return nil
}

// ClearRecoveryPointLocked is called before all segments are deleted. If a crash interrupts that, the next start would otherwise find
// a log that ends below its recovery point, and take that for damage.
func (st *State) ClearRecoveryPointLocked() error {
	recoveryPoint := st.recoveryPoint.Swap(0)
	if recoveryPoint == 0 {
		return nil
	}
	err := st.Files.DataDir.RecoveryPoints.Store()
	if err != nil {
		st.recoveryPoint.Store(recoveryPoint)
	}
	return err
}

// LowerStartLocked lowers the log start offset and writes its checkpoint, before a truncation below that offset changes
// any file. With the old checkpoint, the next start would treat newly appended batches as deleted.
func (st *State) LowerStartLocked(offset int64) error {
	start, dir := st.Files.LocalStartOffset(), st.Files.DataDir
	if offset >= start {
		return nil
	}
	st.Files.SetLocalStartOffset(max(offset, st.Files.Segments()[0].BaseOffset))
	err := dir.RecoveryPoints.Store() // it has a copy, see second_copies.go
	if err == nil {
		err = dir.LogStarts.Store()
	}
	if err != nil {
		st.Files.SetLocalStartOffset(start) // so that the next try writes it
	}
	return err
}

// SyncAndVoidJournalLocked invalidates the log's records in the journal. It first syncs the segments, because some batches may
// be durable only in the journal.
func (st *State) SyncAndVoidJournalLocked() error {
	st.journaled = journalCursor{}
	if synced := st.syncedOffset.Load(); synced < st.Files.LogEndOffset() && st.IsJournaled() {
		segments := st.Files.Segments()
		for _, s := range segments[max(0, segments.Floor(synced)):] {
			if err := st.Files.SyncSegment(s); err != nil {
				return err
			}
		}
		if err := st.Files.SyncLogDir(); err != nil { // the name of the first segment may be durable only through the journal too
			return err
		}
	}
	return st.Dir.Journal.Void(st.JournalKey())
}

// CommitTruncationLocked is the last step of a truncation. Until it is done, a power cut could bring removed bytes back. They
// must not mix with new batches: a batch with an old first sector and a new second one can look valid, because the checksum
// does not cover the base offset. committed says that the truncation has lowered the high watermark.
func (st *State) CommitTruncationLocked(committed bool) error {
	err := st.DeferFlushIfDiskFull(st.FlushLocked(st.RecoveryPoint(), st.Files.LogEndOffset()))
	if err == nil && committed {
		err = st.DeferFlushIfDiskFull(st.Files.DataDir.HighWatermarks.Store())
	}
	return err
}

func FailTruncatedWaiters(waiters []Waiter) {
	for _, w := range waiters {
		w.done(ErrTruncated)
	}
}

// TakeTruncatedWaitersLocked removes and returns the waiters for records at or above end, which have been or will be truncated.
func (st *State) TakeTruncatedWaitersLocked(end int64) []Waiter {
	return st.takeWaitersLocked(func(w Waiter) bool { return w.offset > end })
}

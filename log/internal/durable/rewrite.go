package durable

import (
	"errors"
	"fmt"

	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// FinishOrGoOfflineLocked calls the function rest, which performs the remaining steps of an operation that must not stay half done.
// That function must be able to resume after an error. If the steps cannot be completed now, the log goes out of service
// until a retry completes them.
//
// Some operations change the log in several steps, and until the last step is done the log in memory and the log on the
// disk differ: a truncation, the replacement of segments by compacted ones, the cleanup after a failed write. Each of them
// keeps its remaining steps as a function that can be repeated. If disk space, memory or file descriptors are lacking for
// longer than [datadir.RetryOnShortage] waits, the log goes out of service, and the remaining steps are run again every second until they
// succeed. A restart would repair the log too, but a disk that was full for some seconds must not make a restart
// necessary.
func (st *State) FinishOrGoOfflineLocked(op string, rest func() error) error {
	err := datadir.RetryOnShortage(rest)
	if !errors.As(err, new(*datadir.UnfinishedError)) {
		return err
	}
	dir := st.Files.DataDir
	failure := &datadir.StorageError{Dir: dir.Path, Op: op + " " + st.Files.Partition.String(), Err: err, Temporary: true}
	_ = st.Files.TakeOffline(failure)
	if st.Files.Failure.Load() == failure {
		st.Rest = rest
		dir.RetryLater(st.retryRemainingSteps)
	}
	return failure
}

// retryRemainingSteps returns the log to service if its half-done operation succeeds now.
func (st *State) retryRemainingSteps() {
	st.Files.Mu.Lock()
	defer st.Files.Mu.Unlock()
	dir := st.Files.DataDir
	if st.Files.Closed.Load() || dir.Err() != nil {
		return
	}
	st.Files.Finishing.Store(true)
	err := st.Rest()
	st.Files.Finishing.Store(false)
	failure := st.Files.Failure.Load()
	switch {
	case err == nil:
		st.Rest = nil
		st.Files.Failure.Store(nil)
		st.Files.Recoveries.Add(1)
		st.QueueForProgressNote()
		st.Files.Logger.Info("partition is in service again", "partition", st.Files.Partition, "dir", st.Files.Dir(), "operation", failure.Op)
	case vfs.IsDiskError(err):
		_ = dir.Fail(failure.Op, err)
	case vfs.IsResourceShortage(err):
		dir.RetryLater(st.retryRemainingSteps)
	default:
		st.Rest = nil
		st.Files.Failure.Store(&datadir.StorageError{Dir: dir.Path, Op: failure.Op, Err: err})
		st.Files.Logger.Error("partition stays offline until it is repaired and the broker restarted",
			"partition", st.Files.Partition, "dir", st.Files.Dir(), "operation", failure.Op, "err", err)
	}
}

// SyncForCompaction makes everything below offset durable and writes the new recovery point to the checkpoint. After that,
// compaction may leave gaps below offset without recovery mistaking them for lost data.
// It also removes the files that a failed pass has left. [segment.Set.EndCompaction] must follow, also after an error.
func (st *State) SyncForCompaction(offset int64) error {
	if err := st.Files.AllowCompactionBelow(offset); err != nil {
		return err
	}
	st.Files.IsCompacting.Store(true)
	return st.syncForRewrite(offset)
}

// SyncForRepair is [State.SyncForCompaction] for a repair, which rewrites segments that are known to be damaged. If a disk has damaged
// thousands of logs, most of their recovery points are high enough, and the checkpoint of all logs is not written for each.
func (st *State) SyncForRepair(offset int64) error {
	st.Files.Mu.Lock() // a flush raises the recovery point before it marks the checkpoint as stale
	isFlushed := st.RecoveryPoint() >= offset
	st.Files.Mu.Unlock()
	if !isFlushed {
		return st.syncForRewrite(offset)
	}
	if err := st.Files.RemoveCleanedFiles(); err != nil {
		return err
	}
	return st.Files.DataDir.RecoveryPoints.StoreIfStaleOrFail()
}

func (st *State) syncForRewrite(offset int64) error {
	if err := st.FlushTo(offset); err != nil {
		return st.Files.Fail("flush", err)
	}
	if st.RecoveryPoint() < offset {
		return segment.ErrGone // the log was truncated during the flush
	}
	if err := st.Files.RemoveCleanedFiles(); err != nil {
		return err
	}
	d := st.Files.DataDir
	if err := d.RecoveryPoints.Store(); err != nil {
		return d.Fail("write a checkpoint", err)
	}
	return nil
}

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
	// If a failing disk dropped the invalidation, the next start would take the truncated records for lost.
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
	err := dir.RecoveryPoints.Store() // it has a second copy of the log start offset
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
		for _, s := range st.Files.Segments().From(synced) {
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

// TakeTruncatedWaitersLocked removes and returns the waiters for records at or above end, which have been or will be truncated.
func (st *State) TakeTruncatedWaitersLocked(end int64) []Waiter {
	return st.takeWaitersLocked(func(w Waiter) bool { return w.offset > end })
}

// FailTruncatedWaiters passes [ErrTruncated] to waiters. The caller must not hold the log's lock.
func FailTruncatedWaiters(waiters []Waiter) {
	for _, w := range waiters {
		w.done(ErrTruncated)
	}
}

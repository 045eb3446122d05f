package log

import (
	"fmt"
	"iter"
	"slices"

	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/replica"
	"github.com/barnabas-broker/barnabas/protocol"
)

// CreateFuture begins to move a partition to the data directory dir, which is a path or a directory id. It creates a future log there: a
// copy that will replace the current log once it has caught up. The new log is empty and begins at the start offset of the current log; the
// caller fills it with [Log.AppendAsFollower]. The partition may have a future log already, even from before a restart. That log is reused
// if it is in dir and is a copy of the current log.
//
// A partition is not compacted while it has a future log. Otherwise compaction could remove a record from the current log after the record
// was copied. The future log would keep that record, but would take over the cleaner's checkpoint, which says that this part is already
// compacted. The record's tombstone would then expire, and the deleted key would come back.
func (m *Manager) CreateFuture(tp protocol.TopicPartition, dir string) (*Log, error) {
	m.changing.Lock()
	defer m.changing.Unlock()
	current := m.Get(tp)
	if current == nil {
		return nil, ErrUnknownLog
	}
	d, err := m.chooseDirForNewLog(dir)
	if err != nil {
		return nil, err
	}
	if future := m.Future(tp); future != nil {
		isCopy := future.TopicID() == current.TopicID() && future.LogEndOffset() <= current.LogEndOffset()
		if future.Err() == nil && m.dirOf(future) == d && isCopy {
			return future, nil
		}
		if err := m.deleteFuture(tp); err != nil {
			return nil, err
		}
	}
	if d == m.dirOf(current) {
		return nil, fmt.Errorf("%v is in %s already", tp, d.Path)
	}
	future := d.newLog(tp, datadir.SuffixedName(tp, datadir.FutureSuffix), current.Config())
	if err := m.createDir(future, current.TopicID()); err != nil {
		return nil, err
	}
	if err := replica.BeginCopy(future, current); err != nil {
		m.undoCreation(future) // otherwise the next start would resume a move that has been rejected
		return nil, err
	}
	if err := d.commitCreation([]*Log{future}); err != nil {
		return nil, err
	}
	m.node.Cleaner.PauseFor(tp) // until deleteFuture or SwapFuture
	return future, nil
}

// Futures iterates over the logs that are to replace current ones, in no particular order.
func (m *Manager) Futures() iter.Seq[*Log] { return slices.Values(m.listLogs(m.futures)) }

// SwapFuture completes a move between data directories: it makes the future log the current one, and deletes the old one. The caller must
// have let the future log catch up, and must prevent appends until SwapFuture returns. The caller should flush the future log before it
// stops appends, so that little is left to sync here.
//
// SwapFuture calls the function taken with the new log, before it closes the old log. So the caller can switch its readers to the new log,
// and they always find an open log. If SwapFuture returns both a log and an error, the swap succeeded but the old log could not be removed.
//
// The order is such that a crash always leaves a complete log under the partition's name:
//
//  1. The future log gets the offsets and the leader epoch of the current one. Then the whole future log is flushed, and its
//     checkpoints are written. The flush is needed even if the current log was never synced: the operating system has written
//     most of the current log to its disk long ago, so the move would otherwise make those records less safe.
//  2. The future log is durably renamed. After a crash at this point, the broker finds two equal logs, and keeps one; see
//     duplicateLogs.
//  3. The old log is durably renamed for deletion, before an append or a truncation can make the two logs differ.
func (m *Manager) SwapFuture(tp protocol.TopicPartition, taken func(*Log)) (*Log, error) {
	m.changing.Lock()
	defer m.changing.Unlock()
	current, future := m.Get(tp), m.Future(tp)
	if current == nil || future == nil {
		return nil, ErrUnknownLog
	}
	if current.TopicID() != future.TopicID() {
		return nil, fmt.Errorf("swap the logs of %v: the future log has topic id %v, the current log has %v", tp, future.TopicID(), current.TopicID())
	}
	from, to := filesOf(current).DataDir, filesOf(future).DataDir
	diskOf(current).SetSuccessor(diskOf(future))
	swapped := false
	defer func() {
		if !swapped {
			diskOf(current).SetSuccessor(nil)
		}
	}()
	if err := replica.PrepareSwap(future, current); err != nil {
		return nil, err
	}
	if err := diskOf(future).RenameFutureToCurrent(); err != nil {
		return nil, err
	}
	replica.TakeOver(future, current)
	m.mu.Lock()
	m.logs[tp] = future
	delete(m.futures, tp)
	m.mu.Unlock()
	swapped = true
	defer m.node.Cleaner.Resume(tp)
	taken(future)
	if err := m.node.Cleaner.MoveCheckpoint(tp, from.Path, to.Path); err != nil {
		m.opts.Logger.Warn("cleaner checkpoint was not moved, compaction of the log starts over", "partition", tp, "err", err)
	}
	diskOf(current).ReleaseWaiters()
	return future, m.closeAndRenameLog(datadir.DeleteSuffix, current)
}

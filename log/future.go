package log

import (
	"errors"
	"fmt"
	"iter"
	"path/filepath"
	"slices"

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
		if future.canResumeCopy(current, d) {
			return future, nil
		}
		if err := m.deleteFuture(tp); err != nil {
			return nil, err
		}
	}
	if d == current.location.Load().dir {
		return nil, fmt.Errorf("%v is in %s already", tp, d.path)
	}
	id := protocol.NewUUID()
	future := m.newLog(tp, &logLocation{dir: d, name: fmt.Sprintf("%v.%x%s", tp, id[:], futureSuffix), future: true})
	future.SetConfig(current.Config())
	future.comparedAt.Store(current.Truncations())
	if err := m.createDir(future, current.TopicID()); err != nil {
		return nil, err
	}
	if start := current.LocalStartOffset(); start > 0 {
		if err := future.RestartCopyOf(current, start); err != nil {
			future.undoCreation() // otherwise the next start would resume a move that has been rejected
			return nil, err
		}
	}
	if err := d.commitCreation([]*Log{future}); err != nil {
		return nil, err
	}
	m.pauseCleaning(tp) // until deleteFuture or SwapFuture
	return future, nil
}

// RestartCopyOf empties the future log l, so that copying begins again at the offset start. current is the log that is being copied.
//
// In a tiered topic, the records below start are in the object store, and are not copied. So l cannot learn their producers from the
// batches, and gets that producer state from current instead.
func (l *Log) RestartCopyOf(current *Log, start int64) error {
	if !current.Config().RemoteStorage {
		return l.TruncateFullyAndStartAt(start, l.LeaderEpoch())
	}
	snapshot, err := current.ProducersBelow(start)
	if err != nil {
		return err
	}
	return l.StartWithProducers(start, snapshot, l.LeaderEpoch())
}

// canResumeCopy reports whether the existing future log l can be reused to move the current log to the data directory d.
func (l *Log) canResumeCopy(current *Log, d *dataDir) bool {
	return l.Err() == nil && l.location.Load().dir == d && l.TopicID() == current.TopicID() && l.LogEndOffset() <= current.LogEndOffset()
}

// Futures iterates over the logs that are to replace current ones, in no particular order.
func (m *Manager) Futures() iter.Seq[*Log] { return slices.Values(m.listLogs(m.futures)) }

// divergesAt returns the offset at which the future log l diverges from the current log, judging by their leader epochs. The
// logs can diverge if the current log was truncated after its records had been copied. If they do not diverge, divergesAt
// returns the future log's end offset.
func (l *Log) divergesAt(current *Log) int64 {
	last := l.LatestEpoch()
	if last < 0 || l.LogEndOffset() == l.LocalStartOffset() {
		return l.LogEndOffset()
	}
	epoch, end := current.EndOffsetForEpoch(last)
	if epoch == last && end >= l.LogEndOffset() {
		return l.LogEndOffset()
	}
	return l.DivergingOffset(epoch, end)
}

// TruncateDiverging removes from the future log l the records that the current log no longer has. The current log can be truncated at any
// time during a move, so this must be called before each step of filling l. In three cases l is emptied, and the copy begins again:
//
//   - The current log was truncated, and there are no leader epochs that show where the logs diverge.
//   - A truncation has lowered the start of the current log. The future log cannot grow at its front.
//   - The logs diverge at or before the start of the current log. The records of l below that start can no longer be compared. If
//     l kept them, they could include a transaction that the current log has truncated, which would then stay open forever.
func (l *Log) TruncateDiverging(current *Log) (err error) {
	truncations := current.Truncations()
	unknown := truncations != l.comparedAt.Load() && l.LatestEpoch() < 0
	for err == nil {
		start, offset := current.LocalStartOffset(), min(l.divergesAt(current), current.LogEndOffset())
		switch {
		case start < l.LocalStartOffset(), !l.isEmpty() && (unknown || offset <= start):
			err = l.RestartCopyOf(current, start)
		case offset < l.LogEndOffset():
			_, err = l.TruncateTo(offset, l.LeaderEpoch())
		default:
			l.comparedAt.Store(truncations)
			l.dropReplicatedTxns(current.HighWatermark())
			return nil
		}
	}
	return err
}

// dropReplicatedTxns removes from the producer state the transactions that end below the high watermark of the current log. A
// future log has no high watermark of its own, so without this call it would remember every completed transaction.
func (l *Log) dropReplicatedTxns(highWatermark int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.producers != nil {
		l.producers.OnHighWatermark(highWatermark)
	}
}

// Truncations returns a counter that changes with each truncation. It waits for a truncation in progress.
//
// A move between data directories uses it to detect a concurrent truncation. The move gets the counter, calls [Log.TruncateDiverging],
// reads batches from this log, and gets the counter again. If the counter is unchanged, the batches can safely be appended to the future
// log.
func (l *Log) Truncations() uint32 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.truncations.Load()
}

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
	from, to := current.location.Load().dir, future.location.Load().dir
	current.setSuccessor(future)
	swapped := false
	defer func() {
		if !swapped {
			current.setSuccessor(nil)
		}
	}()
	if err := future.prepareSwap(current); err != nil {
		return nil, err
	}
	if err := future.renameFutureToCurrent(); err != nil {
		return nil, err
	}
	future.setHighWatermark(current.HighWatermark())
	future.SetConfig(current.Config()) // it may have been changed since the move began
	future.copyRoleFrom(current)
	m.mu.Lock()
	m.logs[tp] = future
	delete(m.futures, tp)
	m.mu.Unlock()
	swapped = true
	defer m.resumeCleaning(tp)
	taken(future)
	if m.cleaner != nil {
		if err := m.cleaner.MoveCheckpoint(tp, from.path, to.path); err != nil {
			m.opts.Logger.Warn("cleaner checkpoint was not moved, compaction of the log starts over", "partition", tp, "err", err)
		}
	}
	// All batches of the old log are durable in the new one.
	current.mu.Lock()
	current.raiseSyncedOffsetLocked(current.LogEndOffset())
	current.mu.Unlock()
	current.notifyWaiters(nil)
	return future, m.closeAndRenameLogs(deleteSuffix, current)
}

// prepareSwap checks that the future log l has the same batches as the current log, which no longer changes. Then it does
// step 1 of [Manager.SwapFuture].
func (l *Log) prepareSwap(current *Log) error {
	start, end := current.LocalStartOffset(), current.LogEndOffset()
	if l.LocalStartOffset() > start || l.LogEndOffset() != end {
		return fmt.Errorf("swap the logs of %v: the future log has the offsets %d to %d, the current log %d to %d",
			l.partition, l.LocalStartOffset(), l.LogEndOffset(), start, end)
	}
	if offset := l.divergesAt(current); offset < end {
		return fmt.Errorf("swap the logs of %v: the future log has different records from offset %d on", l.partition, offset)
	}
	if err := l.copyLeaderEpochFrom(current); err != nil {
		return err
	}
	l.setHighWatermark(current.HighWatermark())
	l.setBounds(current.storedBounds())
	if _, err := l.RaiseLocalStartOffset(start); err != nil {
		return err
	}
	if err := l.Flush(); err != nil {
		return err
	}
	return l.location.Load().dir.writeCheckpoints()
}

// renameFutureToCurrent renames a future log's directory to the plain topic-partition name.
func (l *Log) renameFutureToCurrent() error {
	l.flushMu.Lock() // a flush opens files by their names
	defer l.flushMu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.openMu.Lock()
	defer l.openMu.Unlock()
	loc := l.location.Load()
	own := filepath.Join(loc.dir.path, l.partition.String())
	if err := l.fs().Rename(l.Dir(), own); err != nil {
		return l.fail("rename the directory", err)
	}
	if err := l.fs().SyncDir(loc.dir.path); err != nil {
		// Undo the rename. The log remains a future log, and must not occupy the name that a later swap needs.
		return l.fail("rename the directory", errors.Join(err, l.fs().Rename(own, l.Dir())))
	}
	l.location.Store(loc.dir.home)
	if l.producers != nil {
		l.producers.SetDir(l.Dir())
	}
	for _, s := range *l.segments.Load() {
		if o := s.open.Load(); o != nil {
			if x := o.indexes.Load(); x != nil {
				x.offsets.SetPath(s.path(l.Dir(), indexSuffix))
				x.times.SetPath(s.path(l.Dir(), timeIndexSuffix))
			}
		}
		if x := s.txnIndex.Load(); x != nil {
			x.SetPath(s.path(l.Dir(), txnIndexSuffix))
		}
	}
	return nil
}

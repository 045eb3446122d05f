package replica

import "fmt"

// IsFuture reports whether the log is a copy that is being made in another data directory, and will replace the
// current log.
func (l *Log) IsFuture() bool { return l.files.IsFuture() }

// BeginCopy makes a new future log a copy of the current log that has no batch yet.
func BeginCopy(l, current *Log) error {
	l.comparedAt.Store(current.Truncations())
	if start := current.LocalStartOffset(); start > 0 {
		return l.RestartCopyOf(current, start)
	}
	return nil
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
		case start < l.LocalStartOffset(), !l.files.IsEmpty() && (unknown || offset <= start):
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
	l.files.Mu.Lock()
	defer l.files.Mu.Unlock()
	if l.producers.Live != nil {
		l.producers.Live.OnHighWatermark(highWatermark)
	}
}

// Truncations returns a counter that changes with each truncation. It waits for a truncation in progress.
//
// A move between data directories uses it to detect a concurrent truncation. The move gets the counter, calls [Log.TruncateDiverging],
// reads batches from this log, and gets the counter again. If the counter is unchanged, the batches can safely be appended to the future
// log.
func (l *Log) Truncations() uint32 {
	l.files.Mu.Lock()
	defer l.files.Mu.Unlock()
	return l.files.Truncations.Load()
}

// PrepareSwap checks that the future log l has the same batches as the current log, which no longer changes. Then it gives l the offsets and the
// leader epoch of that log, and flushes it.
func PrepareSwap(l, current *Log) error {
	start, end := current.LocalStartOffset(), current.LogEndOffset()
	if l.LocalStartOffset() > start || l.LogEndOffset() != end {
		return fmt.Errorf("swap the logs of %v: the future log has the offsets %d to %d, the current log %d to %d",
			l.files.Partition, l.LocalStartOffset(), l.LogEndOffset(), start, end)
	}
	if offset := l.divergesAt(current); offset < end {
		return fmt.Errorf("swap the logs of %v: the future log has different records from offset %d on", l.files.Partition, offset)
	}
	// l has learned its leader epochs from the copied batches, so it lacks the leader's epoch if no batch has been written in that epoch yet.
	if current.leading.Load() {
		l.files.Mu.Lock()
		err := l.files.AssignEpochLocked(current.LeaderEpoch(), end)
		l.files.Mu.Unlock()
		if err != nil {
			return err
		}
	}
	l.producers.SetHighWatermark(current.HighWatermark())
	l.disk.SetBounds(current.disk.StoredBounds())
	if _, err := l.RaiseLocalStartOffset(start); err != nil {
		return err
	}
	if err := l.Flush(); err != nil {
		return err
	}
	return l.files.DataDir.StoreCheckpoints()
}

// TakeOver gives the future log l the high watermark, the settings and the role of the log that it replaces.
func TakeOver(l, from *Log) {
	l.producers.SetHighWatermark(from.HighWatermark())
	l.SetConfig(from.Config()) // it may have been changed since the move began
	from.files.Mu.Lock()
	leaderEpoch, leading, leadingMirror := from.leaderEpoch.Load(), from.leading.Load(), from.leadingMirror.Load()
	from.files.Mu.Unlock()
	l.files.Mu.Lock()
	defer l.files.Mu.Unlock()
	l.leaderEpoch.Store(leaderEpoch)
	l.leading.Store(leading)
	l.leadingMirror.Store(leadingMirror)
}

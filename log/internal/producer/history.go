package producer

// The history of a log is the batches that this replica did not receive when they were written. It has read them from its disk, or has
// copied them while it was not in sync. The history can name far more producers than the leader ever knew at one time, because the leader
// removed each producer when it expired. This replica can tell the age of such a producer only from the timestamps of its records.
//
// But clients choose these timestamps. For example, an active producer may be importing old data with the original timestamps (a backfill).
// If the replica dropped that producer, it would not recognize a retry, and would store the batch twice. So an old timestamp is not enough
// to drop a producer. The old producers with the highest offsets are kept, and so is each producer with an open transaction.

// HistoryLimit says which producers of the history a partition drops.
type HistoryLimit struct {
	UntilMs int64 // a producer is old if its last timestamp is not later than this
	Keep    int   // how many old producers are kept, namely those with the highest offsets; must be positive
}

// PassHistory records that the batches below the offset end are history, and drops the old producers that exceed the limit. It returns how
// many it has dropped. It must not be called while a batch has been passed to Prepare and not yet committed or discarded.
//
// Finding the old producers visits every producer. So PassHistory skips that step until enough producers have been added since the last
// search. Until then, more than limit.Keep old producers can remain.
func (m *StateManager) PassHistory(end int64, limit HistoryLimit) (dropped int) {
	t := m.table
	if t == nil {
		return 0
	}
	t.historyEnd = max(t.historyEnd, end)
	if len(t.producers) < t.countAfterDrop+max(limit.Keep, t.countAfterDrop/4) {
		return 0
	}
	isOld := func(p *producer) bool { return t.isOldHistory(p, limit.UntilMs) }
	offsets := t.sortedOffsets(isOld)
	dropped = m.forgetUpTo(offsets[:max(0, len(offsets)-limit.Keep)], isOld, nil)
	t.countAfterDrop = len(t.producers)
	m.config.added.Add(-int64(dropped)) // otherwise the dropped producers would count against the limit until the next census
	return dropped
}

func (t *producerTable) isOldHistory(p *producer, untilMs int64) bool {
	return p.txnFirstOffset < 0 && p.lastTimestamp <= untilMs && t.historyEnd > 0 && p.lastDataOffset() < t.historyEnd
}

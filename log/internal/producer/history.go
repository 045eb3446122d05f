package producer

// History is the part of a log that this replica has not seen being written: what it has read from its disk, or has copied while it
// was not in sync. History can name far more producers than the leader ever knew at one time, because the leader let them expire as
// it went. The only sign of their age is the timestamps of their records.
//
// But clients choose these timestamps. A backfill writes old ones right now, and if it is forgotten, its retry is stored twice. So a
// timestamp alone drops no producer of the history. The producers with the highest offsets stay, and so does each open transaction.

// HistoryLimit says which producers of the history a partition drops.
type HistoryLimit struct {
	UntilMs int64 // a producer is old if its last timestamp is not later than this
	Keep    int   // this many old producers stay; it must be positive
}

// NoteHistory records that the batches below end are history, and drops the old producers that exceed the limit. It returns how many
// it has dropped. No batch may be prepared.
//
// The search visits every producer, so it waits until enough have been added. Until then more than limit.Keep old ones can stay.
func (m *StateManager) NoteHistory(end int64, limit HistoryLimit) (dropped int) {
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
	m.config.added.Add(-int64(dropped)) // otherwise new producers would wait for them until the next census
	return dropped
}

func (t *producerTable) isOldHistory(p *producer, untilMs int64) bool {
	return p.txnFirstOffset < 0 && p.lastTimestamp <= untilMs && t.historyEnd > 0 && p.lastDataOffset() < t.historyEnd
}

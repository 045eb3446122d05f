package producer

import (
	"slices"

	"github.com/barnabas-broker/barnabas/protocol"
)

// CloseVanishedTxns corrects the state that has just been loaded from a snapshot. It closes each open transaction of which
// the log has no batch left. hasBatch reports whether the log may have a batch of a producer in a range of offsets.
//
// A snapshot describes the log as it was. Since then a transaction that was open may have ended, and compaction may have
// removed its batches and later its marker. A replay from the snapshot would find no marker, and the last stable offset
// would stay at that transaction for ever. Compaction removes a marker only after the last batch of its transaction, so:
//
//	Invariant: an ended transaction that has a batch in the log also has its marker there.
//
// A transaction with a batch can therefore be left to the replay. A transaction without one hides no record from
// consumers, so closing it is right even if it has not ended: its next batch opens it again.
func (m *StateManager) CloseVanishedTxns(hasBatch func(producerID, from, end int64) (bool, error)) error {
	if m.table == nil {
		return nil
	}
	for _, txn := range slices.Clone(m.table.ongoing) {
		p, end := m.table.producers[txn.producerID], m.endOffset
		if last := p.lastDataOffset(); last >= txn.firstOffset {
			end = last + 1
		}
		found, err := hasBatch(txn.producerID, txn.firstOffset, end)
		if err != nil {
			return err
		}
		if found {
			continue
		}
		p.txnFirstOffset = -1
		m.table.ongoing = slices.DeleteFunc(m.table.ongoing, func(o openTxn) bool { return o == txn })
		m.logger.Info("closed a transaction of which no record is left",
			"partition", m.partition, "producerId", txn.producerID, "offset", txn.firstOffset)
	}
	return nil
}

// RecallBatches completes the state that has just been loaded from a snapshot, which has only the last batch of each
// producer. scan must pass the batches just below the snapshot to see, oldest first. It is not called if no producer is
// known. If it fails, the state does not change.
func (m *StateManager) RecallBatches(scan func(see func(*protocol.RecordBatch)) error) error {
	if m.ProducerCount() == 0 {
		return nil
	}
	known, seen := m.table.producers, map[int64]*producer{}
	err := scan(func(h *protocol.RecordBatch) {
		k := known[h.ProducerID]
		if !h.HasProducerID() || h.IsControl() || k == nil || k.epoch != h.ProducerEpoch || k.batchCount != 1 || h.LastOffset() > k.lastDataOffset() {
			return
		}
		// If a batch does not continue the sequence, the earlier ones cannot be among the producer's last batches.
		if p := seen[h.ProducerID]; p == nil || protocol.IncrementSequence(p.lastSequence(), 1) != h.BaseSequence {
			seen[h.ProducerID] = new(producer)
		}
		seen[h.ProducerID].addBatch(metadataOf(h))
	})
	if err != nil {
		return err
	}
	// A producer gets the gathered batches only if the last of them is the one that the snapshot has.
	for id, p := range seen {
		last, _ := p.lastBatch()
		is, _ := known[id].lastBatch()
		if last.lastOffset == is.lastOffset && last.lastSequence == is.lastSequence && last.offsetDelta == is.offsetDelta {
			known[id].batches, known[id].batchCount, known[id].oldestBatch = p.batches, p.batchCount, p.oldestBatch
		}
	}
	return nil
}

// LoadSnapshot loads the snapshot at offset into an empty state. It changes no file.
func (m *StateManager) LoadSnapshot(offset int64, limit HistoryLimit) error {
	entries, err := m.ReadSnapshot(offset)
	if err == nil {
		m.load(offset, entries, limit)
		m.endOffset = offset
	}
	return err
}

// ConfirmsSnapshot is like [StateManager.Confirms], for the snapshot file at the end offset of m.
func (m *StateManager) ConfirmsSnapshot(nowMs int64, isComplete bool) bool {
	entries, err := m.ReadSnapshot(m.endOffset)
	return err == nil && m.confirms(entries, nowMs, isComplete)
}

// Confirms reports whether other has missed nothing that m, a replay of the same batches, has found. The two need not be equal: other may
// have forgotten expired producers, and unless isComplete is set, m may lack batches that compaction or retention has removed.
func (m *StateManager) Confirms(other *StateManager, nowMs int64, isComplete bool) bool {
	return m.confirms(other.snapshotEntries(), nowMs, isComplete)
}

func (m *StateManager) confirms(entries []SnapshotEntry, nowMs int64, isComplete bool) bool {
	others := make(map[int64]SnapshotEntry, len(entries))
	for _, e := range entries {
		others[e.ProducerID] = e
	}
	for _, own := range m.snapshotEntries() {
		other, isKnown := others[own.ProducerID]
		delete(others, own.ProducerID)
		if !isKnown {
			if own.TxnFirstOffset >= 0 || nowMs-own.Timestamp < m.config.ExpirationMs.Load() {
				return false
			}
			continue
		}
		hasMissedBatch := other.LastOffset < own.LastOffset || (other.LastOffset == own.LastOffset && other.LastSequence != own.LastSequence)
		if other.TxnFirstOffset != own.TxnFirstOffset || other.ProducerEpoch < own.ProducerEpoch || hasMissedBatch || (isComplete && other != own) {
			return false
		}
	}
	for _, other := range others {
		// A damaged producer id makes a producer that has never existed.
		if other.TxnFirstOffset >= 0 || (isComplete && nowMs-other.Timestamp < m.config.ExpirationMs.Load()) {
			return false
		}
	}
	return true
}

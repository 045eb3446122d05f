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

package log

import (
	"slices"
)

// closeVanishedTxns corrects the state that has just been loaded from a snapshot. It closes each open transaction of which
// the log has no batch left.
//
// A snapshot describes the log as it was. Since then a transaction that was open may have ended, and compaction may have
// removed its batches and later its marker. A replay from the snapshot would find no marker, and the last stable offset
// would stay at that transaction for ever. Compaction removes a marker only after the last batch of its transaction, so:
//
//	Invariant: an ended transaction that has a batch in the log also has its marker there.
//
// A transaction with a batch can therefore be left to the replay. A transaction without one hides no record from
// consumers, so closing it is right even if it has not ended: its next batch opens it again.
func (l *Log) closeVanishedTxns(p *ProducerStateManager) error {
	if p.table == nil {
		return nil
	}
	for _, txn := range slices.Clone(p.table.ongoing) {
		producer, end := p.table.producers[txn.producerID], p.EndOffset()
		if last := producer.lastDataOffset(); last >= txn.firstOffset {
			end = last + 1
		}
		err := l.scanRange(*l.segments.Load(), txn.firstOffset, end, func(_ *segment, scan *batchScanner) error {
			if scan.header.magic >= 2 && scan.batch.ProducerID == txn.producerID {
				return errFound
			}
			return nil
		})
		if err == errFound || isCorruptBatch(err) { // a damaged batch may belong to the transaction
			continue
		}
		if err != nil {
			return err
		}
		producer.txnFirstOffset = -1
		p.table.ongoing = slices.DeleteFunc(p.table.ongoing, func(o openTxn) bool { return o == txn })
		l.manager.opts.Logger.Info("closed a transaction of which no record is left",
			"partition", l.partition, "producerId", txn.producerID, "offset", txn.firstOffset)
	}
	return nil
}

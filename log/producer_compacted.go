package log

import (
	"errors"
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
		found, err := l.hasBatchOf(txn.producerID, txn.firstOffset, end)
		if found || errors.As(err, new(*CorruptBatchError)) { // a damaged batch may belong to the transaction
			continue
		}
		if err != nil {
			return err
		}
		producer.txnFirstOffset = -1
		p.table.ongoing = slices.DeleteFunc(p.table.ongoing, func(o openTxn) bool { return o == txn })
		l.manager.opts.Logger.Info("Closed a transaction of which no record is left",
			"partition", l.partition, "producerId", txn.producerID, "offset", txn.firstOffset)
	}
	return nil
}

// hasBatchOf reports whether the segments have a batch of the producer in the offset range [from, to).
func (l *Log) hasBatchOf(producerID, from, to int64) (found bool, err error) {
	segments := *l.segments.Load()
	scan := l.manager.scanner()
	defer l.manager.scanners.Put(scan)
	for _, s := range segments[max(0, segments.floor(from)):] {
		if s.baseOffset >= to || found || err != nil {
			break
		}
		if s.size.Load() == 0 {
			continue
		}
		var o *openSegment
		if o, err = l.acquire(s, false); err != nil {
			break
		}
		err = o.walkFrom(scan, max(from, s.baseOffset), s.size.Load())
		for more := true; more && !found && err == nil; {
			more, err = scan.scan()
			more = more && scan.header.baseOffset < to
			found = more && scan.header.magic >= 2 && scan.header.lastOffset >= from && scan.batch.ProducerID == producerID
		}
		o.file.release()
	}
	return found, err
}

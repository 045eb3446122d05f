package cleaner

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

// cleanedTransactions tracks transactions while compaction walks a log from its start. It knows which batches belong
// to aborted transactions, and which markers can be dropped because their transaction has no batch left.
type cleanedTransactions struct {
	index producer.AbortedTxnAppender // transaction index of the cleaned segment; nil while the offset map is built

	aborted []index.AbortedTxn    // aborted transactions that the scan has not reached, by descending first offset
	ongoing map[int64]*ongoingTxn // aborted transactions that the scan is in the middle of, by producer id
	// committed has the producers that are in the middle of a transaction that is not aborted: the scan has seen one of
	// its batches, but not its marker yet.
	committed map[int64]bool
}

type ongoingTxn struct {
	txn  index.AbortedTxn
	seen bool // the scan has found a batch of this transaction
}

func newCleanedTransactions() *cleanedTransactions {
	return &cleanedTransactions{ongoing: make(map[int64]*ongoingTxn), committed: make(map[int64]bool)}
}

// addAborted adds the aborted transactions of the part of the log that is scanned next. A transaction that spans two parts is
// added twice, which is harmless.
func (c *cleanedTransactions) addAborted(txns []index.AbortedTxn) {
	c.aborted = append(c.aborted, txns...)
	slices.SortStableFunc(c.aborted, func(a, b index.AbortedTxn) int { return cmp.Compare(b.FirstOffset, a.FirstOffset) })
}

func (c *cleanedTransactions) beginAbortedUpTo(offset int64) {
	for n := len(c.aborted); n > 0 && c.aborted[n-1].FirstOffset <= offset; n-- {
		txn := c.aborted[n-1]
		c.aborted = c.aborted[:n-1]
		if known := c.ongoing[txn.ProducerID]; known == nil || known.txn.LastOffset < txn.FirstOffset {
			c.ongoing[txn.ProducerID] = &ongoingTxn{txn: txn}
		}
	}
}

// observeBatchCanDrop is called for each batch, in log order. It reports whether the batch can be dropped with all its records: a
// batch of an aborted transaction, or a marker whose transaction has no batch left.
func (c *cleanedTransactions) observeBatchCanDrop(h *protocol.RecordBatch, batch []byte) (canDiscard bool, err error) {
	c.beginAbortedUpTo(h.LastOffset())
	// If the loss of an abort marker was accepted, its transaction ends at the marker's offset all the same. Otherwise the producer's
	// later transactions would be removed as aborted.
	if known := c.ongoing[h.ProducerID]; known != nil && known.txn.LastOffset < h.BaseOffset {
		delete(c.ongoing, h.ProducerID)
	}
	if h.IsControl() {
		return c.onControlBatch(h, batch)
	}
	if !h.IsTransactional() {
		return false, nil
	}
	if txn := c.ongoing[h.ProducerID]; txn != nil {
		txn.seen = true
		return true, nil
	}
	c.committed[h.ProducerID] = true
	return false, nil
}

func (c *cleanedTransactions) onControlBatch(h *protocol.RecordBatch, batch []byte) (canDiscard bool, err error) {
	if h.RecordCount <= 0 {
		return true, nil // an earlier pass emptied this batch
	}
	typ, err := producer.ParseControlType(h, batch)
	if err != nil {
		return false, err
	}
	switch typ {
	case protocol.ControlAbort:
		txn := c.ongoing[h.ProducerID]
		delete(c.ongoing, h.ProducerID)
		if txn == nil || !txn.seen {
			return true, nil
		}
		if c.index != nil {
			return false, c.index.AppendAbortedTxn(txn.txn)
		}
		return false, nil
	case protocol.ControlCommit:
		seen := c.committed[h.ProducerID]
		delete(c.committed, h.ProducerID)
		return !seen, nil
	}
	return false, nil
}

// verifyAbortedTxns compares the transaction indexes with the markers in the log, because an index may have been wrong before it got its
// checksum. The rest of the pass uses the verified entries, not the files.
// It reads no batch of a log without aborted transactions.
func (p *cleanerPass) verifyAbortedTxns() error {
	start := p.log.CleanableSegments()[0].BaseOffset()
	aborted, err := p.log.AbortedTxnsIn(start, math.MaxInt64)
	if err != nil || len(aborted) == 0 {
		return err
	}
	v := txnVerifier{start: p.log.LocalStartOffset(), end: p.firstUncleanableOffset, aborted: map[int64][]index.AbortedTxn{}, committed: map[int64]bool{}}
	aborted = slices.DeleteFunc(aborted, func(t index.AbortedTxn) bool { return t.FirstOffset >= v.end })
	from := p.firstDirtyOffset
	v.lost = p.log.AcceptedLosses()
	for _, t := range aborted {
		if slices.ContainsFunc(v.lost, func(r segment.OffsetRange) bool { return r.From <= t.LastOffset && t.LastOffset < r.To }) {
			continue // the entry is all that is left of its marker
		}
		v.aborted[t.ProducerID] = append(v.aborted[t.ProducerID], t)
		from = min(from, t.FirstOffset)
	}
	visit := func(h *protocol.RecordBatch, batch []byte) (err error) {
		if h.IsControl() {
			h, batch, err = p.opener.Open(p.log.Config(), p.partition, h, batch)
		}
		if err != nil {
			return err
		}
		return v.observe(h, batch)
	}
	for _, s := range segmentsIn(p.log.CleanableSegments(), from, math.MaxInt64) {
		err := p.readBatches(s, 0, visit, nil)
		if errors.Is(err, segment.ErrStopScan) {
			break
		}
		if err != nil {
			return fmt.Errorf("segment %d: %w", s.BaseOffset(), err)
		}
	}
	for _, txns := range v.aborted {
		return txnMismatchError(txns[0].ProducerID, txns[0].LastOffset)
	}
	p.log = logWithVerifiedTxns{Log: p.log, aborted: aborted}
	return nil
}

// txnVerifier checks that each transaction that begins below end has the marker that the transaction indexes predict.
type txnVerifier struct {
	start     int64 // the log start offset; an entry that Apache Kafka has rebuilt need not cover the batches below it
	end       int64
	aborted   map[int64][]index.AbortedTxn // index entries whose markers are still to come, by producer id; no list is empty
	committed map[int64]bool               // producers whose open transaction has a batch that no entry covers
	lost      []segment.OffsetRange        // the accepted losses that are still to come
}

// observe is called for each batch, in log order. It returns segment.ErrStopScan when nothing is left to check.
func (v *txnVerifier) observe(h *protocol.RecordBatch, batch []byte) error {
	for len(v.lost) > 0 && v.lost[0].From <= h.BaseOffset {
		v.lost = v.lost[1:]
		clear(v.committed) // their markers may be lost
	}
	if h.BaseOffset >= v.end && len(v.aborted)+len(v.committed) == 0 {
		return segment.ErrStopScan
	}
	if !h.IsTransactional() || h.RecordCount <= 0 {
		return nil
	}
	entries := v.aborted[h.ProducerID]
	isCovered := len(entries) > 0 && entries[0].FirstOffset <= h.LastOffset()
	if !h.IsControl() {
		if !isCovered && h.LastOffset() >= v.start && h.BaseOffset < v.end {
			v.committed[h.ProducerID] = true
		}
		return nil
	}
	typ, err := producer.ParseControlType(h, batch)
	if err != nil {
		return err
	}
	isAbort := typ == protocol.ControlAbort
	if isAbort && v.committed[h.ProducerID] {
		return txnMismatchError(h.ProducerID, h.BaseOffset)
	}
	delete(v.committed, h.ProducerID)
	switch {
	case !isCovered:
	case !isAbort, entries[0].LastOffset != h.BaseOffset, len(entries) > 1 && entries[1].FirstOffset <= h.BaseOffset:
		return txnMismatchError(h.ProducerID, h.BaseOffset)
	case len(entries) == 1:
		delete(v.aborted, h.ProducerID)
	default:
		v.aborted[h.ProducerID] = entries[1:]
	}
	return nil
}

func txnMismatchError(producerID, offset int64) error {
	return fmt.Errorf("%w: it differs from the markers of producer %d at offset %d. To rebuild it, stop the broker and delete the partition's %s and %s files",
		index.ErrCorruptTxnIndex, producerID, offset, segment.IndexSuffix, segment.TxnIndexSuffix)
}

// logWithVerifiedTxns is a log whose aborted transactions come from memory.
type logWithVerifiedTxns struct {
	Log
	aborted []index.AbortedTxn
}

// AbortedTxnsIn implements [Log].
func (l logWithVerifiedTxns) AbortedTxnsIn(from, to int64) (txns []index.AbortedTxn, _ error) {
	for _, t := range l.aborted {
		if t.LastOffset >= from && t.FirstOffset < to {
			txns = append(txns, t)
		}
	}
	return txns, nil
}

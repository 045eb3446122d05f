package cleaner

import (
	"cmp"
	"slices"

	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/producer"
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
	committed map[int64]struct{}
}

type ongoingTxn struct {
	txn  index.AbortedTxn
	seen bool // the scan has found a batch of this transaction
}

func newCleanedTransactions() *cleanedTransactions {
	return &cleanedTransactions{ongoing: make(map[int64]*ongoingTxn), committed: make(map[int64]struct{})}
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
	// if the loss of an abort marker was accepted, its transaction ends at the marker's offset all the same. Otherwise the producer's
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
	c.committed[h.ProducerID] = struct{}{}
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
		_, seen := c.committed[h.ProducerID]
		delete(c.committed, h.ProducerID)
		return !seen, nil
	}
	return false, nil
}

package txn

import (
	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
)

// loader rebuilds a core from the records of its partition.
type loader struct {
	core   *core
	reader coordinator.Reader
	// lostBelow is the end of the last offsets that an operator has given up, or 0.
	lostBelow int64
}

// Load implements [coordinator.Machine].
func (l *loader) Load(batch []byte) error {
	if h, err := protocol.ParseBatch(batch); err == nil && log.IsLossBatch(&h) {
		l.lostBelow = max(l.lostBelow, h.LastOffset()+1)
	}
	l.reader.Batch(batch, func(h *protocol.RecordBatch, r *protocol.Record) error {
		if h.IsControl() {
			return nil
		}
		return l.applyRecord(r, h.BaseOffset)
	})
	return nil
}

// CountLoaded implements [coordinator.Counter].
func (l *loader) CountLoaded() {
	for _, t := range l.core.transactions {
		if t.loadedFrom < l.lostBelow {
			t.distrust()
		}
		l.core.recount(t)
	}
}

func (l *loader) applyRecord(r *protocol.Record, batchOffset int64) error {
	id, known, err := parseKey(r.Key)
	if err == nil && !known {
		err = errUnknownVersion
	}
	if err != nil {
		return err
	}
	if r.Value == nil {
		delete(l.core.transactions, id)
		return nil
	}
	m, err := parseValue(r.Value)
	if err == nil {
		m.applyPrevious(l.reader.Header(r, previousHeader))
		l.core.transactions[id] = &transaction{id: id, owner: string(l.reader.Owner(r)), idState: m, loadedFrom: batchOffset}
	}
	return err
}

// distrust ends the session of a transactional id whose newer records may be lost. Those records may have given out any epoch, and begun
// further transactions. A producer that got such an epoch again would have its batches dropped as duplicates, or commit another's records.
//
// The id gets a Prepare state, so requests wait until the Complete record is written. That record has no epoch left: it fences all
// producers, and the next one gets a new producer id. A transaction that only the lost records knew stays open in its partitions.
func (t *transaction) distrust() {
	t.isDistrusted = true
	switch {
	case t.state == PrepareCommit && t.clientVersion >= epochBump:
		// The markers keep their epoch, with which a partition rejects them if a later transaction is open.
	case t.state == PrepareCommit, t.state == CompleteCommit:
		// A marker could commit a later transaction of the same epoch, which its producer has never finished.
		t.state, t.partitions = PrepareCommit, nil
	default:
		t.state = PrepareAbort
		t.exhaustEpochs() // a partition rejects a marker with an older epoch than it has seen
	}
}

// exhaustEpochs fences every producer that has had the transactional id.
func (m *idState) exhaustEpochs() {
	m.epoch, m.lastEpoch, m.previousProducerID, m.nextProducerID = lastEpoch+1, noID, noID, noID
}

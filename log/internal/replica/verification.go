package replica

import (
	"math"
	"slices"

	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Verification protects the append of a transactional batch from a race with the end of the transaction (KIP-890).
//
// Before the append, the broker asks the transaction's coordinator whether the partition is part of the transaction. The
// transaction can end, for example by a timeout, after the coordinator has said yes and before the batch is written. The batch
// would then follow the marker, and open a new transaction that no coordinator ever ends. So a Verification begins before the
// broker asks, and lasts until the batch is in the log. A marker of the producer in that time makes it void, and the append is
// rejected.
type Verification struct {
	log        *Log
	producerID int64
	epoch      int16
	void       bool // guarded by log.mu
	isOutdated bool // it is unknown whether a marker has come; guarded by log.mu
	index      int  // position in log.verifications until End is called; guarded by log.mu
}

// BeginVerification begins the append of a producer's transactional batch. The result `open` is true if the producer already has an open
// transaction in this log. The coordinator need not be asked then. The caller passes the verification to the append and then calls End.
func (l *Log) BeginVerification(producerID int64, epoch int16) (v *Verification, open bool, err error) {
	v = &Verification{log: l, producerID: producerID, epoch: epoch}
	l.files.Mu.Lock()
	defer l.files.Mu.Unlock()
	producers, err := l.producers.StateLocked()
	if err != nil {
		return nil, false, err
	}
	v.index = len(l.verifications)
	l.verifications = append(l.verifications, v)
	return v, producers.HasOpenTransaction(producerID, epoch), nil
}

// End ends the verification. It is called after the append, or instead of it.
func (v *Verification) End() {
	v.log.files.Mu.Lock()
	defer v.log.files.Mu.Unlock()
	all := v.log.verifications
	if last := len(all) - 1; v.index <= last && all[v.index] == v {
		all[v.index], all[last].index = all[last], v.index
		v.log.verifications = slices.Delete(all, last, last+1)
	}
}

// voidVerificationsLocked is called when a marker has ended a transaction of the producer. From transaction version 2
// on, only verifications of earlier epochs become void, because the producer may already be beginning its next
// transaction with the marker's epoch.
func (l *Log) voidVerificationsLocked(marker *protocol.RecordBatch, transactionVersion int16) {
	for _, v := range l.verifications {
		if v.producerID == marker.ProducerID && (transactionVersion < 2 || v.epoch < marker.ProducerEpoch) {
			v.void = true
		}
	}
}

// voidAllVerificationsLocked voids all verifications in progress. It is called after an append or a repair that may have
// brought markers of any producer. Most of these transactions are still open, so their producers get an error that they retry.
// INVALID_TXN_STATE would end their applications.
func (l *Log) voidAllVerificationsLocked() {
	for _, v := range l.verifications {
		v.isOutdated = true
	}
}

// checkTransactionLocked rejects two kinds of batches. The first is a batch whose [Verification] is void, because it would open a
// transaction that never ends.
//
// The second is a marker that arrives late, when the producer has already begun its next transaction (KIP-1228). That marker would end the
// wrong transaction. It can be recognized from transaction version 2 on, where a marker has a higher epoch than the transaction that it
// ends: a marker is late if the open transaction has the same epoch as the marker.
func (l *Log) checkTransactionLocked(producers *producer.StateManager, h *protocol.RecordBatch, opts *AppendOptions) error {
	if v := opts.Verification; v != nil && v.log != l {
		// The partition has moved to another data directory since the verification began.
		return protocol.ErrNotLeaderOrFollower
	}
	if v := opts.Verification; v != nil && (v.void || v.producerID != h.ProducerID || v.epoch != h.ProducerEpoch) {
		return protocol.Errorf(protocol.ErrInvalidTxnState, "Record was not part of an ongoing transaction")
	}
	if v := opts.Verification; v != nil && v.isOutdated {
		return protocol.Errorf(protocol.ErrNotEnoughReplicas, "The transaction has to be verified again.")
	}
	// The epoch math.MaxInt16 cannot be raised, so a marker with that epoch may end a transaction of the same epoch (KAFKA-20090).
	raisesEpoch := h.IsControl() && opts.TransactionVersion >= 2 && h.ProducerEpoch < math.MaxInt16
	if raisesEpoch && producers.HasOpenTransaction(h.ProducerID, h.ProducerEpoch) {
		return protocol.Errorf(protocol.ErrInvalidProducerEpoch,
			"Epoch %d of the marker for producer %d is not above that of its open transaction in %v", h.ProducerEpoch, h.ProducerID, l.files.Partition)
	}
	return nil
}

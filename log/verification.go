package log

import (
	"slices"

	"github.com/barnabas-broker/barnabas/protocol"
)

// Verification covers the append of a transactional batch. It begins before the broker asks the transaction's
// coordinator whether the partition is part of the transaction, and ends when the batch is in the log. If a marker
// ends the producer's transaction in between, the verification becomes void and the append is refused. Otherwise the
// batch would open a new transaction that is never ended (KIP-890).
type Verification struct {
	log        *Log
	producerID int64
	epoch      int16
	void       bool // guarded by log.mu
	index      int  // position in log.verifications until End is called; guarded by log.mu
}

// firstSequence records the lowest sequence number seen from a producer that the log does not know yet. It covers batches
// whose verification has started and batches that were refused.
type firstSequence struct {
	epoch    int16
	sequence int32
	atMs     int64
}

// maxFirstSequences is the largest number of firstSequence entries that a log keeps.
const maxFirstSequences = 1000

// BeginVerification begins the append of a producer's transactional batch, whose first sequence is given. If open is
// true, the log already has the producer's transaction open, and the coordinator need not be asked. The caller passes
// the verification to the append and then calls End.
func (l *Log) BeginVerification(producerID int64, epoch int16, sequence int32) (v *Verification, open bool, err error) {
	v = &Verification{log: l, producerID: producerID, epoch: epoch}
	l.mu.Lock()
	defer l.mu.Unlock()
	producers, err := l.producersLocked()
	if err != nil {
		return nil, false, err
	}
	v.index = len(l.verifications)
	l.verifications = append(l.verifications, v)
	if !producers.hasProducer(producerID) {
		l.noteFirstSequenceLocked(producerID, firstSequence{epoch, sequence, l.manager.nowMs()})
	}
	return v, producers.hasOpenTransaction(producerID, epoch), nil
}

// End ends the verification. It is called after the append, or instead of it.
func (v *Verification) End() {
	v.log.mu.Lock()
	defer v.log.mu.Unlock()
	all := v.log.verifications
	if last := len(all) - 1; v.index <= last && all[v.index] == v {
		all[v.index], all[last].index = all[last], v.index
		v.log.verifications = slices.Delete(all, last, last+1)
	}
}

// NoteRefused records that the broker rejected a producer's batch with a retriable error. A log normally accepts any
// sequence number from an unknown producer. After this call it rejects the producer's later batches until the rejected one
// has been resent.
func (l *Log) NoteRefused(producerID int64, epoch int16, sequence int32) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if producers, err := l.producersLocked(); err != nil || !producers.hasProducer(producerID) {
		l.noteFirstSequenceLocked(producerID, firstSequence{epoch, sequence, l.manager.nowMs()})
	}
}

func (l *Log) noteFirstSequenceLocked(producerID int64, s firstSequence) {
	if old, ok := l.firstSequences[producerID]; ok && (old.epoch > s.epoch || (old.epoch == s.epoch && old.sequence <= s.sequence)) {
		return
	}
	if l.firstSequences == nil {
		l.firstSequences = make(map[int64]firstSequence)
	}
	// Clients can use any number of producer ids. If the map is full, evict an arbitrary entry. The producer of that entry
	// is then checked less strictly.
	for id := range l.firstSequences {
		if len(l.firstSequences) < maxFirstSequences {
			break
		}
		delete(l.firstSequences, id)
	}
	l.firstSequences[producerID] = s
}

// checkFirstSequenceLocked keeps the first batches of a new producer in order. A producer's batch may be refused because its
// transaction or its schemas could not be verified, or because it could not be written. Until that batch is sent again, this
// function refuses the producer's later batches. If one of them were accepted, the retry of the earlier batch would fail as
// out of order.
func (l *Log) checkFirstSequenceLocked(producers *ProducerStateManager, h *protocol.RecordBatch) error {
	s, ok := l.firstSequences[h.ProducerID]
	if ok && !producers.hasProducer(h.ProducerID) && h.ProducerEpoch == s.epoch && h.BaseSequence > s.sequence {
		return protocol.Errorf(protocol.ErrOutOfOrderSequenceNumber,
			"Out of order sequence number for producer %d at offset %d in partition %s: %d (incoming seq. number), %d (earliest seen sequence)",
			h.ProducerID, h.BaseOffset, l.partition, h.BaseSequence, s.sequence)
	}
	return nil
}

// expireSequencesLocked forgets the first sequences that were recorded at or before beforeMs.
func (l *Log) expireSequencesLocked(beforeMs int64) {
	for id, s := range l.firstSequences {
		if s.atMs <= beforeMs {
			delete(l.firstSequences, id)
		}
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

// voidAllVerificationsLocked voids all verifications in progress. It is called after an append that may contain markers of
// any producer.
func (l *Log) voidAllVerificationsLocked() {
	for _, v := range l.verifications {
		v.void = true
	}
}

// checkTransactionLocked refuses batches that would leave a transaction open for ever or end the wrong one. The first
// kind is a batch whose verification is void. The second is a late marker (KIP-1228): the producer has already begun
// its next transaction, with the epoch that the marker has.
func (l *Log) checkTransactionLocked(producers *ProducerStateManager, h *protocol.RecordBatch, opts *AppendOptions) error {
	if v := opts.Verification; v != nil && v.log != l {
		// The partition has moved to another data directory since the verification began. The batches that follow this
		// one must not be appended before it.
		if !producers.hasProducer(h.ProducerID) {
			l.noteFirstSequenceLocked(h.ProducerID, firstSequence{h.ProducerEpoch, h.BaseSequence, l.manager.nowMs()})
		}
		return protocol.ErrNotLeaderOrFollower
	}
	if v := opts.Verification; v != nil && (v.void || v.producerID != h.ProducerID || v.epoch != h.ProducerEpoch) {
		return protocol.Errorf(protocol.ErrInvalidTxnState, "Record was not part of an ongoing transaction")
	}
	if h.IsControl() && opts.TransactionVersion >= 2 && producers.hasOpenTransaction(h.ProducerID, h.ProducerEpoch) {
		return protocol.Errorf(protocol.ErrInvalidProducerEpoch,
			"Epoch %d of the marker for producer %d is not above that of its open transaction in %v", h.ProducerEpoch, h.ProducerID, l.partition)
	}
	if opts.Verification != nil || (len(l.firstSequences) > 0 && !h.IsTransactional()) {
		return l.checkFirstSequenceLocked(producers, h)
	}
	return nil
}

// hasProducer reports whether anything of a producer is remembered.
func (m *ProducerStateManager) hasProducer(producerID int64) bool {
	return m.table != nil && m.table.producers[producerID] != nil
}

// hasOpenTransaction reports whether the producer has a transaction open here in this epoch.
func (m *ProducerStateManager) hasOpenTransaction(producerID int64, epoch int16) bool {
	if m.table == nil {
		return false
	}
	p := m.table.producers[producerID]
	return p != nil && p.txnFirstOffset >= 0 && p.epoch == epoch
}

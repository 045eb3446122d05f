package replica

import (
	"errors"
	"hash/maphash"
	"math"
	"slices"
	"sync"

	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/log/internal/replay"
	"github.com/barnabas-broker/barnabas/protocol"
)

// ActiveProducers lists the producers that the log remembers.
func (l *Log) ActiveProducers() []producer.Active { return l.producers.ActiveProducers() }

// HasBatch reports whether an append would treat a producer's batch as a duplicate, and so would write nothing.
func (l *Log) HasBatch(h *protocol.RecordBatch) bool {
	found, _ := l.producers.Query(func(p *producer.StateManager) bool {
		_, found := p.FindDuplicate(h)
		return found
	})
	return found
}

// FirstOpenTransaction returns the first offset of the oldest transaction that has no marker in the log, or -1.
func (l *Log) FirstOpenTransaction() (int64, error) {
	return l.producers.Query((*producer.StateManager).FirstOpenTransaction)
}

// MarkCopied records that the batches below the offset end were already committed when this replica copied them, so they are history. The
// log then drops the expired producers of these batches, except those that wrote last. A replica that is in sync must not call MarkCopied
// for new batches, because it has to know every producer that its leader knows.
func (l *Log) MarkCopied(end int64) {
	l.files.Mu.Lock()
	defer l.files.Mu.Unlock()
	l.producers.MarkCopiedLocked(end)
}

// ProducersBelow returns a snapshot of the producers whose last batch lies below offset. It is for a new replica whose log begins at
// offset. That replica never gets the batches of these producers, so it would otherwise not know them.
func (l *Log) ProducersBelow(offset int64) ([]byte, error) {
	return l.producers.Query(func(p *producer.StateManager) []byte { return p.SnapshotBelow(offset) })
}

// StartWithProducers empties the log and starts it at offset, like [Log.TruncateFullyAndStartAt]. Then it loads the producers in snapshot,
// which is the result of [Log.ProducersBelow] on the log that is being copied.
func (l *Log) StartWithProducers(offset int64, snapshot []byte, leaderEpoch int32) error {
	entries, err := producer.ParseSnapshot(snapshot)
	if err == nil {
		err = l.TruncateFullyAndStartAt(offset, leaderEpoch)
	}
	if err != nil || len(entries) == 0 {
		return err
	}
	l.files.Mu.Lock()
	defer l.files.Mu.Unlock()
	p, err := l.producers.StateLocked()
	if err != nil || l.LogEndOffset() != offset {
		return err
	}
	l.producers.Seen.Store(true)
	err = p.InstallSnapshot(offset, entries, l.producers.Limit.HistoryLimit())
	return l.files.Fail("write producer snapshot", err)
}

// CountedLogOf returns a log as the census of producers sees it.
func CountedLogOf(l *Log) replay.CountedLog {
	return replay.CountedLog{Producers: &l.producers, IsFollower: func() bool { return !l.leading.Load() && l.LeaderEpoch() != NoLeaderEpoch && !l.IsFuture() }}
}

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
	void       bool // guarded by the log's lock
	isOutdated bool // it is unknown whether a marker has come; guarded by the log's lock
	index      int  // position in log.verifications until End is called; guarded by the log's lock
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

// rejectedBatches holds the base sequence of the last rejected batch of each producer and partition. It belongs to [Shared],
// because the partition may have no log yet.
//
// A log accepts any sequence from a producer that it does not know, because the producer's earlier records may have been deleted.
// But a producer has several batches in flight. Suppose that the batch with sequence 0 is rejected with a retriable error, and
// the batch with sequence 10 is then appended. Every retry of the first batch is now out of order, and its records are lost
// (KAFKA-15591).
//
// So the broker remembers the sequence of each producer's last rejected batch. While the log does not know the producer, it compares the
// sequence of each new batch with the remembered one. If the new sequence is later, the batch was in flight behind the rejected batch. It
// is rejected too, and its sequence is remembered instead. Otherwise the producer has begun its retries. It always begins with its oldest
// unacknowledged batch, so this batch is safe to append.
//
// An outdated entry only costs the producer one more retry, so entries need not expire.
type rejectedBatches struct {
	mu sync.Mutex // a leaf lock
	// The keys are hashes of rejectedKey, so that an entry's size does not depend on the topic name that a client sends. When
	// recent is full, it replaces older, whose entries are dropped.
	recent, older map[uint64]int32
	seed          maphash.Seed // set with the first entry
}

// maxRecentRejections is the largest size of rejectedBatches.recent. The protection has a limit: if at least this many rejections
// of other producers come between two batches of a producer, its entry may be dropped, and the second batch can overtake the
// first.
const maxRecentRejections = 50_000

type rejectedKey struct {
	partition  protocol.TopicPartition
	topicID    protocol.UUID // set only if partition.Topic is empty
	producerID int64
	epoch      int16
}

func (r *rejectedBatches) put(key rejectedKey, sequence int32) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.recent == nil {
		r.seed, r.recent = maphash.MakeSeed(), map[uint64]int32{}
	}
	if len(r.recent) >= maxRecentRejections {
		r.older, r.recent = r.recent, map[uint64]int32{}
	}
	r.recent[maphash.Comparable(r.seed, key)] = sequence
}

// take removes the entries of the keys, and returns their sequences.
func (r *rejectedBatches) take(keys ...rejectedKey) (sequences []int32) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.recent == nil {
		return nil
	}
	for _, key := range keys {
		hash := maphash.Comparable(r.seed, key)
		if sequence, ok := r.recent[hash]; ok {
			sequences = append(sequences, sequence)
		} else if sequence, ok := r.older[hash]; ok {
			sequences = append(sequences, sequence)
		}
		delete(r.recent, hash)
		delete(r.older, hash)
	}
	return sequences
}

// RecordRejected records that a client's records for a partition were rejected with the error cause. If the producer will retry them, the log
// then keeps its later batches from being stored first. The calls for one producer must come in the order of its batches.
//
// A request can name a topic by an id that this broker does not know yet. partition.Topic is then empty, and topicID identifies the topic.
// Otherwise topicID is ignored.
func (n *Shared) RecordRejected(partition protocol.TopicPartition, topicID protocol.UUID, records []byte, cause error) {
	if code, ok := errors.AsType[protocol.ErrorCode](cause); ok && !code.Retriable() { // an error without a code comes from the disk, and is retriable
		return
	}
	h, err := protocol.ParseRecordBatch(records)
	if err != nil || !h.HasProducerID() {
		return
	}
	key := rejectedKey{partition: partition, producerID: h.ProducerID, epoch: h.ProducerEpoch}
	if partition.Topic == "" {
		key.topicID = topicID
	}
	n.rejected.put(key, h.BaseSequence)
}

// ErrEarlierBatchMissing rejects a batch that would overtake an earlier one. It uses NOT_ENOUGH_REPLICAS, which all clients
// retry. OUT_OF_ORDER_SEQUENCE_NUMBER would be fatal for some clients if they have no earlier batch outstanding, for example
// after the topic was deleted and created again.
var ErrEarlierBatchMissing = protocol.Errorf(protocol.ErrNotEnoughReplicas, "An earlier batch of this producer may have to be retried first.")

// checkFirstBatchLocked checks a client's batch if the log does not know its producer yet. It rejects the batch if it may
// overtake an earlier batch, or if there is no memory for another producer. The caller must pass the error to
// [Shared.RecordRejected]. Otherwise the retry of the batch may be rejected again, or a later batch may overtake it.
func (l *Log) checkFirstBatchLocked(producers *producer.StateManager, h *protocol.RecordBatch, opts *AppendOptions) error {
	if opts.Origin != producer.OriginClient || !h.HasProducerID() {
		return nil
	}
	if producers.HasProducer(h.ProducerID) {
		if h.IsTransactional() && producers.NeedsOwner(h.ProducerID) { // for example, a producer known only from a marker
			return l.producers.Limit.Admit(producers, h, opts.Principal)
		}
		return nil
	}
	// An earlier batch may have been rejected before this broker knew the topic's name, so look under the topic id too.
	byName := rejectedKey{partition: l.files.Partition, producerID: h.ProducerID, epoch: h.ProducerEpoch}
	byID := byName
	byID.partition.Topic, byID.topicID = "", l.TopicID()
	rejected := l.node.rejected.take(byName, byID)
	// If the log has never had a record, it cannot have forgotten the producer, so the sequence should be 0. If it is not,
	// another broker may have rejected the producer's first batch. Reject this batch once, so that the producer begins its
	// retries.
	if len(rejected) == 0 && h.BaseOffset == 0 && h.BaseSequence != 0 {
		return ErrEarlierBatchMissing
	}
	if slices.ContainsFunc(rejected, func(sequence int32) bool { return producer.IsLaterSequence(h.BaseSequence, sequence) }) {
		return ErrEarlierBatchMissing
	}
	return l.producers.Limit.Admit(producers, h, opts.Principal)
}

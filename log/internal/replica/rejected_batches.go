package replica

import (
	"errors"
	"hash/maphash"
	"sync"

	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/protocol"
)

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

// rejectedBatches holds the base sequence of the last rejected batch of each producer and partition. It belongs to the manager,
// because the partition may have no log yet.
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
	var code protocol.ErrorCode
	if errors.As(cause, &code) && !code.Retriable() { // an error without a code comes from the disk, and is retriable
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
// [log.Manager.RecordRejected]. Otherwise the retry of the batch may be rejected again, or a later batch may overtake it.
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
	// if the log has never had a record, it cannot have forgotten the producer, so the sequence should be 0. If it is not,
	// another broker may have rejected the producer's first batch. Reject this batch once, so that the producer begins its
	// retries.
	if len(rejected) == 0 && h.BaseOffset == 0 && h.BaseSequence != 0 {
		return ErrEarlierBatchMissing
	}
	for _, sequence := range rejected {
		if producer.IsLaterSequence(h.BaseSequence, sequence) {
			return ErrEarlierBatchMissing
		}
	}
	return l.producers.Limit.Admit(producers, h, opts.Principal)
}

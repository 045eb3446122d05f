package log

import (
	"errors"
	"hash/maphash"
	"sync"

	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/protocol"
)

// A log accepts any sequence from a producer that it does not know, because the producer's earlier records may have been
// deleted. But a producer has several batches in flight. If the first is rejected with a retriable error and the second is
// appended, every retry of the first is out of order, and its records are lost (KAFKA-15591).
//
// So the broker remembers the batch that it has rejected last, and rejects the unknown producer's next batch too if that has a
// later sequence. A producer begins its retries with its oldest unacknowledged batch. The first batch that is not later than the
// one before it is therefore safe to append. An entry that is out of date costs the producer one retry, so none has to expire.

// rejectedBatches holds the base sequence of the last rejected batch of each producer and partition. It belongs to the manager,
// because the partition may have no log yet.
type rejectedBatches struct {
	mu sync.Mutex // a leaf lock
	// The keys are hashes of rejectedKey, so that an entry's size does not depend on the client. When recent is full, it
	// replaces older.
	recent, older map[uint64]int32
	seed          maphash.Seed // set with the first entry
}

// maxRecentRejections is the largest size of rejectedBatches.recent.
//
// A second batch can overtake the first if so many other batches are rejected between the two.
const maxRecentRejections = 50_000

type rejectedKey struct {
	partition  protocol.TopicPartition
	topicID    protocol.UUID // zero if the partition has a topic name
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

// NoteRejected records that a client's records for a partition were rejected with cause. If the producer will retry them, its next
// batches cannot overtake them. The calls for a producer must have the order of its batches. topicID is used only if the partition
// has no topic name, because the request has an id that this broker does not know.
func (m *Manager) NoteRejected(partition protocol.TopicPartition, topicID protocol.UUID, records []byte, cause error) {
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
	m.rejected.put(key, h.BaseSequence)
}

// errEarlierBatchMissing has a code that all clients retry. OUT_OF_ORDER_SEQUENCE_NUMBER is fatal for some if no earlier batch is
// outstanding, as when the topic was deleted and created again.
var errEarlierBatchMissing = protocol.Errorf(protocol.ErrNotEnoughReplicas, "An earlier batch of this producer may have to be retried first.")

// checkFirstBatchLocked rejects the batch of an unknown producer if it may overtake an earlier one, or must wait for memory.
// The caller must pass an error to [Manager.NoteRejected], so that the retry is accepted.
func (l *Log) checkFirstBatchLocked(producers *producer.StateManager, h *protocol.RecordBatch, opts *AppendOptions) error {
	if opts.Origin != OriginClient || !h.HasProducerID() {
		return nil
	}
	if producers.HasProducer(h.ProducerID) {
		if h.IsTransactional() && producers.NeedsOwner(h.ProducerID) { // a marker alone makes a producer known
			return l.manager.admitProducer(producers, h, opts.Principal)
		}
		return nil
	}
	byName := rejectedKey{partition: l.partition, producerID: h.ProducerID, epoch: h.ProducerEpoch}
	byID := byName
	byID.partition.Topic, byID.topicID = "", l.TopicID()
	rejected := l.manager.rejected.take(byName, byID)
	// A log that has never had a record cannot have forgotten the producer. Another broker may have rejected the first batch.
	if len(rejected) == 0 && h.BaseOffset == 0 && h.BaseSequence != 0 {
		return errEarlierBatchMissing
	}
	for _, sequence := range rejected {
		if producer.IsLaterSequence(h.BaseSequence, sequence) {
			return errEarlierBatchMissing
		}
	}
	return l.manager.admitProducer(producers, h, opts.Principal)
}

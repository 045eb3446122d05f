package rest

import (
	"maps"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/protocol"
)

// positions holds an offset for each of some partitions, with the leader epoch of the record before it or -1.
type positions map[protocol.TopicPartition]kgo.EpochOffset

// unknownOffset is the position in a partition that has no committed offset, and whose leader did not respond when the
// partition was assigned. It is not committed.
const unknownOffset = -1

func positionAt(offset int64) kgo.EpochOffset { return kgo.EpochOffset{Epoch: -1, Offset: offset} }

// byTopic converts positions to one of the forms that the Kafka client takes.
func byTopic[T any](all positions, convert func(kgo.EpochOffset) T) map[string]map[int32]T {
	out := map[string]map[int32]T{}
	for p, at := range all {
		if out[p.Topic] == nil {
			out[p.Topic] = map[int32]T{}
		}
		out[p.Topic][p.Partition] = convert(at)
	}
	return out
}

func unchanged(at kgo.EpochOffset) kgo.EpochOffset { return at }

func partitionOf(r *kgo.Record) protocol.TopicPartition {
	return protocol.TopicPartition{Topic: r.Topic, Partition: r.Partition}
}

// positionTable is the only record of which partitions a consumer has, and how far its HTTP client has read in them. The Kafka
// client does not know that, because it reads ahead. Every commit takes its offsets from here.
//
// A position changes in three ways only: set (an assignment or a seek), advance (records were sent) and remove (a rebalance).
// Any number of goroutines may use the table.
type positionTable struct {
	mu   sync.Mutex // a leaf
	next positions  // the offset of the next record for the HTTP client
	// fetched has the records that the Kafka client has delivered, and that are not sent yet. Its elements are never overwritten.
	// Invariant: the records of a partition are those that follow its position in next.
	fetched []*kgo.Record
}

// all returns a copy of the positions.
func (t *positionTable) all() positions {
	t.mu.Lock()
	defer t.mu.Unlock()
	return maps.Clone(t.next)
}

// set gives partitions their positions. It skips those that the table lacks, unless they are newly assigned.
func (t *positionTable) set(to positions, isAssignment bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.next == nil {
		t.next = positions{}
	}
	for p, at := range to {
		if _, has := t.next[p]; has || isAssignment {
			t.next[p] = at
		}
	}
	t.dropFetchedLocked(to)
}

// remove forgets partitions.
func (t *positionTable) remove(lost positions) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for p := range lost {
		delete(t.next, p)
	}
	t.dropFetchedLocked(lost)
}

func (t *positionTable) dropFetchedLocked(of positions) {
	t.fetched = slices.DeleteFunc(slices.Clone(t.fetched), func(r *kgo.Record) bool {
		_, isNamed := of[partitionOf(r)]
		return isNamed
	})
}

// addFetched appends the records of a poll. No rebalance and no seek may happen between the poll and this call.
func (t *positionTable) addFetched(records []*kgo.Record) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.fetched) == 0 {
		t.fetched = records
		return
	}
	t.fetched = append(t.fetched, records...)
}

// unsent returns the records that are next for the HTTP client. The caller must not change the slice.
func (t *positionTable) unsent() []*kgo.Record {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.fetched
}

// advance moves the positions past the first records of an earlier result of unsent. It skips the records that a rebalance
// has dropped since then.
func (t *positionTable) advance(sent []*kgo.Record) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for n, r := range sent {
		if len(t.fetched) == 0 || t.fetched[0] != r {
			continue
		}
		t.fetched = t.fetched[1:]
		if n+1 == len(sent) || partitionOf(sent[n+1]) != partitionOf(r) {
			t.next[partitionOf(r)] = kgo.EpochOffset{Epoch: r.LeaderEpoch, Offset: r.Offset + 1}
		}
	}
	if len(t.fetched) == 0 {
		t.fetched = nil // frees the records
	}
}

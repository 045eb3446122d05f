package replication

import (
	"iter"
	"sync"
)

// topicTraffic holds the counters of one topic. Each partition has its own [Traffic], so that the partitions of a busy topic do
// not contend for the same memory. The counters of a partition stay when it leaves the broker, because the topic's sums would
// otherwise decrease.
type topicTraffic struct {
	mu         sync.Mutex // a leaf; requests do not take it
	partitions []*Traffic // by partition number; nil for those never hosted here
}

// of returns the counters of a partition. The partition number must not be negative.
func (t *topicTraffic) of(partition int32) *Traffic {
	t.mu.Lock()
	defer t.mu.Unlock()
	for int(partition) >= len(t.partitions) {
		t.partitions = append(t.partitions, nil)
	}
	if t.partitions[partition] == nil {
		t.partitions[partition] = new(Traffic)
	}
	return t.partitions[partition]
}

func (t *topicTraffic) sum() *Traffic {
	t.mu.Lock()
	defer t.mu.Unlock()
	sum := new(Traffic)
	for _, p := range t.partitions {
		if p == nil {
			continue
		}
		sum.MessagesIn.Add(p.MessagesIn.Load())
		sum.BytesIn.Add(p.BytesIn.Load())
		sum.BytesOut.Add(p.BytesOut.Load())
		sum.ReplicationBytesIn.Add(p.ReplicationBytesIn.Load())
		sum.ReplicationBytesOut.Add(p.ReplicationBytesOut.Load())
		sum.Produces.Add(p.Produces.Load())
		sum.FailedProduces.Add(p.FailedProduces.Load())
		sum.Fetches.Add(p.Fetches.Load())
		sum.FailedFetches.Add(p.FailedFetches.Load())
	}
	return sum
}

// TrafficByTopic yields the name of each hosted topic with the sums of its counters, in no order. They count from the time
// when the broker began to host the topic.
func (m *Manager) TrafficByTopic() iter.Seq2[string, *Traffic] {
	return func(yield func(string, *Traffic) bool) {
		for name, t := range m.topics.All() {
			if !yield(name, t.traffic.sum()) {
				return
			}
		}
	}
}

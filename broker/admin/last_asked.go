package admin

import (
	"iter"

	"github.com/barnabas-broker/barnabas/protocol"
)

// requestedTopic is a topic of a request, with the requested partitions and a value for each.
type requestedTopic[V any] struct {
	name       string
	partitions []requestedPartition[V]
}

type requestedPartition[V any] struct {
	index int32
	value V
}

// dedupeRequestedPartitions returns the topics and partitions of a request in response order, as on Apache. A partition that the request
// names more than once keeps the position of its first occurrence and the value of its last.
func dedupeRequestedPartitions[V any](asked iter.Seq2[protocol.TopicPartition, V]) (topics []requestedTopic[V]) {
	type place struct{ topic, partition int }
	byTopic, places := map[string]int{}, map[protocol.TopicPartition]place{}
	for tp, v := range asked {
		at, known := places[tp]
		if !known {
			t, ok := byTopic[tp.Topic]
			if !ok {
				t = len(topics)
				byTopic[tp.Topic] = t
				topics = append(topics, requestedTopic[V]{name: tp.Topic})
			}
			at = place{t, len(topics[t].partitions)}
			places[tp] = at
			topics[t].partitions = append(topics[t].partitions, requestedPartition[V]{index: tp.Partition})
		}
		topics[at.topic].partitions[at.partition].value = v
	}
	return topics
}

package txn

import (
	"cmp"
	"slices"

	"github.com/barnabas-broker/barnabas/protocol"
)

// TopicPartitions is some partitions of one topic, in ascending order.
type TopicPartitions struct {
	Topic      string
	Partitions []int32
}

// partitionSet is the partitions of a transaction, by topic. It is immutable: adding to it
// makes a new one, which shares what has not changed.
type partitionSet []TopicPartitions

func (s partitionSet) find(topic string) (int, bool) {
	return slices.BinarySearchFunc(s, topic, func(t TopicPartitions, name string) int { return cmp.Compare(t.Topic, name) })
}

func (s partitionSet) has(p protocol.TopicPartition) bool {
	i, ok := s.find(p.Topic)
	if !ok {
		return false
	}
	_, ok = slices.BinarySearch(s[i].Partitions, p.Partition)
	return ok
}

func (s partitionSet) hasAll(list []protocol.TopicPartition) bool {
	for _, p := range list {
		if !s.has(p) {
			return false
		}
	}
	return true
}

// with returns a new set that also contains the partitions in the list.
func (s partitionSet) with(list ...protocol.TopicPartition) partitionSet {
	out := slices.Clone(s)
	for _, p := range list {
		i, ok := out.find(p.Topic)
		if !ok {
			out = slices.Insert(out, i, TopicPartitions{Topic: p.Topic, Partitions: []int32{p.Partition}})
			continue
		}
		if at, ok := slices.BinarySearch(out[i].Partitions, p.Partition); !ok {
			old := out[i].Partitions
			partitions := make([]int32, 0, len(old)+1)
			partitions = append(append(append(partitions, old[:at]...), p.Partition), old[at:]...)
			out[i].Partitions = partitions
		}
	}
	return out
}

// without returns the set without one partition.
func (s partitionSet) without(p protocol.TopicPartition) partitionSet {
	i, ok := s.find(p.Topic)
	if !ok {
		return s
	}
	at, ok := slices.BinarySearch(s[i].Partitions, p.Partition)
	if !ok {
		return s
	}
	if len(s) == 1 && len(s[0].Partitions) == 1 {
		return nil // an empty slice would keep its array
	}
	out := slices.Clone(s)
	if len(out[i].Partitions) == 1 {
		return slices.Delete(out, i, i+1)
	}
	out[i].Partitions = slices.Delete(slices.Clone(out[i].Partitions), at, at+1)
	return out
}

// all lists the set's partitions.
func (s partitionSet) all() []protocol.TopicPartition {
	var list []protocol.TopicPartition
	for _, t := range s {
		for _, p := range t.Partitions {
			list = append(list, protocol.TopicPartition{Topic: t.Topic, Partition: p})
		}
	}
	return list
}

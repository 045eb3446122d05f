package group

import (
	"cmp"
	"container/heap"
	"slices"

	"github.com/barnabas-broker/barnabas/protocol"
)

// Names of the assignors that a member can ask for.
const (
	uniformAssignor = "uniform"
	rangeAssignor   = "range"
)

// consumerSubscription is the input of the assignors for one member: the topics that it subscribes to and that exist.
type consumerSubscription struct {
	member *memberBase[topicPartition, partitionSet] // the member whose target assignment is computed
	topics []subscribedTopic
}

// assignRanges gives every member a contiguous range of the partitions of each of its topics. The subscriptions are sorted
// by member id.
func assignRanges(subscriptions []consumerSubscription) {
	byTopic := map[subscribedTopic][]*memberBase[topicPartition, partitionSet]{}
	for _, s := range subscriptions {
		s.member.target = partitionSet{}
		for _, t := range s.topics {
			byTopic[t] = append(byTopic[t], s.member)
		}
	}
	for t, members := range byTopic {
		next, count := int32(0), int32(len(members))
		for i, m := range members {
			run := t.partitions / count
			if int32(i) < t.partitions%count {
				run++
			}
			for range run {
				m.target[topicPartition{t.id, next}] = struct{}{}
				next++
			}
		}
	}
}

// assignUniformly spreads the partitions over the members as evenly as their subscriptions allow, and leaves as many
// partitions as it can with their current owners.
func assignUniformly(subscriptions []consumerSubscription) {
	var topics []topicOwners
	index := map[subscribedTopic]int{}
	for i, s := range subscriptions {
		for _, t := range s.topics {
			n, ok := index[t]
			if !ok {
				n = len(topics)
				index[t] = n
				topics = append(topics, topicOwners{topic: t, owners: slices.Repeat([]int{-1}, int(t.partitions))})
			}
			topics[n].subscribers = append(topics[n].subscribers, i)
		}
	}
	slices.SortFunc(topics, func(a, b topicOwners) int { return slices.Compare(a.topic.id[:], b.topic.id[:]) })
	byID := make(map[protocol.UUID]*topicOwners, len(topics))
	for i := range topics {
		byID[topics[i].topic.id] = &topics[i]
	}

	// First, each member keeps its current partitions, as long as it is still subscribed to their topic.
	load := make([]int, len(subscriptions))
	for i, s := range subscriptions {
		for p := range s.member.target {
			t := byID[p.topic]
			if t == nil || p.partition >= t.topic.partitions || t.owners[p.partition] >= 0 {
				continue
			}
			if _, wanted := slices.BinarySearch(t.subscribers, i); wanted {
				t.owners[p.partition] = i
				load[i]++
			}
		}
	}
	// Then give each free partition to the subscriber that has the fewest.
	for i := range topics {
		t := &topics[i]
		if !slices.Contains(t.owners, -1) {
			continue
		}
		least := newLoadHeap(load, t.subscribers)
		for n, owner := range t.owners {
			if owner < 0 {
				t.owners[n] = least.first()
				least.addLoad(t.owners[n], 1)
			}
		}
	}
	// Last, move partitions from subscribers that have more to subscribers that have fewer. Each move makes the loads
	// more equal, so the loop ends.
	for moved := true; moved; {
		moved = false
		for i := range topics {
			t := &topics[i]
			least := newLoadHeap(load, t.subscribers)
			for n := len(t.owners) - 1; n >= 0; n-- {
				if from, to := t.owners[n], least.first(); load[from] > load[to]+1 {
					t.owners[n] = to
					least.addLoad(from, -1)
					least.addLoad(to, 1)
					moved = true
				}
			}
		}
	}
	for _, s := range subscriptions {
		s.member.target = partitionSet{}
	}
	for _, t := range topics {
		for n, owner := range t.owners {
			subscriptions[owner].member.target[topicPartition{t.topic.id, int32(n)}] = struct{}{}
		}
	}
}

// topicOwners holds the subscribers of a topic and the owners of its partitions. Both are identified by their index in the
// slice of subscriptions.
type topicOwners struct {
	topic       subscribedTopic
	subscribers []int // ascending
	owners      []int // indexed by partition; -1 if the partition has no owner
}

// loadHeap is a heap of subscribers, ordered by their number of partitions and then by index.
type loadHeap struct {
	load     []int // the number of partitions of each member, by subscription index
	heap     []int // subscribers of one topic
	position map[int]int
}

func newLoadHeap(load, subscribers []int) *loadHeap {
	l := &loadHeap{load: load, heap: slices.Clone(subscribers), position: make(map[int]int, len(subscribers))}
	slices.SortFunc(l.heap, l.compare) // a sorted list is a heap
	for i, s := range l.heap {
		l.position[s] = i
	}
	return l
}

func (l *loadHeap) compare(a, b int) int {
	return cmp.Or(cmp.Compare(l.load[a], l.load[b]), cmp.Compare(a, b))
}

func (l *loadHeap) first() int { return l.heap[0] }

// addLoad adds to the load of a subscriber.
func (l *loadHeap) addLoad(subscriber, by int) {
	l.load[subscriber] += by
	heap.Fix(l, l.position[subscriber])
}

// Len implements heap.Interface.
func (l *loadHeap) Len() int { return len(l.heap) }

// Less implements heap.Interface.
func (l *loadHeap) Less(i, j int) bool { return l.compare(l.heap[i], l.heap[j]) < 0 }

// Swap implements heap.Interface.
func (l *loadHeap) Swap(i, j int) {
	l.heap[i], l.heap[j] = l.heap[j], l.heap[i]
	l.position[l.heap[i]], l.position[l.heap[j]] = i, j
}

// Push implements heap.Interface. Nothing is added.
func (l *loadHeap) Push(any) {}

// Pop implements heap.Interface. Nothing is removed.
func (l *loadHeap) Pop() any { return nil }

package balance

import (
	"cmp"
	"slices"
)

// leastLoadSlack is the smallest difference in load between two brokers, in bytes, that is worth a move.
const leastLoadSlack = 256 << 20

// loadBalancer evens out the load of brokers. It only makes swaps: a busy broker gives a busy partition to another broker
// and takes a quieter one in return. The partition counts therefore stay even, in total and for each topic. Depending on the
// function give, a swap exchanges either replicas or preferred leaderships.
type loadBalancer struct {
	plan *Plan
	load map[int32]int64 // the load of each broker

	// In the functions below, i and j are indexes into plan.partitions. mayGive reports whether partition i can be handed
	// from one broker to another, and give hands it over.
	mayGive func(i int, from, to int32) bool
	give    func(i int, from, to int32)
	// count returns the number of partitions that the given broker has in partition i's topic.
	count func(i int, id int32) int
	// allows reports whether the two brokers may swap partitions i and j. If it is nil, every swap is allowed.
	allows func(i, j int, from, to int32) bool
}

// levelLoads makes exchanges until no two brokers differ by more than a fifth of the mean load, or until no exchange helps.
func (b *loadBalancer) levelLoads() {
	var brokers []int32
	var mean int64
	for _, broker := range b.plan.brokers {
		brokers = append(brokers, broker.ID)
		mean += b.load[broker.ID] / int64(len(b.plan.brokers))
	}
	slack := max(mean/5, leastLoadSlack)
	var busy []int // the partitions with enough load to be worth moving
	for i := range b.plan.partitions {
		if b.plan.partitions[i].Load >= slack/4 {
			busy = append(busy, i)
		}
	}
	once := func() bool {
		slices.SortFunc(brokers, func(x, y int32) int { return cmp.Or(cmp.Compare(b.load[x], b.load[y]), cmp.Compare(x, y)) })
		for _, from := range slices.Backward(brokers) {
			for _, to := range brokers {
				if b.load[from]-b.load[to] > slack && b.swapBestPair(busy, from, to, slack/4) {
					return true
				}
			}
		}
		return false
	}
	// Each exchange reduces the difference between two brokers, so the loop would end without the limit. The limit only
	// bounds the running time.
	for n := 0; n < 20*len(brokers) && once(); n++ {
	}
}

// swapBestPair swaps the pair of partitions that brings the loads of the two brokers closest together, and reports whether it
// made a swap. It makes none unless the higher of the two loads falls by at least leastGain bytes.
func (b *loadBalancer) swapBestPair(busy []int, from, to int32, leastGain int64) bool {
	partitions, difference := b.plan.partitions, b.load[from]-b.load[to]
	busy = slices.DeleteFunc(slices.Clone(busy), func(i int) bool { return !b.mayGive(i, from, to) })
	if len(busy) == 0 {
		return false
	}
	given, taken, best := -1, -1, leastGain-1
	for j := range partitions {
		if !b.mayGive(j, to, from) {
			continue
		}
		for _, i := range busy {
			moved := partitions[i].Load - partitions[j].Load
			gain := min(moved, difference-moved)
			if gain <= best {
				continue
			}
			topicsStayEven := partitions[i].Topic == partitions[j].Topic || (b.count(i, from) > b.count(i, to) && b.count(j, to) > b.count(j, from))
			if topicsStayEven && (b.allows == nil || b.allows(i, j, from, to)) {
				given, taken, best = i, j, gain
			}
		}
	}
	if given < 0 {
		return false
	}
	b.give(given, from, to)
	b.give(taken, to, from)
	moved := partitions[given].Load - partitions[taken].Load
	b.load[from] -= moved
	b.load[to] += moved
	return true
}

// evenLoad swaps replicas until all brokers have about the same write load. A swap is allowed only if the disk usage of each
// broker stays within b.slack of the mean, or at least gets no further from the mean.
func (b *replicaBalancer) evenLoad() {
	partitions := b.plan.partitions
	load := map[int32]int64{}
	for _, t := range partitions {
		for _, id := range t.Replicas {
			load[id] += t.Load
		}
	}
	mayGet := func(id int32, bytes int64) bool {
		return abs(b.bytes[id]+bytes-b.mean) <= max(b.slack, abs(b.bytes[id]-b.mean))
	}
	(&loadBalancer{plan: b.plan, load: load, mayGive: b.mayMove, give: b.move,
		count: func(i int, id int32) int { return b.counts[b.topicOf[i]][id] },
		allows: func(i, j int, from, to int32) bool {
			moved := partitions[i].Size - partitions[j].Size
			return mayGet(from, -moved) && mayGet(to, moved)
		},
	}).levelLoads()
}

// evenLeaderLoad swaps preferred leaders until the partitions that each broker leads have about the same total load. This
// matters because a leader does more work than a follower: it also serves the partition's followers and consumers.
// preferred[topic][broker] is the number of the topic's partitions that have the broker as their preferred leader.
func (p *Plan) evenLeaderLoad(preferred map[string]map[int32]int) {
	(&loadBalancer{plan: p, load: p.LeaderLoad(),
		mayGive: func(i int, from, to int32) bool {
			t := &p.partitions[i]
			return !t.Moving && slices.Contains(t.Replicas, to) && t.Replicas[0] == from
		},
		give: func(i int, from, to int32) {
			t := &p.partitions[i]
			preferred[t.Topic][from]--
			preferred[t.Topic][to]++
			p.setPreferredLeader(t, to)
		},
		count: func(i int, id int32) int { return preferred[p.partitions[i].Topic][id] },
	}).levelLoads()
}

// LeaderLoad returns the load of the partitions that each broker is the preferred leader of.
func (p *Plan) LeaderLoad() map[int32]int64 {
	load := map[int32]int64{}
	for _, t := range p.partitions {
		if len(t.Replicas) > 0 {
			load[t.Replicas[0]] += t.Load
		}
	}
	return load
}

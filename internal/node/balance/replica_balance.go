package balance

import (
	"cmp"
	"slices"
)

// replicaBalancer plans replica moves that give all brokers an equal share. It works toward four goals in order, and a later goal
// never undoes an earlier one:
//
//  1. Each topic has about the same number of replicas on every broker, so that its load is spread.
//  2. All brokers store about the same number of bytes, so that a new broker takes its share of the data.
//  3. All brokers have about the same number of replicas, whatever their sizes.
//  4. All brokers have about the same write load; see [loadBalancer].
//
// Before these steps, replicas of a partition that share a rack are moved to racks that have fewer replicas of that
// partition. No move reduces the number of racks that a partition spans.
type replicaBalancer struct {
	plan    *Plan
	brokers []int32 // the brokers that may receive replicas
	bytes   map[int32]int64
	mean    int64   // the average bytes per broker, which is the target for each broker
	slack   int64   // how many bytes a broker may be above or below mean
	topics  [][]int // the partitions of each topic, as indexes into plan.partitions
	topicOf []int   // the topic of each partition, as an index into topics
	// counts[topic][broker] is the number of replicas of the topic on the broker. topic is an index into topics.
	counts []map[int32]int
}

// leastSlack is the minimum of replicaBalancer.slack, in bytes. Logs change their size all the time, so smaller differences are not
// worth a copy.
const leastSlack = 1 << 20

func newReplicaBalancer(p *Plan) *replicaBalancer {
	b := &replicaBalancer{plan: p, bytes: map[int32]int64{}, topicOf: make([]int, len(p.partitions))}
	for _, broker := range p.brokers {
		b.brokers = append(b.brokers, broker.ID)
	}
	byName := map[string]int{}
	for i := range p.partitions {
		t := &p.partitions[i]
		topic, known := byName[t.Topic]
		if !known {
			topic = len(b.topics)
			byName[t.Topic] = topic
			b.topics, b.counts = append(b.topics, nil), append(b.counts, map[int32]int{})
		}
		b.topics[topic], b.topicOf[i] = append(b.topics[topic], i), topic
		for _, id := range t.Replicas {
			b.counts[topic][id]++
			b.bytes[id] += t.Size
		}
	}
	for _, id := range b.brokers {
		b.mean += b.bytes[id] / int64(len(b.brokers))
	}
	b.slack = max(b.mean/20, leastSlack)
	return b
}

// BalanceReplicas adds the moves that balance the brokers to the plan. It evens out each topic first, then disk usage,
// replica counts and load; replicaBalancer explains these goals.
func (p *Plan) BalanceReplicas() {
	b := newReplicaBalancer(p)
	for i := range p.partitions {
		for b.spreadAcrossRacksOnce(i) {
		}
	}
	for topic := range b.topics {
		b.evenTopic(topic)
	}
	b.evenBytes()
	b.evenCounts()
	b.evenLoad()
}

// mayMove reports whether the replica of partition i may move from one broker to another. The partition must not be in a
// reassignment, the destination must not have a replica of it, and the move must not make rack sharing worse.
func (b *replicaBalancer) mayMove(i int, from, to int32) bool {
	t := &b.plan.partitions[i]
	return !t.Moving && slices.Contains(t.Replicas, from) && !slices.Contains(t.Replicas, to) &&
		b.plan.countReplicasInRack(t, from, to) <= b.plan.countReplicasInRack(t, from, from)
}

func (b *replicaBalancer) move(i int, from, to int32) {
	t := &b.plan.partitions[i]
	b.plan.moveReplica(t, from, to)
	b.counts[b.topicOf[i]][from]--
	b.counts[b.topicOf[i]][to]++
	b.bytes[from] -= t.Size
	b.bytes[to] += t.Size
}

// spreadAcrossRacksOnce moves one replica of partition i to a rack that has at least two fewer replicas of that partition than the
// replica's current rack. It reports whether it found such a move. Replicas end up in the same rack when a lost broker is
// replaced while no other broker in its rack is available. Among the possible moves, spreadAcrossRacksOnce prefers the one that leaves
// the topic most evenly spread.
func (b *replicaBalancer) spreadAcrossRacksOnce(i int) bool {
	t, counts := &b.plan.partitions[i], b.counts[b.topicOf[i]]
	var best []int // the rank of the best move; higher is better
	var bestFrom, bestTo int32
	for _, from := range t.Replicas {
		shared := b.plan.countReplicasInRack(t, from, from)
		if shared == 0 || !b.plan.isEligibleBroker(from) {
			continue
		}
		for _, to := range b.brokers {
			gain := shared - b.plan.countReplicasInRack(t, from, to)
			if gain <= 0 || b.plan.racks[to] == "" || !b.mayMove(i, from, to) {
				continue
			}
			rank := []int{gain, counts[from] - counts[to], b.plan.replicas[from] - b.plan.replicas[to], oneIf(from != t.Replicas[0])}
			if slices.Compare(rank, best) > 0 {
				best, bestFrom, bestTo = rank, from, to
			}
		}
	}
	if best != nil {
		b.move(i, bestFrom, bestTo)
	}
	return best != nil
}

// evenTopic moves replicas of a topic until the numbers of its replicas on any two brokers differ by at most one.
func (b *replicaBalancer) evenTopic(topic int) {
	counts := b.counts[topic]
	var replicas int
	var size int64
	for _, i := range b.topics[topic] {
		replicas += len(b.plan.partitions[i].Replicas)
		size += b.plan.partitions[i].Size * int64(len(b.plan.partitions[i].Replicas))
	}
	average := size / int64(max(replicas, 1))
	for moved := true; moved; {
		moved = false
		next := map[[2]int32]int{} // for each (from, to) pair of brokers, where to resume the search for a partition
		for b.evenTopicOnce(topic, counts, average, next) {
			moved = true
		}
	}
}

// choices is how many candidate partitions evenTopicOnce compares to find the one closest to the topic's average size.
const choices = 16

func (b *replicaBalancer) evenTopicOnce(topic int, counts map[int32]int, average int64, next map[[2]int32]int) bool {
	order := slices.SortedFunc(slices.Values(b.brokers), func(x, y int32) int {
		return cmp.Or(cmp.Compare(counts[x], counts[y]), cmp.Compare(b.bytes[x], b.bytes[y]), cmp.Compare(x, y))
	})
	for _, to := range order {
		for _, from := range slices.Backward(order) {
			if counts[from]-counts[to] < 2 {
				break
			}
			// Choose a partition of about average size, so that a new broker gets neither all the large ones nor all the
			// small ones.
			pair, best, found := [2]int32{from, to}, -1, 0
			for n := next[pair]; n < len(b.topics[topic]) && found < choices; n++ {
				i := b.topics[topic][n]
				if !b.mayMove(i, from, to) {
					if found == 0 {
						next[pair] = n + 1
					}
					continue
				}
				found++
				if best < 0 || abs(b.plan.partitions[i].Size-average) < abs(b.plan.partitions[best].Size-average) {
					best = i
				}
			}
			if best >= 0 {
				b.move(best, from, to)
				return true
			}
		}
	}
	return false
}

func abs(n int64) int64 { return max(n, -n) }

// evenBytes moves data from brokers that have more than their share to brokers that have less.
func (b *replicaBalancer) evenBytes() {
	// Each transfer reduces the difference between two brokers, so the loop would end without the limit. The limit only
	// bounds the running time.
	for range 20 * len(b.brokers) {
		if !b.transferBytesOnce() {
			return
		}
	}
}

func (b *replicaBalancer) transferBytesOnce() bool {
	order := slices.SortedFunc(slices.Values(b.brokers), func(x, y int32) int { return cmp.Or(cmp.Compare(b.bytes[x], b.bytes[y]), cmp.Compare(x, y)) })
	for _, to := range order {
		for _, from := range slices.Backward(order) {
			over, under := b.bytes[from]-b.mean, b.mean-b.bytes[to]
			if over+under <= b.slack {
				break
			}
			if over <= b.slack && under <= b.slack {
				continue
			}
			amount := min(over, under)
			if amount < b.slack { // one of the two brokers already has its share: move half of the difference
				amount = (over + under) / 2
			}
			if b.transferBytes(from, to, amount) {
				return true
			}
		}
	}
	return false
}

// transferBytes moves about amount bytes from one broker to another. It first tries to move single replicas, where that keeps
// their topics evenly spread. If there is no such replica, it exchanges large partitions for smaller ones of the same topic.
func (b *replicaBalancer) transferBytes(from, to int32, amount int64) (moved bool) {
	var here, there []int
	for i := range b.plan.partitions {
		if b.mayMove(i, from, to) {
			here = append(here, i)
		} else if b.mayMove(i, to, from) {
			there = append(there, i)
		}
	}
	size := func(i int) int64 { return b.plan.partitions[i].Size }
	slices.SortStableFunc(here, func(x, y int) int { return cmp.Compare(size(y), size(x)) })
	// A move may be up to 1.5 times the amount that is left to move. It then overshoots, but still leaves a smaller
	// imbalance than before.
	fits := func(n, left int64) bool { return n > 0 && n <= left+left/2 }
	rest := b.slack / 4
	for _, i := range here {
		counts := b.counts[b.topicOf[i]]
		if amount > rest && fits(size(i), amount) && counts[from] > counts[to] {
			b.move(i, from, to)
			amount -= size(i)
			moved = true
		}
	}
	if moved || amount <= rest {
		return moved
	}
	smaller := map[int][]int{} // partitions on the other broker, by topic
	for _, i := range there {
		smaller[b.topicOf[i]] = append(smaller[b.topicOf[i]], i)
	}
	for _, list := range smaller {
		slices.SortStableFunc(list, func(x, y int) int { return cmp.Compare(size(x), size(y)) })
	}
	for _, i := range here {
		list := smaller[b.topicOf[i]]
		// Swap partition i for the smallest partition of the same topic that keeps the net transfer at or below amount
		// bytes.
		n, _ := slices.BinarySearchFunc(list, size(i)-amount, func(other int, wanted int64) int { return cmp.Compare(size(other), wanted) })
		if n == len(list) || amount <= rest || !fits(size(i)-size(list[n]), amount) || size(i)-size(list[n]) < rest {
			continue
		}
		b.move(i, from, to)
		b.move(list[n], to, from)
		amount -= size(i) - size(list[n])
		smaller[b.topicOf[i]] = slices.Delete(list, n, n+1)
		moved = true
	}
	return moved
}

// evenCounts moves replicas from brokers with many replicas to brokers with few. It skips moves that would unbalance a topic
// or the brokers' disk usage.
func (b *replicaBalancer) evenCounts() {
	next := map[[2]int32]int{}
	for b.evenCountsOnce(next) {
	}
}

func (b *replicaBalancer) evenCountsOnce(next map[[2]int32]int) bool {
	replicas := b.plan.replicas
	order := slices.SortedFunc(slices.Values(b.brokers), func(x, y int32) int { return cmp.Or(cmp.Compare(replicas[x], replicas[y]), cmp.Compare(x, y)) })
	for _, to := range order {
		for _, from := range slices.Backward(order) {
			if replicas[from]-replicas[to] < 2 {
				break
			}
			pair := [2]int32{from, to}
			for i := next[pair]; i < len(b.plan.partitions); i++ {
				next[pair] = i + 1
				counts, size := b.counts[b.topicOf[i]], b.plan.partitions[i].Size
				if counts[from] > counts[to] && b.mayMove(i, from, to) &&
					(b.bytes[to]+size <= b.bytes[from] || (b.bytes[to]+size <= b.mean+b.slack && b.bytes[from]-size >= b.mean-b.slack)) {
					b.move(i, from, to)
					return true
				}
			}
		}
	}
	return false
}

// BalanceLeaders changes the order of replicas until each broker is the preferred leader of about as many partitions as any
// other, in each topic and in total. Then it evens out the load (bytes recently written) of the partitions that each broker
// leads. It never makes a broker that is drained or down a preferred leader.
func (p *Plan) BalanceLeaders() {
	preferred := map[string]map[int32]int{}
	for i := range p.partitions {
		if t := &p.partitions[i]; len(t.Replicas) > 0 {
			if preferred[t.Topic] == nil {
				preferred[t.Topic] = map[int32]int{}
			}
			preferred[t.Topic][t.Replicas[0]]++
		}
	}
	for changed := true; changed; {
		changed = false
		for i := range p.partitions {
			t := &p.partitions[i]
			if t.Moving || len(t.Replicas) == 0 {
				continue
			}
			inTopic, first := preferred[t.Topic], t.Replicas[0]
			candidates := slices.DeleteFunc(slices.Clone(t.Replicas), func(id int32) bool { return id != first && !p.isEligibleBroker(id) })
			least := slices.MinFunc(candidates, func(a, b int32) int {
				return cmp.Or(cmp.Compare(inTopic[a], inTopic[b]), cmp.Compare(p.preferred[a], p.preferred[b]))
			})
			// The outer loop terminates: each change makes this topic or the totals more even, and makes no topic less even.
			if d := inTopic[first] - inTopic[least]; d > 1 || (d == 1 && p.preferred[first]-p.preferred[least] > 1) {
				inTopic[first]--
				inTopic[least]++
				p.setPreferredLeader(t, least)
				changed = true
			}
		}
	}
	p.evenLeaderLoad(preferred)
}

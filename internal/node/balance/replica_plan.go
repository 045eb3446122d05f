package balance

import (
	"cmp"
	"slices"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// Plan changes the replicas of a cluster's partitions, step by step. It does no I/O, and is not safe for concurrent use.
type Plan struct {
	brokers    []ops.Broker // the live brokers that may receive replicas
	racks      map[int32]string
	partitions []ops.Partition // all partitions, with Replicas as planned so far
	before     [][]int32       // before[i] holds the current replicas of partitions[i]
	replicas   map[int32]int   // number of replicas by broker
	preferred  map[int32]int   // by broker, the number of partitions that prefer it as leader
	gets       map[int32]int64 // by broker, the bytes of the replicas that replace has given to it
	// fits reports whether a broker has room for a replica of t. The default function always returns true.
	fits func(t *ops.Partition, id int32) bool
}

// NewPlan starts a plan in which the excluded brokers get no new replicas.
func NewPlan(brokers []ops.Broker, partitions []ops.Partition, excluded ...int32) *Plan {
	p := &Plan{racks: map[int32]string{}, partitions: slices.Clone(partitions), replicas: map[int32]int{}, preferred: map[int32]int{},
		gets: map[int32]int64{}, fits: func(*ops.Partition, int32) bool { return true }}
	for _, b := range brokers {
		p.racks[b.ID] = b.Rack
		if b.Live && !slices.Contains(excluded, b.ID) {
			p.brokers = append(p.brokers, b)
		}
	}
	for i := range p.partitions {
		replicas := p.partitions[i].Replicas
		p.before = append(p.before, replicas)
		p.partitions[i].Replicas = slices.Clone(replicas)
		for _, id := range replicas {
			p.replicas[id]++
		}
		if len(replicas) > 0 {
			p.preferred[replicas[0]]++
		}
	}
	return p
}

// Partition returns the partition at index i of the list that was given to NewPlan, with its replicas as planned so far.
func (p *Plan) Partition(i int) *ops.Partition { return &p.partitions[i] }

// UsableBrokers returns the number of brokers that may receive replicas.
func (p *Plan) UsableBrokers() int { return len(p.brokers) }

// Moves returns the differences between the present replicas and the planned ones.
func (p *Plan) Moves() []ops.Move {
	moves := []ops.Move{}
	for i := range p.partitions {
		if t := &p.partitions[i]; !slices.Equal(t.Replicas, p.before[i]) {
			moves = append(moves, ops.Move{Topic: t.Topic, Partition: t.Partition, To: t.Replicas, From: p.before[i]})
		}
	}
	return moves
}

// moveReplica moves a replica to another broker. The order of the replicas stays the same.
func (p *Plan) moveReplica(t *ops.Partition, from, to int32) {
	i := slices.Index(t.Replicas, from)
	t.Replicas[i] = to
	p.replicas[from]--
	p.replicas[to]++
	p.gets[to] += t.Size
	if i == 0 {
		p.preferred[from]--
		p.preferred[to]++
	}
}

// setPreferredLeader makes broker id the preferred leader of t, by swapping it to the front of the replica list.
func (p *Plan) setPreferredLeader(t *ops.Partition, id int32) {
	i := slices.Index(t.Replicas, id)
	p.preferred[t.Replicas[0]]--
	p.preferred[id]++
	t.Replicas[0], t.Replicas[i] = t.Replicas[i], t.Replicas[0]
}

// countReplicasInRack counts the replicas of t that are in the same rack as broker id. The replica on the broker `from` is not
// counted.
func (p *Plan) countReplicasInRack(t *ops.Partition, from, id int32) int {
	count := 0
	for _, other := range t.Replicas {
		if other != from && p.racks[id] != "" && p.racks[other] == p.racks[id] {
			count++
		}
	}
	return count
}

// Drain moves all replicas of a broker to others. It returns the partitions for which no other
// broker is left.
func (p *Plan) Drain(id int32) (left []*ops.Partition) {
	for i := range p.partitions {
		t := &p.partitions[i]
		if !slices.Contains(t.Replicas, id) {
			continue
		}
		to, ok := p.bestBrokerFor(t, id)
		if !ok {
			left = append(left, t)
			continue
		}
		p.moveReplica(t, id, to)
	}
	return left
}

// bestBrokerFor returns the broker that should get a new replica of t. It prefers brokers with room, then the rack with the fewest
// replicas of t, and then the broker with the fewest replicas. The parameter from is the broker whose replica is being
// replaced, or -1 if a replica is being added.
func (p *Plan) bestBrokerFor(t *ops.Partition, from int32) (id int32, ok bool) {
	candidates := slices.DeleteFunc(slices.Clone(p.brokers), func(b ops.Broker) bool { return slices.Contains(t.Replicas, b.ID) })
	if len(candidates) == 0 {
		return -1, false
	}
	return slices.MinFunc(candidates, func(a, b ops.Broker) int {
		return cmp.Or(cmp.Compare(oneIf(p.fits(t, b.ID)), oneIf(p.fits(t, a.ID))),
			cmp.Compare(p.countReplicasInRack(t, from, a.ID), p.countReplicasInRack(t, from, b.ID)),
			cmp.Compare(p.replicas[a.ID], p.replicas[b.ID]), cmp.Compare(a.ID, b.ID))
	}).ID, true
}

// Place changes t so that it has exactly count replicas, all on brokers that may receive replicas. It returns false if there
// are too few such brokers. t must come from [Plan.Partition].
func (p *Plan) Place(t *ops.Partition, count int) bool {
	if count > len(p.brokers) {
		return false
	}
	for _, id := range slices.Clone(t.Replicas) {
		if p.isEligibleBroker(id) {
			continue
		}
		if to, ok := p.bestBrokerFor(t, id); ok {
			p.moveReplica(t, id, to)
		} else {
			p.remove(t, id)
		}
	}
	for len(t.Replicas) < count {
		id, _ := p.bestBrokerFor(t, -1)
		p.add(t, id)
	}
	for len(t.Replicas) > count {
		p.remove(t, slices.MaxFunc(t.Replicas, func(a, b int32) int { return p.compareUsefulness(t, b, a) }))
	}
	return true
}

// compareUsefulness compares two replicas of t by how useful they are. The criteria, most important first: the replica is in
// sync, is the preferred leader, is alone in its rack, is on a broker with few replicas.
func (p *Plan) compareUsefulness(t *ops.Partition, a, b int32) int {
	rank := func(id int32) []int {
		return []int{oneIf(slices.Contains(t.ISR, id)), oneIf(id == t.Replicas[0]), -p.countReplicasInRack(t, id, id), -p.replicas[id], -int(id)}
	}
	return slices.Compare(rank(a), rank(b))
}

// isEligibleBroker reports whether a broker is one that may get replicas.
func (p *Plan) isEligibleBroker(id int32) bool {
	return slices.ContainsFunc(p.brokers, func(b ops.Broker) bool { return b.ID == id })
}

func (p *Plan) add(t *ops.Partition, id int32) {
	t.Replicas = append(t.Replicas, id)
	p.replicas[id]++
	if len(t.Replicas) == 1 {
		p.preferred[id]++
	}
}

func (p *Plan) remove(t *ops.Partition, id int32) {
	i := slices.Index(t.Replicas, id)
	t.Replicas = slices.Delete(t.Replicas, i, i+1)
	p.replicas[id]--
	if i == 0 {
		p.preferred[id]--
		if len(t.Replicas) > 0 {
			p.preferred[t.Replicas[0]]++
		}
	}
}

// DrainLeaders changes the preferred leader of the partitions that a broker leads or is the preferred
// leader of. It returns the partitions of which no other replica is in sync.
func (p *Plan) DrainLeaders(id int32) (left []*ops.Partition) {
	for i := range p.partitions {
		t := &p.partitions[i]
		if len(t.Replicas) == 0 || (t.Leader != id && t.Replicas[0] != id) {
			continue
		}
		if t.Replicas[0] != id && slices.Contains(t.ISR, t.Replicas[0]) {
			continue // the preferred leader is another broker and in sync, so an election is enough
		}
		next, ok := p.nextLeader(t, id)
		if !ok {
			left = append(left, t)
			continue
		}
		p.setPreferredLeader(t, next)
	}
	return left
}

// nextLeader returns an in-sync replica on a broker other than id. If there are several, it picks the one whose broker is
// the preferred leader of the fewest partitions.
func (p *Plan) nextLeader(t *ops.Partition, id int32) (next int32, ok bool) {
	for _, r := range t.Replicas {
		if r != id && p.isEligibleBroker(r) && slices.Contains(t.ISR, r) && (!ok || p.preferred[r] < p.preferred[next]) {
			next, ok = r, true
		}
	}
	return next, ok
}

// oneIf returns 1 if b is true and 0 otherwise, so that conditions can be compared.
func oneIf(b bool) int {
	if b {
		return 1
	}
	return 0
}

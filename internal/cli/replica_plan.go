package cli

import (
	"cmp"
	"slices"
)

// replicaMove changes the replica list of a partition. Some moves just reorder the list, to change the preferred leader.
type replicaMove struct {
	Topic     string   `json:"topic"`
	Partition int32    `json:"partition"`
	To        []int32  `json:"replicas"`
	From      []int32  `json:"from,omitempty"`
	LogDirs   []string `json:"log_dirs,omitempty"` // set only in plans of kafka-reassign-partitions
}

// added returns the brokers that get a new replica.
func (m *replicaMove) added() []int32 { return without(m.To, m.From) }

// replicaPlan changes the replicas of a cluster's partitions, step by step. It does no I/O.
type replicaPlan struct {
	brokers    []clusterBroker // the live brokers that may receive replicas
	racks      map[int32]string
	partitions []clusterPartition // all partitions, with Replicas as planned so far
	before     [][]int32          // before[i] holds the current replicas of partitions[i]
	replicas   map[int32]int      // number of replicas by broker
	preferred  map[int32]int      // by broker, the number of partitions that prefer it as leader
	gets       map[int32]int64    // by broker, the bytes of the replicas that replace has given to it
	// fits reports whether a broker has room for a replica of t. The default function always returns true.
	fits func(t *clusterPartition, id int32) bool
}

// newReplicaPlan starts a plan in which the excluded brokers get no new replicas.
func newReplicaPlan(brokers []clusterBroker, partitions []clusterPartition, excluded ...int32) *replicaPlan {
	p := &replicaPlan{racks: map[int32]string{}, partitions: slices.Clone(partitions), replicas: map[int32]int{}, preferred: map[int32]int{},
		gets: map[int32]int64{}, fits: func(*clusterPartition, int32) bool { return true }}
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

// moves returns the differences between the present replicas and the planned ones.
func (p *replicaPlan) moves() []replicaMove {
	moves := []replicaMove{}
	for i := range p.partitions {
		if t := &p.partitions[i]; !slices.Equal(t.Replicas, p.before[i]) {
			moves = append(moves, replicaMove{Topic: t.Topic, Partition: t.Partition, To: t.Replicas, From: p.before[i]})
		}
	}
	return moves
}

// replace moves a replica to another broker. The order of the replicas stays the same.
func (p *replicaPlan) replace(t *clusterPartition, from, to int32) {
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

// prefer makes broker id the preferred leader of t, by swapping it to the front of the replica list.
func (p *replicaPlan) prefer(t *clusterPartition, id int32) {
	i := slices.Index(t.Replicas, id)
	p.preferred[t.Replicas[0]]--
	p.preferred[id]++
	t.Replicas[0], t.Replicas[i] = t.Replicas[i], t.Replicas[0]
}

// sharedRack counts the replicas of t that are in the same rack as broker id. The replica on the broker `from` is not
// counted.
func (p *replicaPlan) sharedRack(t *clusterPartition, from, id int32) int {
	count := 0
	for _, other := range t.Replicas {
		if other != from && p.racks[id] != "" && p.racks[other] == p.racks[id] {
			count++
		}
	}
	return count
}

// drain moves all replicas of a broker to others. It returns the partitions for which no other
// broker is left.
func (p *replicaPlan) drain(id int32) (left []*clusterPartition) {
	for i := range p.partitions {
		t := &p.partitions[i]
		if !slices.Contains(t.Replicas, id) {
			continue
		}
		to, ok := p.best(t, id)
		if !ok {
			left = append(left, t)
			continue
		}
		p.replace(t, id, to)
	}
	return left
}

// best returns the broker that should get a new replica of t. It prefers brokers with room, then the rack with the fewest
// replicas of t, and then the broker with the fewest replicas. The parameter from is the broker whose replica is being
// replaced, or -1 if a replica is being added.
func (p *replicaPlan) best(t *clusterPartition, from int32) (id int32, ok bool) {
	candidates := slices.DeleteFunc(slices.Clone(p.brokers), func(b clusterBroker) bool { return slices.Contains(t.Replicas, b.ID) })
	if len(candidates) == 0 {
		return -1, false
	}
	return slices.MinFunc(candidates, func(a, b clusterBroker) int {
		return cmp.Or(cmp.Compare(bools(p.fits(t, b.ID)), bools(p.fits(t, a.ID))), cmp.Compare(p.sharedRack(t, from, a.ID), p.sharedRack(t, from, b.ID)),
			cmp.Compare(p.replicas[a.ID], p.replicas[b.ID]), cmp.Compare(a.ID, b.ID))
	}).ID, true
}

// place changes t so that it has exactly count replicas, all on brokers in p.brokers. It returns false if there are too few
// such brokers.
func (p *replicaPlan) place(t *clusterPartition, count int) bool {
	if count > len(p.brokers) {
		return false
	}
	for _, id := range slices.Clone(t.Replicas) {
		if p.has(id) {
			continue
		}
		if to, ok := p.best(t, id); ok {
			p.replace(t, id, to)
		} else {
			p.remove(t, id)
		}
	}
	for len(t.Replicas) < count {
		id, _ := p.best(t, -1)
		p.add(t, id)
	}
	for len(t.Replicas) > count {
		p.remove(t, slices.MaxFunc(t.Replicas, func(a, b int32) int { return p.compareWorth(t, b, a) }))
	}
	return true
}

// compareWorth compares two replicas of t by how useful they are. The criteria, most important first: the replica is in
// sync, is the preferred leader, is alone in its rack, is on a broker with few replicas.
func (p *replicaPlan) compareWorth(t *clusterPartition, a, b int32) int {
	rank := func(id int32) []int {
		return []int{bools(slices.Contains(t.ISR, id)), bools(id == t.Replicas[0]), -p.sharedRack(t, id, id), -p.replicas[id], -int(id)}
	}
	return slices.Compare(rank(a), rank(b))
}

// has reports whether a broker is one that may get replicas.
func (p *replicaPlan) has(id int32) bool {
	return slices.ContainsFunc(p.brokers, func(b clusterBroker) bool { return b.ID == id })
}

func (p *replicaPlan) add(t *clusterPartition, id int32) {
	t.Replicas = append(t.Replicas, id)
	p.replicas[id]++
	if len(t.Replicas) == 1 {
		p.preferred[id]++
	}
}

func (p *replicaPlan) remove(t *clusterPartition, id int32) {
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

// drainLeaders changes the preferred leader of the partitions that a broker leads or is the preferred
// leader of. It returns the partitions of which no other replica is in sync.
func (p *replicaPlan) drainLeaders(id int32) (left []*clusterPartition) {
	for i := range p.partitions {
		t := &p.partitions[i]
		if len(t.Replicas) == 0 || t.Leader != id && t.Replicas[0] != id {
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
		p.prefer(t, next)
	}
	return left
}

// nextLeader returns an in-sync replica on a broker other than id. If there are several, it picks the one whose broker is
// the preferred leader of the fewest partitions.
func (p *replicaPlan) nextLeader(t *clusterPartition, id int32) (next int32, ok bool) {
	for _, r := range t.Replicas {
		if r != id && p.has(r) && slices.Contains(t.ISR, r) && (!ok || p.preferred[r] < p.preferred[next]) {
			next, ok = r, true
		}
	}
	return next, ok
}

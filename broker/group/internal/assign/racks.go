package assign

import (
	"iter"
	"math/bits"
)

// MaxRacks is how many racks [Uniform] distinguishes.
const MaxRacks = 63

// A partition is local if its owner is in a rack with one of its replicas, and remote otherwise.

// eachRack yields the racks of a set.
func eachRack(set uint64) iter.Seq[uint8] {
	return func(yield func(uint8) bool) {
		for ; set != 0; set &= set - 1 {
			if !yield(uint8(bits.TrailingZeros64(set))) {
				return
			}
		}
	}
}

func hasRack(set uint64, rack uint8) bool { return set>>rack&1 != 0 }

// handOverWithinRacks makes those moves that the quotas need anyway and that make a partition local. It takes partitions
// without an owner first, then remote ones, then local ones.
func (u *uniform) handOverWithinRacks(p pool) {
	var takers [MaxRacks + 1][]int32 // a queue for each rack
	for _, m := range p.members {
		if u.room[m] > 0 {
			rack := u.Members[m].Rack
			takers[rack] = append(takers[rack], m)
		}
	}
	handOver := func(i int32) {
		best := uint8(0)
		for rack := range eachRack(u.Racks[i]) {
			if len(takers[rack]) > 0 && (best == 0 || len(takers[rack]) > len(takers[best])) {
				best = rack
			}
		}
		if best == 0 {
			return
		}
		if from := u.owners[i]; from != None {
			u.room[from]++
		}
		to := takers[best][0]
		u.owners[i], takers[best] = to, takers[best][1:]
		u.room[to]--
		if u.room[to] > 0 {
			takers[best] = append(takers[best], to)
		}
	}
	for i := p.first; i < p.end; i++ {
		if u.owners[i] == None {
			handOver(i)
		}
	}
	for _, local := range []bool{false, true} {
		for i := p.first; i < p.end; i++ {
			if m := u.owners[i]; m != None && u.room[m] < 0 && hasRack(u.Racks[i], u.Members[m].Rack) == local {
				handOver(i)
			}
		}
	}
}

// rackExchange makes remote partitions of a pool local, and changes no member's count.
//
// A remote partition goes to a rack that has a replica of it. That rack passes on a partition that is local in the next rack
// too, and so on, until a rack has a remote partition to give to the first owner. When no such chain is left, no assignment
// with the same counts has more local partitions: the chains are the augmenting paths of a matching of partitions and racks.
type rackExchange struct {
	members []Member
	owners  []int32
	racks   []uint64

	// Both maps may still list partitions that have moved on. The key is the rack of the owner and, for a local partition, another
	// rack in which it would be local.
	remote   map[uint8][]int32
	portable map[[2]uint8][]int32
	all      uint64 // the racks with a replica of any of the partitions
	closed   uint64 // the racks from which no chain leads to a remote partition
}

func exchangeBetweenRacks(members []Member, owners []int32, racks []uint64) {
	x := &rackExchange{members: members, owners: owners, racks: racks}
	for p := range int32(len(owners)) {
		if racks[p] == 0 || x.isLocal(p) {
			continue
		}
		if x.remote == nil {
			x.remote, x.portable = map[uint8][]int32{}, map[[2]uint8][]int32{}
			for q := range int32(len(owners)) {
				x.assign(q, owners[q])
				x.all |= racks[q]
			}
		}
		x.makeLocal(p)
	}
}

func (x *rackExchange) rackOf(p int32) uint8 { return x.members[x.owners[p]].Rack }
func (x *rackExchange) isLocal(p int32) bool { return hasRack(x.racks[p], x.rackOf(p)) }

func (x *rackExchange) assign(p, owner int32) {
	x.owners[p] = owner
	here := x.rackOf(p)
	if !x.isLocal(p) {
		x.remote[here] = append(x.remote[here], p)
		return
	}
	for other := range eachRack(x.racks[p] &^ (1 << here)) {
		x.portable[[2]uint8{here, other}] = append(x.portable[[2]uint8{here, other}], p)
	}
}

// lastInRack shortens a list until its last partition is owned in the rack, and returns that partition or None.
func lastInRack[K comparable](x *rackExchange, lists map[K][]int32, key K, rack uint8) int32 {
	for list := lists[key]; len(list) > 0; list = lists[key] {
		if p := list[len(list)-1]; x.rackOf(p) == rack {
			return p
		}
		lists[key] = list[:len(list)-1]
	}
	return None
}

// makeLocal looks for the shortest chain that begins with the remote partition p, and makes its moves.
func (x *rackExchange) makeLocal(p int32) {
	var arriving [MaxRacks + 1]int32 // the partition by which the search has reached each rack
	queue := make([]uint8, 0, MaxRacks)
	for rack := range eachRack(x.racks[p] &^ x.closed) {
		arriving[rack], queue = p, append(queue, rack)
	}
	reached := x.closed | x.racks[p]
	for i := 0; i < len(queue); i++ {
		rack := queue[i]
		leaving := p
		if rack != x.rackOf(p) {
			leaving = lastInRack(x, x.remote, rack, rack)
		}
		if leaving != None {
			x.moveAlong(p, leaving, &arriving)
			return
		}
		for next := range eachRack(x.all &^ reached) {
			if q := lastInRack(x, x.portable, [2]uint8{rack, next}, rack); q != None {
				arriving[next], queue = q, append(queue, next)
				reached |= 1 << next
			}
		}
	}
	x.closed = reached
}

// moveAlong makes the moves of a chain from its end. The partition last goes to the owner of first; the two may be the same.
func (x *rackExchange) moveAlong(first, last int32, arriving *[MaxRacks + 1]int32) {
	vacant := x.owners[last]
	if last != first {
		x.assign(last, x.owners[first])
	}
	for {
		p := arriving[x.members[vacant].Rack]
		from := x.owners[p]
		x.assign(p, vacant)
		if p == first {
			return
		}
		vacant = from
	}
}

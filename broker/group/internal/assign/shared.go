package assign

import (
	"cmp"
	"slices"
)

// Shared returns the partitions of each member of a share group. It assigns only the partitions for which isReady is true.
//
// All partitions of a pool get the same number of readers: the lowest with which every subscriber has a partition. The counts of
// the subscribers differ by at most one, and no such assignment takes fewer partitions away from their readers. Only with unequal
// subscriptions do more partitions move, if the members' totals are too uneven; see [evenTotals]. Racks do not matter, because
// share consumers read from leaders only.
func Shared(g *Group, isReady []bool) (targets [][]int32) {
	divisions := divide(g.pools(), isReady)
	s := newSharing(g)
	s.assignWithFewestMoves(divisions)
	if len(divisions) > 1 && evenTotals(divisions, len(g.Members)) {
		s = newSharing(g)
		s.assignAsDivided(divisions)
	}
	counts := make([]int32, len(g.Members))
	for _, r := range s.result {
		counts[r.member]++
	}
	byMember := newLists[int32](counts)
	for _, r := range s.result {
		byMember.add(r.member, r.partition)
	}
	return byMember.all()
}

// pair is a member and a partition that it reads, or has read.
type pair struct {
	member, partition int32
	index             int32 // in sharing.previous.items
}

// sharing is an assignment of a share group under construction.
type sharing struct {
	previous     lists[int32] // the previous readers of each partition
	isKept       []bool       // for each of previous.items
	readerCounts []int32      // by partition
	unused       lists[pair]  // room for the pairs of each member
	result       []pair

	// Of the current division.
	readersEach int32
	loads       []int32  // by member
	pairs       [][]pair // the previous pairs of each subscriber; nil for other members
	visited     []int32  // the last search that has reached each partition
	search      int32    // changes only after a success: what a failed search has reached is of no use to the next one
}

func newSharing(g *Group) *sharing {
	s := &sharing{
		readerCounts: make([]int32, g.partitionCount()), visited: make([]int32, g.partitionCount()), search: 1,
		loads: make([]int32, len(g.Members)), pairs: make([][]pair, len(g.Members)),
	}
	byPartition, byMember := make([]int32, g.partitionCount()), make([]int32, len(g.Members))
	for m := range g.Members {
		byMember[m] = int32(len(g.Members[m].Previous))
		for _, p := range g.Members[m].Previous {
			byPartition[p]++
		}
	}
	s.previous, s.unused = newLists[int32](byPartition), newLists[pair](byMember)
	for m := range g.Members {
		for _, p := range g.Members[m].Previous {
			s.previous.add(p, int32(m))
		}
	}
	s.isKept = make([]bool, len(s.previous.items))
	s.result = make([]pair, 0, max(g.partitionCount(), len(s.previous.items)))
	return s
}

// assignWithFewestMoves gives the extras to the members that can keep a partition for it. The lower total decides among these,
// and among the others.
func (s *sharing) assignWithFewestMoves(divisions []division) {
	// Until a division is assigned, each member that had more than base is expected to keep an extra.
	for _, d := range divisions {
		s.begin(d)
		for n, m := range d.members {
			d.hasExtra[n] = int32(len(s.pairs[m])) > d.base
		}
		s.end(d)
	}
	totals := sumCounts(divisions, len(s.loads))
	for _, d := range divisions {
		ranking := make([]rank, len(d.members))
		for n, m := range d.members {
			if d.hasExtra[n] {
				totals[m]--
			}
			ranking[n] = rank(totals[m])<<32 | rank(n)
		}
		slices.Sort(ranking)
		order := make([]int32, len(ranking))
		for i, r := range ranking {
			order[i] = d.members[r.position()]
		}
		s.assign(d, order, order)
		for n, m := range d.members {
			if d.hasExtra[n] {
				totals[m]++
			}
		}
	}
}

// assignAsDivided gives the extras to the members that the divisions name. If such a member cannot get a second partition without
// a move, its extra goes to the lowest total.
func (s *sharing) assignAsDivided(divisions []division) {
	totals := sumCounts(divisions, len(s.loads))
	for _, d := range divisions {
		var named, others []int32
		for n, m := range d.members {
			if d.hasExtra[n] {
				named = append(named, m)
			} else {
				others = append(others, m)
			}
		}
		slices.SortStableFunc(others, func(a, b int32) int { return cmp.Compare(totals[a], totals[b]) })
		s.assign(d, named, slices.Concat(named, others))
	}
}

// assign assigns the partitions of a division, and notes in it which members have got the extras. The keepers get one if they can
// keep a partition for it. The other extras go to the first takers.
func (s *sharing) assign(d division, keepers, takers []int32) {
	s.begin(d)
	first := len(s.result)
	s.keepPrevious(d.members, keepers, d.base, d.extras)
	vacancies := s.fillBase(d)
	takers = slices.DeleteFunc(slices.Clone(takers), func(m int32) bool { return s.loads[m] > d.base })
	s.giveExtras(vacancies, takers, first)
	for n, m := range d.members {
		d.hasExtra[n] = s.loads[m] > d.base
	}
	s.end(d)
}

func (s *sharing) begin(d division) {
	s.readersEach = d.readersEach
	for _, m := range d.members {
		s.pairs[m] = s.unused.of(m)
	}
	for _, p := range d.partitions {
		for i, m := range s.previous.of(p) {
			if s.pairs[m] != nil {
				s.pairs[m] = append(s.pairs[m], pair{member: m, partition: p, index: s.previous.starts[p] + int32(i)})
			}
		}
	}
}

func (s *sharing) end(d division) {
	for _, m := range d.members {
		s.loads[m], s.pairs[m] = 0, nil
	}
}

// keepPrevious keeps as many previous pairs as it can: base for each member, and one more for as many keepers as extras says.
func (s *sharing) keepPrevious(members, keepers []int32, base, extras int32) {
	for _, m := range members {
		for _, r := range s.pairs[m] {
			if s.loads[m] < base && s.readerCounts[r.partition] < s.readersEach {
				s.isKept[r.index] = true
				s.readerCounts[r.partition]++
				s.loads[m]++
			}
		}
	}
	for _, m := range members {
		for s.loads[m] < base && s.keepAnother(m) {
			s.loads[m]++
			s.search++
		}
	}
	for _, m := range keepers {
		if extras > 0 && s.loads[m] == base && s.keepAnother(m) {
			s.loads[m]++
			s.search++
			extras--
		}
	}
	for _, m := range members {
		for _, r := range s.pairs[m] {
			if s.isKept[r.index] {
				s.result = append(s.result, r)
			}
		}
	}
}

// keepAnother lets a member keep one more of its previous partitions. If that partition has all its readers, one of them must
// keep another partition instead.
func (s *sharing) keepAnother(m int32) bool {
	for _, r := range s.pairs[m] {
		if s.isKept[r.index] || s.visited[r.partition] == s.search {
			continue
		}
		s.visited[r.partition] = s.search
		if s.readerCounts[r.partition] < s.readersEach {
			s.isKept[r.index] = true
			s.readerCounts[r.partition]++
			return true
		}
		for i, other := range s.previous.of(r.partition) {
			if index := s.previous.starts[r.partition] + int32(i); s.isKept[index] && s.keepAnother(other) {
				s.isKept[index], s.isKept[r.index] = false, true
				return true
			}
		}
	}
	return false
}

// fillBase gives the missing readers' places to the members below base, in turn. It returns the partition of each place that is left.
func (s *sharing) fillBase(d division) (vacancies []int32) {
	for _, p := range d.partitions {
		for range s.readersEach - s.readerCounts[p] {
			vacancies = append(vacancies, p)
		}
	}
	// A partition has several readers only if base is 1. So a member below base has none that it could get twice.
	isFull := func(m int32) bool { return s.loads[m] >= d.base }
	for takers := slices.DeleteFunc(slices.Clone(d.members), isFull); len(takers) > 0; takers = slices.DeleteFunc(takers, isFull) {
		for i, m := range takers {
			s.add(m, vacancies[i])
		}
		vacancies = vacancies[len(takers):]
	}
	return vacancies
}

// giveExtras gives each vacancy to the first taker that can read it. The takers are the members at base, and the pairs of the
// division begin at s.result[first].
func (s *sharing) giveExtras(vacancies, takers []int32, first int) {
	only := map[int32]int32{} // the one partition of each taker, if partitions have several readers
	if s.readersEach > 1 {
		for _, r := range s.result[first:] {
			only[r.member] = r.partition
		}
	}
	reads := func(m, p int32) bool {
		q, ok := only[m]
		return ok && q == p
	}
	for _, p := range vacancies {
		// If the first taker reads p already, another member takes p and hands over its own partition, unless that adds a move.
		if reads(takers[0], p) {
			pairs := s.result[first:]
			i := slices.IndexFunc(pairs, func(r pair) bool {
				return r.partition != p && s.loads[r.member] == 1 && s.isFreeHandover(r, takers[0], p)
			})
			if i >= 0 {
				only[pairs[i].member] = p
				pairs[i].partition, p = p, pairs[i].partition
			}
		}
		// More members are at base than a partition has readers, so each vacancy finds one.
		i := slices.IndexFunc(takers, func(m int32) bool { return !reads(m, p) })
		s.add(takers[i], p)
		takers[i] = takers[0]
		takers = takers[1:]
	}
}

// isFreeHandover reports whether as many previous pairs stay if the partition of r goes to the taker, and its member gets p.
func (s *sharing) isFreeHandover(r pair, taker, p int32) bool {
	return !s.had(r.member, r.partition) || s.had(r.member, p) || s.had(taker, r.partition)
}

func (s *sharing) add(m, p int32) {
	s.result = append(s.result, pair{member: m, partition: p})
	s.loads[m]++
}

func (s *sharing) had(m, p int32) bool {
	return slices.ContainsFunc(s.pairs[m], func(r pair) bool { return r.partition == p })
}

package assign

import "slices"

// None stands for no member.
const None int32 = -1

// Group is a consumer group or a share group. The partitions of all its topics are numbered in one sequence.
type Group struct {
	// Starts has the number of the first partition of each topic, and then the count of all partitions.
	// Invariant: each topic has a subscriber.
	Starts  []int32
	Members []Member
	// Racks has the racks with a replica of each partition: bit n stands for rack n. It is nil if racks do not matter.
	Racks []uint64
}

// Member is a member of a [Group].
type Member struct {
	ID         string
	InstanceID string  // empty unless the member is static
	Rack       uint8   // 1 to MaxRacks, or 0 for none
	Topics     []int32 // the subscribed topics, each once
	Previous   []int32 // the partitions of the previous target, in any order
}

// pool is a run of partitions that have the same subscribers.
type pool struct {
	first, end int32
	members    []int32 // ascending
}

func (g *Group) partitionCount() int { return int(g.Starts[len(g.Starts)-1]) }

// pools returns one pool if all members subscribe to all topics, and otherwise one for each topic.
func (g *Group) pools() []pool {
	topicCount := len(g.Starts) - 1
	if topicCount == 0 {
		return nil
	}
	if !slices.ContainsFunc(g.Members, func(m Member) bool { return len(m.Topics) < topicCount }) {
		return []pool{{0, g.Starts[topicCount], indexes(len(g.Members))}}
	}
	sizes := make([]int32, topicCount)
	for m := range g.Members {
		for _, t := range g.Members[m].Topics {
			sizes[t]++
		}
	}
	subscribers := newLists[int32](sizes)
	for m := range g.Members {
		for _, t := range g.Members[m].Topics {
			subscribers.add(t, int32(m))
		}
	}
	pools := make([]pool, topicCount)
	for t := range pools {
		pools[t] = pool{first: g.Starts[t], end: g.Starts[t+1], members: subscribers.of(int32(t))}
	}
	return pools
}

// lists holds numbered lists in one array. The greatest size of each is known in advance.
type lists[T any] struct {
	starts, ends []int32
	items        []T
}

func newLists[T any](sizes []int32) lists[T] {
	starts, total := make([]int32, len(sizes)), int32(0)
	for i, size := range sizes {
		starts[i] = total
		total += size
	}
	return lists[T]{starts: starts, ends: slices.Clone(starts), items: make([]T, total)}
}

func (l *lists[T]) add(list int32, item T) {
	l.items[l.ends[list]] = item
	l.ends[list]++
}

func (l *lists[T]) of(list int32) []T { return l.items[l.starts[list]:l.ends[list]] }

func (l *lists[T]) all() [][]T {
	all := make([][]T, len(l.starts))
	for i := range all {
		all[i] = l.of(int32(i))
	}
	return all
}

// indexesByKey returns for each key below keyCount the indexes at which keys has it.
func indexesByKey(keys []int32, keyCount int) lists[int32] {
	sizes := make([]int32, keyCount)
	for _, key := range keys {
		sizes[key]++
	}
	byKey := newLists[int32](sizes)
	for i, key := range keys {
		byKey.add(key, int32(i))
	}
	return byKey
}

// ByOwner returns the partitions of each member.
func ByOwner(owners []int32, memberCount int) (targets [][]int32) {
	byOwner := indexesByKey(owners, memberCount)
	return byOwner.all()
}

func indexes(count int) []int32 {
	list := make([]int32, count)
	for i := range list {
		list[i] = int32(i)
	}
	return list
}

func unowned(count int) []int32 { return slices.Repeat([]int32{None}, count) }

// dealUnowned gives the units without an owner to the members that have room, in turn, so that each gets some of every topic.
// The members must have room for all of them.
func dealUnowned(owners, members, room []int32) {
	var takers []int32
	for _, m := range members {
		if room[m] > 0 {
			takers = append(takers, m)
		}
	}
	next := 0
	for i, owner := range owners {
		if owner != None {
			continue
		}
		if next == len(takers) {
			takers = slices.DeleteFunc(takers, func(m int32) bool { return room[m] == 0 })
			next = 0
		}
		owners[i] = takers[next]
		room[takers[next]]--
		next++
	}
}

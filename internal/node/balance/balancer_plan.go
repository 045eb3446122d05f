package balance

import (
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

const (
	// planInterval is the minimum time between two balancing plans while the set of brokers stays the same. Partition sizes
	// change all the time, so planning more often would keep copying replicas for little gain.
	planInterval = time.Hour
	// One step of the Balancer moves at most stepPartitions partitions to a broker, and adds no more once their total size
	// has reached stepBytes.
	stepPartitions = 20
	stepBytes      = 1 << 30
	// heldInterval is how often the Balancer warns that running reassignments are delaying the replacement of lost brokers.
	heldInterval = 10 * time.Minute
)

// autoPlanner decides what a [Balancer] moves. It does no I/O.
type autoPlanner struct {
	// downSince records, for each broker that has replicas but is down, when it was first seen down.
	downSince map[int32]time.Time
	// heldSince is when the replacement of lost brokers started waiting for other reassignments, or when the last warning
	// about that was logged. It is zero if no replacement is waiting.
	heldSince time.Time

	// moves holds the moves of the last plan that may not have been made yet. A plan is completed before a new one is made,
	// because it swaps partitions between brokers in pairs. A new plan made halfway through a swap could undo the first
	// half.
	moves   []ops.Move
	made    time.Time
	brokers []int32 // the brokers that could receive replicas when the plan was made
}

// trackDownBrokers records which brokers have replicas but are down. It returns the brokers that have been down for at least
// replaceAfter; these count as gone, and their replicas are re-created elsewhere.
func (p *autoPlanner) trackDownBrokers(s *ops.State, now time.Time, replaceAfter time.Duration) (gone []int32) {
	down := map[int32]time.Time{}
	for _, b := range s.Brokers {
		if b.Live || !slices.ContainsFunc(s.Partitions, func(t ops.Partition) bool { return slices.Contains(t.Replicas, b.ID) }) {
			continue
		}
		since, known := p.downSince[b.ID]
		if !known {
			since = now
		}
		down[b.ID] = since
		if now.Sub(since) >= replaceAfter {
			gone = append(gone, b.ID)
		}
	}
	p.downSince = down
	return gone
}

// noteReplacementWaiting records that the replacement of lost brokers is waiting for other reassignments. It reports whether it is time to
// warn.
func (p *autoPlanner) noteReplacementWaiting(now time.Time) (warn bool) {
	warn = !p.heldSince.IsZero() && now.Sub(p.heldSince) >= heldInterval
	if warn || p.heldSince.IsZero() {
		p.heldSince = now
	}
	return warn
}

// isCopying reports whether a partition is being reassigned and the reassignment can make progress. A reassignment that is
// stuck on a broker that is down does not count, because it would otherwise block the replacement of that broker.
func isCopying(s *ops.State, p *ops.Partition) bool {
	behind := ops.Without(p.Replicas, p.ISR)
	return p.Moving && s.IsLive(p.Leader) && (len(behind) == 0 || slices.ContainsFunc(behind, s.IsLive))
}

// eligibleBrokers returns the brokers that may get replicas.
func eligibleBrokers(s *ops.State) (ids []int32) {
	for _, b := range s.Brokers {
		if b.Live && !slices.Contains(s.Excluded(), b.ID) {
			ids = append(ids, b.ID)
		}
	}
	return ids
}

// wantsBalance reports whether it is time to balance. It returns false while a broker is down, a replica is out of sync or a
// reassignment is running, so that balancing does not take disk and network bandwidth from replicas that are catching up.
func (p *autoPlanner) wantsBalance(s *ops.State, now time.Time) bool {
	if len(p.downSince) > 0 || slices.ContainsFunc(s.Partitions, func(t ops.Partition) bool { return t.Moving || len(t.ISR) < len(t.Replicas) }) {
		return false
	}
	return len(p.moves) > 0 || now.Sub(p.made) >= planInterval || !slices.Equal(p.brokers, eligibleBrokers(s))
}

// needsPlan reports whether a new plan is needed: the last plan has no moves left, or the set of brokers that may receive
// replicas has changed.
func (p *autoPlanner) needsPlan(s *ops.State) bool {
	return len(p.moves) == 0 || !slices.Equal(p.brokers, eligibleBrokers(s))
}

// pendingBalanceMoves returns the moves of the current plan that have not been made yet. It first makes a new plan if necessary.
func (p *autoPlanner) pendingBalanceMoves(s *ops.State, now time.Time) []ops.Move {
	if p.needsPlan(s) {
		plan := NewPlan(s.Brokers, s.Partitions, s.Excluded()...)
		plan.BalanceReplicas()
		plan.BalanceLeaders()
		p.moves, p.made, p.brokers = plan.Moves(), now, eligibleBrokers(s)
	}
	// Drop the move of a partition that was deleted or whose replicas have changed since the plan was made. In the second
	// case, either this plan or an operator has already moved it.
	p.moves = slices.DeleteFunc(p.moves, func(m ops.Move) bool {
		t, known := s.Find(m.Topic, m.Partition)
		return !known || !slices.Equal(t.Replicas, m.From)
	})
	return p.moves
}

// areMovesOutdated reports whether the moves, which were planned from the state s, are no longer valid in the newer state later.
// That is the case if a reassignment has started, if a partition in moves has different replicas, or if the set of brokers
// that may receive replicas has changed.
func areMovesOutdated(s *ops.State, later *ops.State, moves []ops.Move) bool {
	hasBegun := func(t ops.Partition) bool {
		before, known := s.Find(t.Topic, t.Partition)
		return t.Moving && (!known || !before.Moving)
	}
	hasChanged := func(m ops.Move) bool {
		t, known := later.Find(m.Topic, m.Partition)
		return !known || !slices.Equal(t.Replicas, m.From)
	}
	return !slices.Equal(eligibleBrokers(s), eligibleBrokers(later)) || slices.ContainsFunc(later.Partitions, hasBegun) || slices.ContainsFunc(moves, hasChanged)
}

// replacementMoves returns the moves that re-create the replicas of the brokers in gone on other brokers. It skips partitions
// without a live leader, because there is no broker to copy their records from. room holds the free bytes of each data
// directory, by broker. A broker with too little space for a replica is chosen only if no broker has enough; nextMoves does
// not start such a move.
func replacementMoves(s *ops.State, gone []int32, room map[int32][]int64) []ops.Move {
	plan := NewPlan(s.Brokers, s.Partitions, s.Excluded()...)
	_, copying, held := usageByBroker(s)
	plan.fits = func(t *ops.Partition, id int32) bool {
		return len(room[id]) > 0 && t.Size <= slices.Min(room[id])/2 && keepsFifthFree(room[id], held[id], copying[id]+plan.gets[id]+t.Size)
	}
	for _, id := range gone {
		plan.Drain(id) // a replica stays where it is if no other broker can take it
	}
	return slices.DeleteFunc(plan.Moves(), func(m ops.Move) bool {
		t, _ := s.Find(m.Topic, m.Partition)
		return !s.IsLive(t.Leader)
	})
}

// usageByBroker returns three maps keyed by broker id: the number of partitions that the broker is copying for reassignments, the
// total size of these partitions, and the total size of the broker's other replicas.
func usageByBroker(s *ops.State) (partitions map[int32]int, bytes, held map[int32]int64) {
	partitions, bytes, held = map[int32]int{}, map[int32]int64{}, map[int32]int64{}
	for _, t := range s.Partitions {
		for _, id := range t.Replicas {
			if isCopying(s, &t) && !slices.Contains(t.ISR, id) {
				partitions[id]++
				bytes[id] += t.Size
			} else {
				held[id] += t.Size
			}
		}
	}
	return partitions, bytes, held
}

// keepsFifthFree reports whether a broker would still have a fifth of its space free after receiving more replicas. The
// argument held is the size of its current replicas, and gets is the size of the new ones. room holds the free bytes of each
// of its data directories, and must not be empty.
func keepsFifthFree(room []int64, held, gets int64) bool {
	return slices.Min(room)*int64(len(room))-gets >= (held+gets)/4
}

// nextMoves selects the moves to start in this step. room holds the free bytes of each data directory, by broker. The limits
// are based on a broker's fullest directory, because the broker picks the directory for a new replica without knowing the
// replica's size. A broker receives at most half of the free space of that directory, and must keep a fifth of its space
// free. Nothing is copied from or to a broker that has not reported its disk usage. Copies that are already running count
// toward the limits, and their partitions are not moved again.
func nextMoves(s *ops.State, moves []ops.Move, room map[int32][]int64) (next []ops.Move) {
	partitions, bytes, held := usageByBroker(s)
	for _, m := range moves {
		t, _ := s.Find(m.Topic, m.Partition)
		if isCopying(s, t) || slices.ContainsFunc(m.Added(), func(id int32) bool {
			if len(room[id]) == 0 || len(room[t.Leader]) == 0 || partitions[id] >= stepPartitions || bytes[id] >= stepBytes {
				return true
			}
			gets := bytes[id] + t.Size
			return gets > slices.Min(room[id])/2 || !keepsFifthFree(room[id], held[id], gets)
		}) {
			continue
		}
		for _, id := range m.Added() {
			partitions[id]++
			bytes[id] += t.Size
		}
		next = append(next, m)
	}
	return next
}

package cli

import (
	"slices"
	"time"
)

const (
	// planInterval is the time between two plans for the same brokers. Sizes change all the time, and each plan costs copies.
	planInterval = time.Hour
	// In one step a broker gets stepPartitions partitions at most, and no further one once it has stepBytes.
	stepPartitions = 20
	stepBytes      = 1 << 30
	// heldInterval is the time between two warnings that reassignments keep brokers from being replaced.
	heldInterval = 10 * time.Minute
)

// autoPlan decides what a [Balancer] moves. It does no I/O.
type autoPlan struct {
	awaySince map[int32]time.Time // of brokers that have replicas and do not serve
	heldSince time.Time           // since when replacements wait for reassignments without a warning; zero if none wait

	// The moves of the last plan that may still be due. A plan is carried out to its end: it exchanges partitions in
	// pairs, and a new plan after half of a pair could move that half back.
	moves   []replicaMove
	made    time.Time
	brokers []int32 // those that could get replicas then
}

// noteAway notes which brokers are away, and returns those that have been for replaceAfter.
func (p *autoPlan) noteAway(s *clusterState, now time.Time, replaceAfter time.Duration) (gone []int32) {
	away := map[int32]time.Time{}
	for _, b := range s.Brokers {
		if b.Live || !slices.ContainsFunc(s.Partitions, func(t clusterPartition) bool { return slices.Contains(t.Replicas, b.ID) }) {
			continue
		}
		since, known := p.awaySince[b.ID]
		if !known {
			since = now
		}
		if away[b.ID] = since; now.Sub(since) >= replaceAfter {
			gone = append(gone, b.ID)
		}
	}
	p.awaySince = away
	return gone
}

// noteHeld notes that replacements wait for reassignments, and reports whether it is time to warn.
func (p *autoPlan) noteHeld(now time.Time) (warn bool) {
	warn = !p.heldSince.IsZero() && now.Sub(p.heldSince) >= heldInterval
	if warn || p.heldSince.IsZero() {
		p.heldSince = now
	}
	return warn
}

// isCopying reports whether a partition is being reassigned, and can get on. A reassignment that waits for a broker
// must not keep that broker from being replaced.
func (s *clusterState) isCopying(p *clusterPartition) bool {
	behind := without(p.Replicas, p.ISR)
	return p.Moving && s.isLive(p.Leader) && (len(behind) == 0 || slices.ContainsFunc(behind, s.isLive))
}

// receivers returns the brokers that may get replicas.
func (s *clusterState) receivers() (ids []int32) {
	for _, b := range s.Brokers {
		if b.Live && !slices.Contains(s.Drained, b.ID) {
			ids = append(ids, b.ID)
		}
	}
	return ids
}

// wantsBalance reports whether it is time to balance. A cluster in which a replica is missing needs its disks and
// its network for that one.
func (p *autoPlan) wantsBalance(s *clusterState, now time.Time) bool {
	if len(p.awaySince) > 0 || slices.ContainsFunc(s.Partitions, func(t clusterPartition) bool { return t.Moving || len(t.ISR) < len(t.Replicas) }) {
		return false
	}
	return len(p.moves) > 0 || now.Sub(p.made) >= planInterval || !slices.Equal(p.brokers, s.receivers())
}

// needsPlan reports whether there is no plan for these brokers.
func (p *autoPlan) needsPlan(s *clusterState) bool {
	return len(p.moves) == 0 || !slices.Equal(p.brokers, s.receivers())
}

// balance returns the moves that are still due. It makes a new plan if it needs one.
func (p *autoPlan) balance(s *clusterState, now time.Time) []replicaMove {
	if p.needsPlan(s) {
		plan := newReplicaPlan(s.Brokers, s.Partitions, s.Drained...)
		plan.balanceReplicas()
		plan.balanceLeaders()
		p.moves, p.made, p.brokers = plan.moves(), now, s.receivers()
	}
	// A partition with other replicas than before has been moved, by this plan or by an operator.
	p.moves = slices.DeleteFunc(p.moves, func(m replicaMove) bool {
		t, known := s.find(m.Topic, m.Partition)
		return !known || !slices.Equal(t.Replicas, m.From)
	})
	return p.moves
}

// isOutdated reports whether moves that were planned from s must not begin in the later state: a reassignment has begun, one of
// their partitions has changed, or other brokers may get replicas.
func (s *clusterState) isOutdated(later *clusterState, moves []replicaMove) bool {
	hasBegun := func(t clusterPartition) bool {
		before, known := s.find(t.Topic, t.Partition)
		return t.Moving && (!known || !before.Moving)
	}
	hasChanged := func(m replicaMove) bool {
		t, known := later.find(m.Topic, m.Partition)
		return !known || !slices.Equal(t.Replicas, m.From)
	}
	return !slices.Equal(s.receivers(), later.receivers()) || slices.ContainsFunc(later.Partitions, hasBegun) || slices.ContainsFunc(moves, hasChanged)
}

// replacements returns the moves that give other brokers the replicas of those that are gone. A partition without a
// leader stays as it is, because only a broker that is gone has its records. room is as for nextMoves. A broker without room
// for a replica is chosen only if no other has room, and nextMoves then holds the move back.
func (s *clusterState) replacements(gone []int32, room map[int32][]int64) []replicaMove {
	plan := newReplicaPlan(s.Brokers, s.Partitions, s.Drained...)
	_, copying, held := s.usage()
	plan.fits = func(t *clusterPartition, id int32) bool {
		return len(room[id]) > 0 && t.Size <= slices.Min(room[id])/2 && leavesAFifth(room[id], held[id], copying[id]+plan.gets[id]+t.Size)
	}
	for _, id := range gone {
		plan.drain(id) // a replica for which no broker is left stays
	}
	return slices.DeleteFunc(plan.moves(), func(m replicaMove) bool {
		t, _ := s.find(m.Topic, m.Partition)
		return !s.isLive(t.Leader)
	})
}

// usage returns, by broker, how many partitions it copies for reassignments, their bytes, and the bytes of its other replicas.
func (s *clusterState) usage() (partitions map[int32]int, bytes, held map[int32]int64) {
	partitions, bytes, held = map[int32]int{}, map[int32]int64{}, map[int32]int64{}
	for _, t := range s.Partitions {
		for _, id := range t.Replicas {
			if s.isCopying(&t) && !slices.Contains(t.ISR, id) {
				partitions[id]++
				bytes[id] += t.Size
			} else {
				held[id] += t.Size
			}
		}
	}
	return partitions, bytes, held
}

// leavesAFifth reports whether a broker that holds some bytes and gets more keeps a fifth of its space free. room has the free
// bytes of its data directories, and is not empty.
func leavesAFifth(room []int64, held, gets int64) bool {
	return slices.Min(room)*int64(len(room))-gets >= (held+gets)/4
}

// nextMoves chooses the moves of one step. room has the free bytes of each data directory. The fullest one counts, because a
// broker chooses the directory of a replica without knowing its size. No broker gets more than half of that, nor anything
// that leaves less than a fifth of its space free. Nothing is copied from or to a broker that has not told its sizes.
// Copies that are under way count as part of the step, and their partitions are not moved.
func (s *clusterState) nextMoves(moves []replicaMove, room map[int32][]int64) (next []replicaMove) {
	partitions, bytes, held := s.usage()
	for _, m := range moves {
		t, _ := s.find(m.Topic, m.Partition)
		if s.isCopying(t) || slices.ContainsFunc(m.added(), func(id int32) bool {
			if len(room[id]) == 0 || len(room[t.Leader]) == 0 || partitions[id] >= stepPartitions || bytes[id] >= stepBytes {
				return true
			}
			gets := bytes[id] + t.Size
			return gets > slices.Min(room[id])/2 || !leavesAFifth(room[id], held[id], gets)
		}) {
			continue
		}
		for _, id := range m.added() {
			partitions[id]++
			bytes[id] += t.Size
		}
		next = append(next, m)
	}
	return next
}

package controller

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/progress"
	"github.com/barnabas-broker/barnabas/protocol"
)

// A leader has records of acks=1 that its followers lack. So while its heartbeats arrive, it loses a leadership in these steps:
//
//  1. The response to a heartbeat names the leadership.
//  2. The leader acknowledges only replicated records from then on. Its heartbeats say which followers lack the earlier ones.
//  3. The controller elects a replica that lacks none. If the followers copy nothing, the leader stays; Controller.planMove has the exceptions.
//
// Invariant: a hand-over ends only with its leader epoch, so a late heartbeat is still true. If the leader is to stay after all, it
// gets a new epoch. A new controller learns of the hand-overs from the heartbeats.

// handOverPatience is how long a hand-over may make no progress.
const handOverPatience = 3 * time.Second

// ErrHandingOver is the result of an election that goes on after the command. It ends with the next leader epoch of the partition.
const ErrHandingOver = protocol.ErrRequestTimedOut

// handOver is what the controller knows of the hand-over of one leadership.
type handOver struct {
	isForPreferred bool      // the preferred replica is to be elected
	askedAt        time.Time // of the first response that named it
	hasBegun       bool      // the leader has reported it
	behind         []metadata.FollowerLag
}

// lagOf returns how many offsets an in-sync follower is known to lack. The receiver may be nil.
func (h *handOver) lagOf(broker int32) int64 {
	if h == nil {
		return 0
	}
	if i := slices.IndexFunc(h.behind, func(f metadata.FollowerLag) bool { return f.Broker == broker }); i >= 0 {
		return h.behind[i].Offsets
	}
	return 0
}

func (s *session) ensureHandOver(l metadata.HandOverID) *handOver {
	if s.handOvers == nil {
		s.handOvers = map[metadata.HandOverID]*handOver{}
	}
	if s.handOvers[l] == nil {
		s.handOvers[l] = &handOver{}
	}
	return s.handOvers[l]
}

// keptPartition stays with a demoted broker, because no follower could get its records. Each further attempt delays the writers, and its
// leader epoch puts off the shrinking of the ISR. So the pauses between attempts double, until one outlasts replica.lag.time.max.ms.
type keptPartition struct {
	attempts int
	until    time.Time
}

func (s *session) keep(id metadata.PartitionID, now time.Time) {
	if s.kept == nil {
		s.kept = map[metadata.PartitionID]keptPartition{}
	}
	attempts := s.kept[id].attempts + 1
	s.kept[id] = keptPartition{attempts: attempts, until: now.Add(pace.Backoff{First: time.Minute, Max: time.Hour}.After(attempts))}
}

// noteHandOvers stores the hand-overs of a heartbeat, and forgets those whose leader epoch has ended.
func (s *session) noteHandOvers(m *metadata.Image, heartbeat *metadata.BrokerHeartbeat) {
	hasEnded := func(l metadata.HandOverID) bool {
		p := m.TopicByID(l.TopicID).Partition(l.Partition)
		return p == nil || p.Leader != heartbeat.ID || p.LeaderEpoch != l.LeaderEpoch
	}
	s.canHandOver = heartbeat.CanHandOver
	maps.DeleteFunc(s.handOvers, func(l metadata.HandOverID, _ *handOver) bool { return hasEnded(l) })
	for _, report := range heartbeat.HandOvers {
		if hasEnded(report.HandOverID) {
			continue
		}
		h := s.ensureHandOver(report.HandOverID)
		if !h.hasBegun || !slices.Equal(h.behind, report.Behind) {
			s.lastCopied = s.lastHeard
		}
		h.hasBegun, h.behind = true, report.Behind
	}
}

func (b *partitionChange) leadership() metadata.HandOverID {
	return metadata.HandOverID{PartitionID: metadata.PartitionID{TopicID: b.topicID, Partition: b.number}, LeaderEpoch: b.partition.LeaderEpoch}
}

// handOver returns the hand-over of the present leadership, or nil.
func (b *partitionChange) handOver() *handOver {
	if s := b.controller.sessions[b.partition.Leader]; s != nil {
		return s.handOvers[b.leadership()]
	}
	return nil
}

// beginHandOver returns the hand-over of the present leadership, which it creates if needed. The leader must have a session.
func (b *partitionChange) beginHandOver() *handOver {
	return b.controller.sessions[b.partition.Leader].ensureHandOver(b.leadership())
}

// needsHandOver reports whether this change must leave the leader in place, because it runs and can hand over. A new controller
// assumes that of a demoted broker until its first heartbeat.
func (b *partitionChange) needsHandOver() bool {
	leader := b.partition.Leader
	s := b.controller.sessions[leader]
	if s == nil || b.isHandedOver {
		return false
	}
	canHandOver := s.canHandOver || (s.isInherited && b.image.IsDemoted(leader))
	return canHandOver && b.canLeadCleanly(leader)
}

// changesLeader reports whether a record, which may be nil, elects another broker.
func (b *partitionChange) changesLeader(r *metadata.PartitionChangeRecord) bool {
	return r != nil && r.Leader != nil && *r.Leader != b.partition.Leader && *r.Leader != metadata.NoLeader
}

// bestSuccessor returns the qualified replica that lacks the fewest of the leader's records, or NoLeader. Among equals, it returns the
// first one whose connections with the leader work.
func (b *partitionChange) bestSuccessor(qualifies func(int32) bool) int32 {
	var cutOff []int32
	if leader := b.image.Broker(b.partition.Leader); leader != nil && leader.Demotion != nil {
		cutOff = leader.Demotion.Peers
	}
	h, best := b.handOver(), int32(metadata.NoLeader)
	for _, id := range b.replicas {
		isBetterConnected := slices.Contains(cutOff, best) && !slices.Contains(cutOff, id)
		isBetter := h.lagOf(id) < h.lagOf(best) || (h.lagOf(id) == h.lagOf(best) && isBetterConnected)
		if (best == metadata.NoLeader || isBetter) && qualifies(id) {
			best = id
		}
	}
	return best
}

// moveRoles returns the records that take roles from the sender of a heartbeat, and the leaderships that it must hand over first.
func (c *Controller) moveRoles(m *metadata.Image, b *metadata.Broker, v progress.Verdict) (records []metadata.Record, awaited []metadata.HandOverID) {
	s := c.sessionOf(b)
	if v.Demotion == nil {
		s.kept = nil
	}
	isSettled := v.Demotion == nil && len(s.handOvers) == 0
	if isSettled && (!s.canHandOver || s.settledVersion == m.Version()) {
		return nil, nil
	}
	for t := range m.Topics() {
		for i, p := range t.Partitions {
			var record *metadata.PartitionChangeRecord
			mayMove := v.Demotion != nil || len(s.handOvers) > 0 || slices.Contains(p.Removing, b.ID)
			switch {
			case p.Leader == b.ID && mayMove:
				isSettled = false
				change := c.newPartitionChange(m, t, int32(i))
				var waits bool
				record, waits = c.stepHandOver(s, change, c.planMove(m, t, int32(i), v))
				if waits {
					awaited = append(awaited, change.leadership())
				}
			case v.Demotion != nil && p.InISR(b.ID):
				record = c.withdraw(c.newPartitionChange(m, t, int32(i)), b.ID, v.Demotion)
			}
			if record != nil {
				records = append(records, record)
			}
		}
	}
	if isSettled {
		s.settledVersion = m.Version()
	}
	return records, awaited
}

// move is a change of the leader that waits for a hand-over.
type move struct {
	record        *metadata.PartitionChangeRecord // may be nil
	patience      time.Duration                   // how long the hand-over may make no progress
	isForced      bool                            // after that time the move is made, although it loses records; otherwise it is given up
	isForDemotion bool                            // if it is given up, the next attempt waits; see keptPartition
}

// planMove returns the move that the leader of a partition is due for. One is forced only if the leader cannot serve the partition:
// its disk hangs, or it gets no metadata. A slow leader still serves its followers, so they get more time.
func (c *Controller) planMove(m *metadata.Image, t *metadata.Topic, number int32, v progress.Verdict) move {
	leader := t.Partitions[number].Leader
	if v.IsFenced {
		return move{record: c.newDeparture(m, t, number, leader).build(), patience: handOverPatience, isForced: true}
	}
	change := c.newPartitionChange(m, t, number)
	change.isHandedOver = true
	planned := move{patience: handOverPatience}
	if v.Demotion != nil {
		planned.record = c.withdraw(change, leader, v.Demotion)
	}
	if planned.record != nil {
		planned.isForDemotion = true
		// Coordinators acknowledge only replicated records.
		planned.isForced = v.Demotion.Cause == metadata.CauseStalledDisk || metadata.IsInternal(t.Name)
		if v.Demotion.IsSlow() {
			planned.patience = c.limits.Window()
		}
	} else {
		if h := change.handOver(); h != nil && h.isForPreferred {
			change.rule = electPreferred
		}
		planned.record = change.build()
	}
	if !planned.isForDemotion && slices.Contains(change.partition.Removing, leader) {
		// A follower that copies nothing leaves the ISR, which ends the wait. Each new leader epoch would put that off.
		planned.patience = math.MaxInt64
	}
	return planned
}

// stepHandOver returns the record that ends a leadership now, if there is one, or reports that the move waits.
func (c *Controller) stepHandOver(s *session, b *partitionChange, planned move) (_ *metadata.PartitionChangeRecord, waits bool) {
	if !s.canHandOver {
		return planned.record, false
	}
	id := b.leadership().PartitionID
	if !planned.isForDemotion || planned.isForced {
		delete(s.kept, id)
	}
	if c.opts.Now().Before(s.kept[id].until) && b.handOver() == nil {
		return nil, false
	}
	if b.changesLeader(planned.record) {
		h, now := b.beginHandOver(), c.opts.Now()
		h.askedAt = cmp.Or(h.askedAt, now)
		isComplete := h.hasBegun && h.lagOf(*planned.record.Leader) == 0
		isStuck := min(now.Sub(h.askedAt), now.Sub(s.lastCopied)) >= planned.patience
		switch {
		case isComplete, isStuck && planned.isForced:
			return planned.record, false
		case !isStuck:
			return nil, true
		case planned.isForDemotion && h.hasBegun:
			s.keep(id, now)
		}
	} else if planned.record != nil {
		return planned.record, false
	}
	// The leader stays.
	if h := b.handOver(); h != nil && h.hasBegun {
		return &metadata.PartitionChangeRecord{TopicID: b.topicID, Partition: b.number, Leader: new(b.partition.Leader)}, false
	}
	delete(s.handOvers, b.leadership())
	return nil, false
}

package group

import (
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/broker/reading"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/base/clock"
	"github.com/barnabas-broker/barnabas/protocol"
)

// shard is the [coordinator.Machine] for one partition of __consumer_offsets. It is the shell around the core: it connects
// the core to clocks and to the stored states of share groups, which the core cannot access itself.
type shard struct {
	coordinator *Coordinator
	partition   *coordinator.Partition[*shard, *write]
	loader
	stats Stats // counted by the core, and added to the coordinator's totals after each step

	// timers has the newest timer of each group. It is stopped when it is no longer needed, because it takes memory that the
	// budget counts only as a part of the group.
	timers     map[string]clock.Timer
	mostTimers int // the highest number of timers since the map was last shrunk
}

type machineActions = coordinator.Actions[*write]

func (c *Coordinator) newShard(p *coordinator.Partition[*shard, *write]) *shard {
	s := &shard{coordinator: c, partition: p, timers: map[string]clock.Timer{}}
	s.core = newCore(&c.cfg, protocol.NewUUID, &s.stats)
	s.core.now, s.core.deleted = c.now(), &c.deleted
	s.core.account = p.Account()
	return s
}

// Load implements [coordinator.Machine].
func (s *shard) Load(batch []byte) error { return s.load(batch) }

// CountLoaded implements [coordinator.Counter].
func (s *shard) CountLoaded() {
	s.core.noteAllGroups()
	s.core.settleCharges()
}

// Begin implements [coordinator.Machine].
func (s *shard) Begin() (coordinator.Loaded, machineActions) {
	s.stats = Stats{} // loaded offsets were already counted when they were committed
	a := s.applyTimers(s.activateGroups(s.coordinator.now()))
	return coordinator.Loaded{Keys: len(s.core.groups), Skipped: s.skipped, Failure: s.failure}, a
}

// Step implements [coordinator.Machine].
func (s *shard) Step(event any) machineActions {
	return s.applyTimers(s.core.step(s.coordinator.now(), event))
}

// Written implements [coordinator.Machine].
func (s *shard) Written(w *write, _ int64, err error) machineActions {
	return s.Step(writeResultEvent{write: w, code: coordinator.CodeOf(err)})
}

// Unload implements [coordinator.Machine].
func (s *shard) Unload() machineActions {
	a := s.Step(unloadEvent{})
	for id := range s.core.charges {
		s.coordinator.history.forget(id)
	}
	for id := range s.timers {
		s.stopTimer(id)
	}
	return a
}

func (s *shard) stopTimer(groupID string) {
	if timer := s.timers[groupID]; timer != nil {
		timer.Stop()
		delete(s.timers, groupID)
	}
}

// applyTimers sets the timers that the core has asked for, records the changes of groups, and returns the other actions.
func (s *shard) applyTimers(out actions) machineActions {
	if s.stats != (Stats{}) {
		s.coordinator.mu.Lock()
		s.coordinator.stats.add(&s.stats)
		s.coordinator.mu.Unlock()
		s.stats = Stats{}
	}
	p := s.partition // the timers capture p and not s, so that they do not keep the core in memory
	for _, w := range out.wakes {
		s.stopTimer(w.groupID) // the core ignores the tick of an earlier request
		wait := time.Duration(w.atMs-s.core.now.monotonicMs) * time.Millisecond
		s.timers[w.groupID] = s.coordinator.clock.AfterFunc(wait, func() { _ = p.Do(tickEvent(w)) })
	}
	for _, ch := range out.changes {
		if ch.isDeparture() {
			ch.conn.SetMembership(reading.Left)
			ch.conn.SetExpired(ch.reason == adminapi.MemberExpired || ch.reason == adminapi.MemberLate)
		}
		ch.conn = nil // the history does not count its memory
		s.coordinator.history.add(ch)
		out.replies = append(out.replies, func() { s.coordinator.logChange(ch) })
	}
	for _, id := range out.dropped {
		s.coordinator.history.forget(id)
		s.stopTimer(id)
	}
	s.mostTimers = max(s.mostTimers, len(s.timers))
	if len(s.timers) < s.mostTimers/2 {
		s.timers, s.mostTimers = shrunk(s.timers), len(s.timers)
	}
	a := machineActions{Writes: out.writes, Replies: out.replies}
	if uncompared := out.uncompared; len(uncompared) > 0 {
		a.Effects = append(a.Effects, func() { s.coordinator.compareInBackground(uncompared) })
	}
	for _, w := range out.shareWork {
		a.Effects = append(a.Effects, func() { s.changeShareStates(w) })
	}
	return a
}

// changeShareStates starts a change to the states of a share group that the core has asked for.
func (s *shard) changeShareStates(w *shareStateChange) {
	// An inactive partition no longer needs the result.
	done := func(errs []error) { _ = s.partition.Do(shareStateChangedEvent{work: w, errs: errs}) }
	if w.remove {
		s.coordinator.shares.Delete(w.groupID, w.partitions, done)
	} else {
		s.coordinator.shares.Initialize(w.groupID, w.epoch, w.partitions, done)
	}
}

// Size implements [coordinator.Write].
func (w *write) Size() (records, bytes int) { return len(w.records), w.sizeBytes }

// AppendTo implements [coordinator.Write].
func (w *write) AppendTo(b *protocol.BatchBuilder) error {
	w.submitted = true
	owner := coordinator.OwnerHeaders(w.owner)
	for i, r := range w.records {
		var headers []protocol.Header
		if owner != nil && i%w.ownerStride == 0 {
			headers = owner
		}
		if w.roomBytes > 0 && isGroupRecord(r) {
			headers = append(slices.Clip(headers), newRoomHeader(w.roomBytes))
		}
		headers = r.stamp.AppendHeader(slices.Clip(headers))
		if err := b.Append(w.timestampMs, r.key, r.value, headers...); err != nil {
			return err
		}
	}
	return nil
}

// Transaction implements [coordinator.Write].
func (w *write) Transaction() *coordinator.Transaction {
	if !w.transactional {
		return nil
	}
	return &coordinator.Transaction{Producer: protocol.Producer{ID: w.producerID, Epoch: w.producerEpoch}, Verification: w.verification}
}

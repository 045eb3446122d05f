package group

import (
	"time"

	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/protocol"
)

// shard is the [coordinator.Machine] for one partition of __consumer_offsets. It is the shell around the core: it connects
// the core to clocks and to the stored states of share groups, which the core cannot access itself.
type shard struct {
	coordinator *Coordinator
	partition   *coordinator.Partition[*shard, *write]
	loader
	stats Stats // counted by the core, and added to the coordinator's totals after each step
}

type machineActions = coordinator.Actions[*write]

func (c *Coordinator) newShard(p *coordinator.Partition[*shard, *write]) *shard {
	s := &shard{coordinator: c, partition: p}
	s.core = newCore(&c.cfg, protocol.NewUUID, &s.stats)
	s.core.now, s.core.deleted = c.now(), &c.deleted
	return s
}

// Load implements [coordinator.Machine].
func (s *shard) Load(batch []byte) error { return s.load(batch) }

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
func (s *shard) Unload() machineActions { return s.Step(unloadEvent{}) }

// applyTimers sets the timers that the core has asked for, and returns the other actions.
func (s *shard) applyTimers(out actions) machineActions {
	if s.stats != (Stats{}) {
		s.coordinator.mu.Lock()
		s.coordinator.stats.add(&s.stats)
		s.coordinator.mu.Unlock()
		s.stats = Stats{}
	}
	p := s.partition // the timers capture p and not s, so that they do not keep the core in memory
	for _, w := range out.wakes {
		s.coordinator.clock.AfterFunc(time.Duration(w.atMs-s.core.now.monotonicMs)*time.Millisecond, func() { p.Do(tickEvent(w)) })
	}
	a := machineActions{Writes: out.writes, Replies: out.replies}
	for _, w := range out.shareWork {
		a.Effects = append(a.Effects, func() { s.changeShareStates(w) })
	}
	return a
}

// changeShareStates starts a change to the states of a share group that the core has asked for.
func (s *shard) changeShareStates(w *shareStateChange) {
	done := func(errs []error) { s.partition.Do(shareStateChangedEvent{work: w, errs: errs}) }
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
	for _, r := range w.records {
		if err := b.Append(w.timestampMs, r.key, r.value); err != nil {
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

package replication

import (
	"sync"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
)

// RepairState says how the repair of one damaged range stands.
type RepairState int8

const (
	// Repairing means that the other replicas are being asked for the range, or that it is being copied.
	Repairing RepairState = iota
	// WaitingForReplicas means that no source that has responded has a good copy, and that others have not responded.
	WaitingForReplicas
	// NoGoodCopy means that all sources have responded, and that none has a good copy. They are still asked from time to time.
	NoGoodCopy
	// Blocked means that a source has the records, but that its copy cannot be used yet. Usually other damage has to end first.
	Blocked
)

// Repair is a damaged range of a replica on this broker, with the state of its repair.
type Repair struct {
	log.Damage
	State         RepairState
	WaitingFor    []int32 // the brokers that are down or do not respond, if the state is WaitingForReplicas
	WaitsForStore bool    // the object store cannot be read, in the same state
	Problem       string  // why the last attempt has failed, for people; empty before the first attempt has ended
}

// Repairs returns the damage of all replicas on this broker, sorted by partition and offset. It does no I/O.
func (m *Manager) Repairs() []Repair {
	var repairs []Repair
	for _, d := range m.opts.Logs.Damage() {
		repairs = append(repairs, m.repairStates.of(d)...)
	}
	return repairs
}

// RepairsOf is [Manager.Repairs] for one log.
func (m *Manager) RepairsOf(l *log.Log) (repairs []Repair) {
	for _, d := range l.Damage() {
		repairs = append(repairs, m.repairStates.of(d)...)
	}
	return repairs
}

// repairStates holds the outcome of the last attempt for each range that is still damaged.
type repairStates struct {
	mu          sync.Mutex // a leaf lock
	byPartition map[protocol.TopicPartition][]Repair
}

// set replaces the outcomes for a partition.
func (s *repairStates) set(tp protocol.TopicPartition, failed []Repair) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byPartition == nil {
		s.byPartition = map[protocol.TopicPartition][]Repair{}
	}
	s.byPartition[tp] = failed
	if len(failed) == 0 {
		delete(s.byPartition, tp)
	}
}

// of returns the parts of d with their states. A part for which no attempt has ended is being repaired.
func (s *repairStates) of(d log.Damage) (parts []Repair) {
	s.mu.Lock()
	defer s.mu.Unlock()
	addUpTo := func(end int64, state Repair) {
		if end = min(end, d.To); d.From < end {
			state.Damage = d
			state.To, d.From = end, end
			parts = append(parts, state)
		}
	}
	for _, failed := range s.byPartition[d.Partition] {
		addUpTo(failed.From, Repair{})
		addUpTo(failed.To, failed)
	}
	addUpTo(d.To, Repair{})
	return parts
}

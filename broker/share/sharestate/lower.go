package sharestate

import (
	"context"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/broker/share/locks"
	"github.com/barnabas-broker/barnabas/protocol"
)

// This file drops the state at or above the end of a log which an operator's step has made shorter.

// endOffset returns the offset after the last one that the state covers.
func (s *state) endOffset() int64 {
	end := s.startOffset
	for _, b := range s.batches {
		end = max(end, b.Last+1)
	}
	return end
}

// lowerTo forgets the offsets from end on. The records below it stay finished or unfinished.
func (s *state) lowerTo(end int64) {
	s.startOffset, s.finished = min(s.startOffset, end), 0
	s.batches = slices.DeleteFunc(slices.Clone(s.batches), func(b locks.Batch) bool { return b.First >= end })
	for i := range s.batches {
		b := &s.batches[i]
		b.Last = min(b.Last, end-1)
		if b.State == locks.Acknowledged || b.State == locks.Archived {
			s.finished += int32(b.Last - b.First + 1)
		}
	}
}

// LowerRecord returns the group and a new value if a record of __share_group_state reaches beyond its end. Otherwise lowered is nil.
// An update lacks the earlier batches, so the lag can be inexact until the group's next acknowledgement.
func LowerRecord(key, value []byte, ends coordinator.LogEnds) (groupID string, lowered []byte) {
	k, version, err := parseKey(key)
	if err != nil || value == nil {
		return "", nil
	}
	m := stateTable{k: {startOffset: locks.NoOffset}}
	end, ok := ends("", k.Topic, k.Partition)
	if !ok || m.apply(key, value) != nil || m[k].endOffset() <= end.Offset {
		return "", nil
	}
	s := m[k]
	s.lowerTo(end.Offset)
	if version == keySnapshot {
		return k.Group, s.snapshotRecord(k, s.createdMs).value // each replica writes the same bytes
	}
	r := protocol.NewReader(value[2:])
	s.snapshotEpoch = r.Int32()
	return k.Group, s.updateRecord(k, &Update{Write: locks.Write{Batches: s.batches}}).value
}

// IsUpdate reports whether the record with this key adds to a state, and does not replace it.
func IsUpdate(key []byte) bool {
	_, version, _ := parseKey(key)
	return version == keyUpdate
}

func (m stateTable) findBeyond(ends coordinator.LogEnds) (all []coordinator.Beyond) {
	for k, s := range m {
		if end, ok := ends("", k.Topic, k.Partition); ok && s.endOffset() > end.Offset {
			all = append(all, coordinator.Beyond{Group: k.Group, TopicID: k.Topic, Partition: k.Partition, Offset: s.endOffset(), End: end.Offset})
		}
	}
	return all
}

// FindBeyond returns what [Coordinator.Lower] would lower. While some states are being loaded, it returns the others and an error.
func (c *Coordinator) FindBeyond(ends coordinator.LogEnds) (all []coordinator.Beyond, err error) {
	for _, p := range c.Partitions() {
		if code := p.Inspect(func(s *shard) { all = append(all, s.states.findBeyond(ends)...) }); code != protocol.None {
			err = code
		}
	}
	return all, err
}

type lowerEvent struct {
	ends coordinator.LogEnds
	done func(error)
}

// Lower drops what this broker's states have from the ends on, and returns the partitions of __share_group_state that it has covered.
// It leaves out a partition that is not active, unless that is known to have a state beyond an end. After an error it must be called again.
func (c *Coordinator) Lower(ctx context.Context, ends coordinator.LogEnds) (covered []int32, _ error) {
	maySkip := func(p *coordinator.Partition[*shard, *pendingWrite]) bool {
		var found []coordinator.Beyond
		_ = p.Inspect(func(s *shard) { found = s.states.findBeyond(ends) })
		return len(found) == 0
	}
	return c.DoAll(ctx, func(done func(error)) any { return lowerEvent{ends, done} }, maySkip)
}

// lower also fences the leaders so far, which have the old state in memory. The last leader of a deleted topic may be cut off with
// acknowledgements of lost records, so it is fenced even if the stored state is not beyond the end.
func (m stateTable) lower(k Key, end coordinator.LogEnd, nowMs int64) *record {
	s := m[k]
	switch {
	case s.endOffset() > end.Offset:
		s.lowerTo(end.Offset)
	case !end.IsDeleted || s.leaderEpoch >= end.NextLeaderEpoch:
		return nil
	}
	s.leaderEpoch, s.updates = max(s.leaderEpoch, end.NextLeaderEpoch), 0
	s.snapshotEpoch++
	return new(s.snapshotRecord(k, nowMs))
}

func (s *shard) lower(e lowerEvent) actions {
	var writes []pendingWrite
	for k, state := range s.states {
		end, ok := e.ends("", k.Topic, k.Partition)
		if !ok {
			continue
		}
		before := s.states.save(k)
		if r := s.states.lower(k, end, time.Now().UnixMilli()); r != nil {
			s.account.Add(batchesOwner, state.countedBytes()-before.state.countedBytes())
			writes = append(writes, pendingWrite{*r, func(error) {}, before})
		}
	}
	if len(writes) == 0 && s.unwritten == 0 {
		return actions{Replies: []func(){func() { e.done(nil) }}}
	}
	// The barrier fails if an earlier write does, also one of an earlier call.
	return s.write(append(writes, pendingWrite{done: e.done})...)
}

package sharestate

import (
	"time"

	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/protocol"
)

// shard is the [coordinator.Machine] that holds the share group states stored in one partition of __share_group_state.
//
// A request changes the states before its record is written. If the log rejects the record, the change is reverted. If the
// write fails later, the partition is read again.
type shard struct {
	coordinator *Coordinator
	partition   *coordinator.Partition[*shard, *pendingWrite]
	reader      coordinator.Reader
	account     *limit.Account // see budget.go

	states    stateTable
	unwritten int             // the number of changes whose write has not completed
	snapshots snapshotOffsets // the log offset of each state's newest snapshot
	next      int64           // the offset after the newest record
	missing   topicsDeleted   // topics that the last run of removeOrphans did not find
}

// Events of a shard.
type (
	// request is an event that runs f to change or read the states. done is called when the record that f returns is
	// replicated.
	request struct {
		key    Key     // the one state that f may change
		update *Update // what f writes, or nil
		f      func(m stateTable, nowMs int64) (*record, error)
		done   func(error)
	}
	// topicsDeleted removes the states of topics.
	topicsDeleted map[protocol.UUID]struct{}
	// pruneEvent deletes orphaned states and the records that are no longer needed.
	pruneEvent struct{}
)

// pendingWrite is a record to write, and the function to call when it is replicated. A change without a record is a barrier that
// completes when all earlier records are replicated.
type pendingWrite struct {
	record
	done   func(error)
	before savedState
}

// savedState is a copy of a state for [shard.Revert]. It shares the batches, which no change modifies in place.
type savedState struct {
	key    Key
	state  state
	exists bool
}

func (m stateTable) save(k Key) savedState {
	if s := m[k]; s != nil {
		return savedState{key: k, state: *s, exists: true}
	}
	return savedState{key: k}
}

// Size implements [coordinator.Write].
func (c *pendingWrite) Size() (records, bytes int) {
	if c.key == nil {
		return 0, 0
	}
	return 1, coordinator.RecordBytes(c.key, c.value) + c.stamp.HeaderBytes()
}

// AppendTo implements [coordinator.Write].
func (c *pendingWrite) AppendTo(b *protocol.BatchBuilder) error {
	if c.key == nil {
		return nil
	}
	return b.Append(time.Now().UnixMilli(), c.key, c.value, c.stamp.AppendHeader(nil)...)
}

// Transaction implements [coordinator.Write].
func (c *pendingWrite) Transaction() *coordinator.Transaction { return nil }

type actions = coordinator.Actions[*pendingWrite]

func (c *Coordinator) newShard(p *coordinator.Partition[*shard, *pendingWrite]) *shard {
	return &shard{coordinator: c, partition: p, account: p.Account(), states: stateTable{}, snapshots: snapshotOffsets{}}
}

// Load implements [coordinator.Machine].
func (s *shard) Load(batch []byte) error {
	s.reader.Batch(batch, func(h *protocol.RecordBatch, r *protocol.Record) error {
		s.next = h.NextOffset()
		if h.IsControl() {
			return nil
		}
		s.snapshots.observe(r.Key, r.Value, r.Offset)
		err := s.states.apply(r.Key, r.Value)
		if k, _, _ := parseKey(r.Key); err == nil && s.states[k] != nil {
			s.states[k].stamp = s.reader.Stamp(r)
		}
		return err
	})
	return nil
}

// Begin implements [coordinator.Machine].
func (s *shard) Begin() (coordinator.Loaded, actions) {
	return coordinator.Loaded{Keys: len(s.states), Skipped: s.reader.Skipped, Failure: s.reader.Failure}, actions{}
}

// Step implements [coordinator.Machine].
func (s *shard) Step(event any) actions {
	switch e := event.(type) {
	case request:
		return s.handleRequest(e)
	case lowerEvent:
		return s.lower(e)
	case topicsDeleted:
		return s.removeTopics(e)
	case pruneEvent:
		a := s.removeOrphans()
		old := s.deleteObsoleteRecords()
		a.Writes, a.Effects = append(a.Writes, old.Writes...), old.Effects
		return a
	}
	panic("sharestate: unknown event")
}

func (s *shard) handleRequest(e request) actions {
	if e.update != nil {
		if err := s.checkRoom(s.states[e.key], e.update); err != nil {
			return actions{Replies: []func(){func() { e.done(err) }}}
		}
	}
	before := s.states.save(e.key)
	r, err := e.f(s.states, time.Now().UnixMilli())
	s.account.Add(batchesOwner, s.states[e.key].countedBytes()-before.state.countedBytes())
	if r == nil && (err != nil || s.unwritten == 0) {
		return actions{Replies: []func(){func() { e.done(err) }}}
	}
	if r == nil {
		r = new(record) // wait for earlier writes, because the response may depend on them
	}
	return s.write(pendingWrite{*r, e.done, before})
}

func (s *shard) write(list ...pendingWrite) (a actions) {
	s.unwritten += len(list)
	for i := range list {
		a.Writes = append(a.Writes, &list[i])
	}
	return a
}

// Written implements [coordinator.Machine].
func (s *shard) Written(c *pendingWrite, offset int64, err error) actions {
	s.unwritten--
	if err == nil && c.key != nil {
		s.snapshots.observe(c.key, c.value, offset)
		s.next = offset + 1
	}
	if err != nil {
		code := coordinator.WriteCode(coordinator.CodeOf(err))
		return actions{Replies: []func(){func() { c.done(code) }}, Reload: true}
	}
	return actions{Replies: []func(){func() { c.done(nil) }}}
}

// Revert implements [coordinator.Reverter].
func (s *shard) Revert(c *pendingWrite) {
	k, old := c.before.key, c.before.state
	s.account.Add(batchesOwner, old.countedBytes()-s.states[k].countedBytes())
	if c.before.exists {
		s.states[k] = &old
	} else {
		delete(s.states, k)
	}
}

// Unload implements [coordinator.Machine]. It has nothing to do, because requests wait only for writes.
func (s *shard) Unload() actions { return actions{} }

func (s *shard) removeTopics(gone topicsDeleted) actions {
	var removed []pendingWrite
	for k := range s.states {
		if _, ok := gone[k.Topic]; ok {
			s.account.Add(batchesOwner, -s.states[k].countedBytes())
			before := s.states.save(k)
			removed = append(removed, pendingWrite{*s.states.remove(k), func(error) {}, before})
		}
	}
	return s.write(removed...)
}

package group

import (
	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/protocol"
)

// shareOffsetsEvent is an AlterShareGroupOffsets or a DeleteShareGroupOffsets (KIP-932).
type shareOffsetsEvent struct {
	groupID    string
	owner      string
	remove     bool
	partitions []SharedPartition // for a removal, all partitions of each topic
	// done receives either an error for the whole request, or the outcome for each partition.
	done func(err error, errs []error)
}

var errNotEmpty = protocol.Errorf(protocol.ErrNonEmptyGroup, "The group is not empty.")

// changeShareOffsets resets or removes the states of partitions, if the group has no members.
func (c *core) changeShareOffsets(e shareOffsetsEvent) {
	reject := func(err error) { c.reply(func() { e.done(err, nil) }) }
	sg := c.shares[e.groupID]
	switch {
	case sg == nil && (e.remove || c.groups[e.groupID] != nil):
		reject(protocol.Errorf(protocol.ErrGroupIDNotFound, "Group %s not found.", e.groupID))
		return
	case sg == nil:
	case len(sg.members) > 0:
		reject(errNotEmpty)
		return
	case sg.work != nil:
		reject(protocol.ErrCoordinatorNotAvailable)
		return
	}
	if !e.remove {
		if err := c.admitShareOffsets(sg, &e); err != nil {
			reject(err)
			return
		}
	}
	if sg == nil {
		sg = c.createShareGroup(e.groupID)
	}
	// The next epoch fences partition leaders that still hold the old states in memory, and late calls of an earlier change. A new group
	// needs it too, because an earlier coordinator may have left states of the first epoch.
	sg.epoch++
	sg.incomplete = true
	abandon := func() { e.done(protocol.ErrNotCoordinator, nil) }
	finish := func(c *core, errs []error) {
		c.saveShareGroup(sg, append(sg.groupRecords(), sg.initializedRecord()), func(code protocol.ErrorCode) {
			c.reply(func() {
				if code != protocol.None {
					e.done(coordinator.WriteCode(code), nil)
					return
				}
				e.done(nil, errs)
			})
		})
		if len(sg.waiting) > 0 { // heartbeats that arrived while the states were being changed
			c.onShareStatesInitialized(sg, &shareStateChange{}, nil)
		}
	}
	if e.remove {
		c.removeShareStates(sg, e.partitions, abandon, finish)
		return
	}
	c.startShareStateChange(sg, sg.groupRecords(),
		&shareStateChange{partitions: e.partitions, abandon: abandon, finish: func(c *core, sg *shareGroup, w *shareStateChange, errs []error) {
			for i := range w.partitions {
				if p := &w.partitions[i]; errs[i] == nil && !c.deleted.has(p.TopicID) {
					sg.noteInitialized(p)
				}
			}
			finish(c, errs)
		}})
}

// SetShareOffsets sets the offsets at which a share group begins. The group is created if it does not exist. done
// gets an error for the whole request, or one for each partition.
func (c *Coordinator) SetShareOffsets(rc RequestContext, groupID string, partitions []SharedPartition, done func(err error, errs []error)) {
	if code := c.Do(groupID, shareOffsetsEvent{groupID: groupID, owner: rc.Owner, partitions: partitions, done: done}); code != protocol.None {
		done(code, nil)
	}
}

// DeleteShareOffsets removes the state that a share group has for partitions. done is as in SetShareOffsets.
func (c *Coordinator) DeleteShareOffsets(groupID string, partitions []SharedPartition, done func(err error, errs []error)) {
	if code := c.Do(groupID, shareOffsetsEvent{groupID: groupID, remove: true, partitions: partitions, done: done}); code != protocol.None {
		done(code, nil)
	}
}

// SharedPartitions returns the partitions for which a share group has a state, or may have one after a removal that
// failed; ok is false if there is no such group.
func (c *Coordinator) SharedPartitions(groupID string) (partitions []SharedPartition, ok bool, code protocol.ErrorCode) {
	code = c.withLockedCore(groupID, func(core *core) {
		if sg := core.shares[groupID]; sg != nil {
			partitions, ok = core.partitionsWithState(sg), true
		}
	})
	return partitions, ok, code
}

// AllSharedPartitions returns the partitions in which the share groups that this broker coordinates have a state, by group id.
// Groups that are being loaded are left out.
func (c *Coordinator) AllSharedPartitions() map[string][]SharedPartition {
	all := map[string][]SharedPartition{}
	for _, p := range c.Partitions() {
		_ = p.Inspect(func(s *shard) {
			for id, sg := range s.core.shares {
				all[id] = sg.initializedPartitions()
			}
		})
	}
	return all
}

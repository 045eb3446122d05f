package group

import (
	"cmp"
	"crypto/sha256"
	"maps"
	"slices"

	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/broker/group/internal/assign"
	"github.com/barnabas-broker/barnabas/protocol"
)

// shareGroup is a share group (KIP-932): its members read the same partitions, and each record goes to one of them.
// The group coordinator keeps only members and assignments. The leader of each partition keeps track of which records
// have been processed (package share).
type shareGroup struct {
	id string

	memberTable[topicPartition, partitionSet, *shareMember] // memberTable.owners is unused, because members share partitions

	topics        map[string]subscribedTopic
	topicsVersion int64 // Topics.Version at the time when the topics map was built

	// initialized holds the partitions that have a stored share state ("state" below): the group's progress in the
	// partition, kept by the share coordinator. Only these partitions can be assigned to members.
	initialized partitionSet
	topicNames  map[protocol.UUID]string // the names of the topics in the initialized set

	// failedResets holds the partitions that should start at ResetOffset, but whose last initialization failed. The set is
	// not stored. The next coordinator may treat them as newly added partitions, which can deliver more records but never
	// fewer.
	failedResets partitionSet

	// removing maps id to name for the topics whose states are being removed, or may be left over from a failed removal.
	// Their partitions are not in the initialized set.
	removing map[protocol.UUID]string

	work       *shareStateChange // the change to the states that is in progress, or nil
	waiting    []shareHeartbeat  // heartbeats that wait for partitions to be initialized
	incomplete bool              // some subscribed partitions have no state yet
	unassigned bool              // the members, topics or initialized partitions have changed since the last assignment

	savedState
	armedMs int64 // see group.armedMs
}

// shareMember is one member of a share group.
type shareMember struct {
	memberBase[topicPartition, partitionSet] // its field assigned is the assignment last sent to the member

	names []string // the subscribed topics, sorted
}

func newShareMember(id string) *shareMember {
	m := new(shareMember)
	m.id, m.assigned = id, partitionSet{}
	return m
}

func (m *shareMember) subscribedTopics() []string { return m.names }

// ResetOffset is a special start offset for a SharedPartition: the group's share.auto.offset.reset setting decides where to
// start.
const ResetOffset int64 = -2

// SharedPartition is a partition that a share group begins to read.
type SharedPartition struct {
	Topic       string
	TopicID     protocol.UUID
	Partition   int32
	StartOffset int64
}

func (p *SharedPartition) key() topicPartition { return topicPartition{p.TopicID, p.Partition} }

// ShareStates stores how far share groups have processed their partitions.
type ShareStates interface {
	// Initialize creates states, or resets those of a lower epoch. It calls done exactly once, within a bounded time, with
	// an error or nil for each partition.
	Initialize(groupID string, epoch int32, partitions []SharedPartition, done func([]error))
	// Delete removes states. It calls done as Initialize does.
	Delete(groupID string, partitions []SharedPartition, done func([]error))
}

// noShareStates is for a coordinator that serves no share groups.
type noShareStates struct{}

func (noShareStates) Initialize(_ string, _ int32, partitions []SharedPartition, done func([]error)) {
	done(slices.Repeat([]error{protocol.ErrCoordinatorNotAvailable}, len(partitions)))
}

func (s noShareStates) Delete(groupID string, partitions []SharedPartition, done func([]error)) {
	s.Initialize(groupID, 0, partitions, done)
}

// shareStateChange is a change to the states of a share group that the core has asked for.
type shareStateChange struct {
	groupID    string
	epoch      int32
	remove     bool
	partitions []SharedPartition
	begun      bool // the change has been started, so the states may have been modified

	// finish is called once, when the change is done. If the coordinator resigns first, abandon is called instead.
	finish  func(c *core, sg *shareGroup, w *shareStateChange, errs []error)
	abandon func()
}

// shareStateChangedEvent reports the outcome of a shareStateChange.
type shareStateChangedEvent struct {
	work *shareStateChange
	errs []error // one for each element of work.partitions
}

const firstShareEpoch = 1 // the initial epoch of every roster

func newShareGroup(id string) *shareGroup {
	sg := &shareGroup{id: id, initialized: partitionSet{}, topicNames: map[protocol.UUID]string{}, removing: map[protocol.UUID]string{}, topicsVersion: -1}
	sg.init()
	return sg
}

// deletedShareGroup is a share group that was deleted, and its last epoch.
type deletedShareGroup struct {
	id    [sha256.Size]byte // ids can be long
	epoch int32
}

// maxDeletedShares is how many deleted share groups a core remembers.
//
// A change of coordinator after a compaction forgets them too. If a forgotten group is created again while a former
// member has a share session, it can continue at its old start offset.
const maxDeletedShares = 256

// createShareGroup creates a share group. If a group of this id was deleted, the new one begins in a higher epoch: partition
// leaders may still have the old group's states in memory, and only a higher state epoch stops them from writing those
// states back.
func (c *core) createShareGroup(id string) *shareGroup {
	sg, digest := newShareGroup(id), sha256.Sum256([]byte(id))
	for _, d := range c.deletedShares {
		if d.id == digest {
			sg.epoch, sg.unsaved = d.epoch+1, true
		}
	}
	c.shares[id] = sg
	return sg
}

// dropShareGroup removes a share group, and remembers its epoch for createShareGroup.
func (c *core) dropShareGroup(sg *shareGroup) {
	delete(c.shares, sg.id)
	c.noteMembers(sg.id)
	if len(c.deletedShares) == maxDeletedShares {
		c.deletedShares = slices.Delete(c.deletedShares, 0, 1)
	}
	c.deletedShares = append(c.deletedShares, deletedShareGroup{sha256.Sum256([]byte(sg.id)), sg.epoch})
}

func (c *core) onShareStateChanged(e shareStateChangedEvent) {
	if sg := c.shares[e.work.groupID]; sg != nil && sg.work == e.work {
		sg.work = nil
		c.noteMembers(sg.id)
		e.work.finish(c, sg, e.work, e.errs)
	}
}

// refreshSubscribedTopics finds the subscribed topics and reports whether one was created, deleted or has more partitions.
func (sg *shareGroup) refreshSubscribedTopics(topics Topics) (changed bool) {
	now := map[string]subscribedTopic{}
	for _, m := range sg.members {
		addExistingTopics(now, m.names, topics)
	}
	changed = !maps.Equal(sg.topics, now)
	sg.topics, sg.topicsVersion = now, topics.Version()
	return changed
}

// uninitializedPartitions lists the partitions that members are subscribed to and that have no state yet.
//
// If the group already has states for a topic, the topic's other partitions were added later, and start at offset 0
// (KIP-932). If they started at the log end, the group would miss the records written before a heartbeat discovered them.
func (sg *shareGroup) uninitializedPartitions() (missing []SharedPartition) {
	begun := map[protocol.UUID]bool{}
	for p := range sg.initialized {
		begun[p.topic] = true
	}
	for _, name := range slices.Sorted(maps.Keys(sg.topics)) {
		t := sg.topics[name]
		for n := range t.partitions {
			p := SharedPartition{Topic: name, TopicID: t.id, Partition: n}
			if _, ok := sg.initialized[p.key()]; ok {
				continue
			}
			if _, failed := sg.failedResets[p.key()]; failed || !begun[t.id] {
				p.StartOffset = ResetOffset
			}
			missing = append(missing, p)
		}
	}
	return missing
}

// computeTargets computes the target of every member, from the partitions that have a state.
func (sg *shareGroup) computeTargets() {
	n := numberGroup(sg.sortedMembers(), sg.topics)
	hasState := make([]bool, n.Starts[len(n.topics)])
	for _, p := range n.numbers(sg.initialized) {
		hasState[p] = true
	}
	n.setTargets(assign.Shared(&n.Group, hasState))
}

func (sg *shareGroup) state() state {
	if len(sg.members) == 0 {
		return stateEmpty
	}
	return stateStable
}

// scheduleShareGroupTick sets the timer for the next deadline of a share group, as core.scheduleTick does for other groups.
func (c *core) scheduleShareGroupTick(sg *shareGroup) {
	if next := sg.nextDeadline(); next != 0 && (sg.armedMs == 0 || next < sg.armedMs) {
		sg.armedMs = next
		c.out.wakes = append(c.out.wakes, timerRequest{groupID: sg.id, atMs: next})
	}
}

// expireShareMembers removes the members whose session is over.
func (c *core) expireShareMembers(sg *shareGroup) {
	sg.armedMs = 0
	if late := sg.overdueMembers(c.now.monotonicMs); len(late) > 0 {
		c.stats.SessionsExpired += int64(len(late))
		sg.reportTimeouts(c, sg.id, late, c.cfg.settings(sg.id).ShareSessionTimeout)
		c.saveShareGroup(sg, c.removeShareMembers(sg, late), func(protocol.ErrorCode) {})
	}
	c.scheduleShareGroupTick(sg)
}

// removeShareMembers removes members and assigns their partitions to others.
func (c *core) removeShareMembers(sg *shareGroup, members []*shareMember) []record {
	var records []record
	for _, m := range members {
		records = append(records, sg.memberTombstones(m.id)...)
		sg.remove(m)
	}
	sg.unassigned = true
	if sg.topics == nil && len(sg.members) > 0 { // the group was just loaded: the next heartbeat looks up the topics and assigns
		return append(records, sg.groupRecords()...)
	}
	if c.shareWaitMs(sg) > 0 {
		return records
	}
	return append(records, c.reassignShareGroup(sg)...)
}

// shareWaitMs returns how long a change of the members must wait for its assignment. That it waits is not stored: a coordinator
// that loads a share group always assigns again.
func (c *core) shareWaitMs(sg *shareGroup) int64 {
	return sg.assignmentWaitMs(c.now.monotonicMs, c.cfg.settings(sg.id).ShareAssignmentInterval)
}

// reassignShareGroup begins the next epoch of the group with a new assignment, and returns the records to write.
func (c *core) reassignShareGroup(sg *shareGroup) []record {
	sg.epoch++
	sg.unassigned = false
	sg.noteAssignment(c.now.monotonicMs)
	var records []record
	changed, moved := sg.updateTargets(sg.computeTargets)
	c.reportAssignment(sg.id, sg.epoch, moved)
	c.stats.ShareRebalances++
	for _, m := range changed {
		records = append(records, sg.targetAssignmentRecord(m))
	}
	return append(records, sg.groupRecords()...)
}

// saveShareGroup calls core.save for a share group.
func (c *core) saveShareGroup(sg *shareGroup, records []record, finish func(protocol.ErrorCode)) {
	c.save(&sg.savedState, records, func(tombstones []record) []record { return slices.Concat(tombstones, sg.allRecords()) }, finish)
}

// deleteShareGroup removes a share group without members: first the states of its partitions, then the group.
func (c *core) deleteShareGroup(sg *shareGroup, done func(protocol.ErrorCode)) {
	switch {
	case len(sg.members) > 0:
		c.reply(func() { done(protocol.ErrNonEmptyGroup) })
		return
	case sg.work != nil:
		c.reply(func() { done(protocol.ErrCoordinatorNotAvailable) })
		return
	}
	c.removeShareStates(sg, c.partitionsWithState(sg), func() { done(protocol.ErrNotCoordinator) }, func(c *core, errs []error) {
		for _, err := range errs {
			if err != nil {
				c.reply(func() { done(coordinator.CodeOf(err)) })
				return
			}
		}
		c.dropShareGroup(sg)
		c.write(&write{records: sg.tombstones(), finish: func(c *core, code protocol.ErrorCode) {
			if code == protocol.None {
				c.stats.GroupDeletions++
				c.stats.GroupsRemoved++
			}
			if !wasAppendedToLog(code) && c.shares[sg.id] == nil && c.groups[sg.id] == nil {
				// The group still exists, but its states are gone.
				sg.unsaved = true
				c.shares[sg.id] = sg
			}
			c.reply(func() { done(coordinator.WriteCode(code)) })
		}})
	})
}

// removeShareStates removes the states of partitions. It first writes a record that marks the partitions as no longer
// initialized. This ensures that no member is assigned a partition without a state, even if the coordinator stops in between
// or one of the states cannot be removed.
func (c *core) removeShareStates(sg *shareGroup, partitions []SharedPartition, abandon func(), finish func(*core, []error)) {
	if len(partitions) == 0 {
		finish(c, nil)
		return
	}
	before, names := maps.Clone(sg.initialized), maps.Clone(sg.topicNames)
	for i := range partitions {
		p := &partitions[i]
		delete(sg.initialized, p.key())
		sg.removing[p.TopicID] = p.Topic
	}
	c.startShareStateChange(sg, append(sg.groupRecords(), sg.initializedRecord()), &shareStateChange{remove: true, partitions: partitions, abandon: abandon,
		finish: func(c *core, sg *shareGroup, w *shareStateChange, errs []error) {
			for i := range partitions {
				delete(sg.removing, partitions[i].TopicID)
			}
			if !w.begun {
				sg.initialized, sg.topicNames, sg.unsaved = before, names, true
			}
			for i := range partitions {
				if w.begun && errs[i] != nil {
					sg.removing[partitions[i].TopicID] = partitions[i].Topic
				}
			}
			finish(c, errs)
		}})
}

// unloadShareGroup responds to all requests that are waiting on a share group.
func (c *core) unloadShareGroup(sg *shareGroup) {
	for _, e := range sg.waiting {
		c.reply(func() { e.done(shareHeartbeatFailed(e.req.Version, protocol.ErrNotCoordinator)) })
	}
	if sg.work != nil && sg.work.abandon != nil {
		c.reply(sg.work.abandon)
	}
}

// forgetDeletedShareTopics removes deleted topics from the group's sets of initialized partitions and pending removals.
func (c *core) forgetDeletedShareTopics(sg *shareGroup, ids map[protocol.UUID]struct{}) {
	before := len(sg.initialized) + len(sg.removing)
	maps.DeleteFunc(sg.removing, func(id protocol.UUID, _ string) bool { _, gone := ids[id]; return gone })
	maps.DeleteFunc(sg.initialized, func(p topicPartition, _ struct{}) bool { _, gone := ids[p.topic]; return gone })
	maps.DeleteFunc(sg.topicNames, func(id protocol.UUID, _ string) bool { _, gone := ids[id]; return gone })
	if len(sg.initialized)+len(sg.removing) != before {
		c.saveShareGroup(sg, []record{sg.initializedRecord()}, func(protocol.ErrorCode) {})
	}
}

// startShareStateChange writes records of the group and then starts a change to its states. A state that is initialized gets
// the group's epoch, and rejects lower ones from then on. So the epoch must be in the log first: otherwise the next
// coordinator would have a lower one and could not initialize the state again.
func (c *core) startShareStateChange(sg *shareGroup, records []record, w *shareStateChange) {
	w.groupID, w.epoch = sg.id, sg.epoch
	sg.work = w
	begin := func(code protocol.ErrorCode) {
		if code != protocol.None {
			c.onShareStateChanged(shareStateChangedEvent{work: w, errs: slices.Repeat([]error{coordinator.WriteCode(code)}, len(w.partitions))})
			return
		}
		w.begun = true
		c.out.shareWork = append(c.out.shareWork, w)
	}
	if sg.epoch == firstShareEpoch && len(records) == 0 {
		// There is no need to write the epoch: if the next coordinator finds no record of the group, it starts in this same
		// epoch.
		begin(protocol.None)
		return
	}
	c.saveShareGroup(sg, records, begin)
}

func (sg *shareGroup) initializedPartitions() []SharedPartition {
	var list []SharedPartition
	for _, p := range sg.initialized.sorted() {
		list = append(list, SharedPartition{Topic: sg.topicNames[p.topic], TopicID: p.topic, Partition: p.partition})
	}
	return list
}

// partitionsWithState returns the partitions that have a state, or may have one after a removal that failed.
func (c *core) partitionsWithState(sg *shareGroup) []SharedPartition {
	list := slices.DeleteFunc(sg.initializedPartitions(), func(p SharedPartition) bool { _, removing := sg.removing[p.TopicID]; return removing })
	topics := c.cfg.Topics()
	for id, name := range sg.removing {
		if now, count := topics.Topic(name); now == id {
			for n := range count {
				list = append(list, SharedPartition{Topic: name, TopicID: id, Partition: n})
			}
		}
	}
	slices.SortFunc(list, func(a, b SharedPartition) int {
		return cmp.Or(slices.Compare(a.TopicID[:], b.TopicID[:]), cmp.Compare(a.Partition, b.Partition))
	})
	return list
}

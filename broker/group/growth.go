package group

import (
	"reflect"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/protocol"
)

// This file predicts what each request adds to its group, and asks core.admit for it. Nothing here changes a group.

// newOffsetBytes bounds what one more offset adds to its map on average.
const newOffsetBytes = 256

// A transaction may always replace a committed offset, although both take memory until it ends. These bounds keep that memory
// below what the group counts already.
const (
	maxRenewedMetadataBytes = 128
	spareProducers          = 4 // the producers that may do so, besides one for each member
)

// admitOffsets asks for the memory of the offsets that have no error. Offsets that take no more than those that they replace
// are always admitted. If the others are rejected, they get an error code. The result is the growth that the caller must
// reserve.
func (c *core) admitOffsets(groupID, owner string, offsets []partitionOffset,
	growthOf func(*partitionOffset) offsetsSize) (more offsetsSize) {
	hasOffsets := false
	for i := range offsets {
		if o := &offsets[i]; o.code == protocol.None {
			hasOffsets = true
			more.add(growthOf(o))
		}
	}
	if !hasOffsets {
		return more
	}
	isNew := c.charges[groupID] == nil
	_, err := c.admit(groupID, owner, growth{offsets: more})
	if err == nil {
		return more
	}
	for i := range offsets {
		o := &offsets[i]
		if o.code != protocol.None {
			continue
		}
		if isNew || growthOf(o) != (offsetsSize{}) {
			o.code = rejectionCode(err, protocol.ErrInvalidCommitOffsetSize)
		}
	}
	return offsetsSize{}
}

// offsetGrowth returns what an offset adds if it replaces one with the old metadata, or none if exists is false. The tenant
// counts longer metadata only if it takes more memory too, so that a full tenant's groups can go on committing.
func offsetGrowth(groupID string, o *partitionOffset, old string, exists bool) offsetsSize {
	metadata := o.offset.metadata
	if !exists {
		return offsetsSize{newOffsetBytes + metadataBytes(metadata), offsetRecordBytes(groupID, o.partition, metadata)}
	}
	if more := metadataBytes(metadata) - metadataBytes(old); more > 0 {
		return offsetsSize{more, int64(len(metadata) - len(old))}
	}
	return offsetsSize{}
}

// admitCommit is admitOffsets for a commit to g.
func (c *core) admitCommit(g *group, e *commitEvent) offsetsSize {
	pending, hasProducer := g.transactions[e.producerID]
	mayRenew := e.transactional && (hasProducer || len(g.transactions) < g.countMembers()+spareProducers)
	return c.admitOffsets(g.id, e.owner, e.offsets, func(o *partitionOffset) offsetsSize {
		old, exists := g.offsets[o.partition]
		size := offsetGrowth(g.id, o, old.metadata, exists)
		if !e.transactional {
			return size
		}
		isRenewal := mayRenew && size == (offsetsSize{}) && len(o.offset.metadata) <= maxRenewedMetadataBytes
		if isRenewal && (len(pending[o.partition]) > 0 || !g.isInTransaction(o.partition)) {
			return size
		}
		size.heapBytes += pendingOffsetBytes + metadataBytes(o.offset.metadata)
		return size
	})
}

func (g *group) countMembers() int {
	if n := g.modernState(); n != nil {
		return n.size()
	}
	return len(g.members)
}

// admitJoin asks for the memory of a JoinGroup. g is nil if the group does not exist.
func (c *core) admitJoin(g *group, e *joinEvent) protocol.ErrorCode {
	const uuidBytes = 64 // the random part of a new member id
	req := e.req
	next := member{id: req.MemberID, instanceID: stringOrEmpty(req.InstanceID), clientID: e.rc.ClientID, clientHost: e.rc.ClientHost}
	for _, p := range req.Protocols {
		next.protocols = append(next.protocols, protocolMetadata{name: p.Name, metadata: p.Metadata})
	}
	var old *member
	if g != nil {
		old = g.byID[req.MemberID]
		if req.InstanceID != nil {
			old = g.static[*req.InstanceID]
		}
	}
	var more int64
	switch {
	case g != nil && g.consumer != nil && len(g.consumer.members) > 0:
		return c.admitClassicConsumer(g, e, next.protocols)
	case old != nil: // the member keeps all else
		changed := *old
		changed.protocols = next.protocols
		more = changed.heapBytes() - old.heapBytes()
	case req.MemberID == "":
		more = next.heapBytes() + uuidBytes + stringBytes(next.clientID, next.instanceID, req.ProtocolType)
	case g.pending[req.MemberID] != 0:
		more = next.heapBytes() + stringBytes(req.ProtocolType)
	default:
		c.noteMembers(g.id) // the member is unknown and will be rejected, but its request can still remove a member
		return protocol.None
	}
	return coordinator.CodeOf(c.admitMember(req.Group, e.rc.Owner, more))
}

// admitClassicConsumer asks for the memory of a JoinGroup to a consumer group that has members.
func (c *core) admitClassicConsumer(g *group, e *joinEvent, protocols []protocolMetadata) protocol.ErrorCode {
	req := e.req
	if len(protocols) == 0 {
		return protocol.None // the request will be rejected
	}
	s, err := parseSubscription(protocols[0].metadata)
	if err != nil {
		return protocol.None
	}
	old := g.consumer.replacedBy(req.MemberID, req.InstanceID)
	next := newConsumerMember(req.MemberID)
	if old != nil {
		next.id = old.id
	}
	next.instanceID, next.clientID, next.clientHost = stringOrEmpty(req.InstanceID), e.rc.ClientID, e.rc.ClientHost
	next.names, next.rack, next.classic = s.topics, s.rack, &classicMemberState{protocols: protocols}
	more := g.consumer.growthBy(old, next, e.topics)
	return coordinator.CodeOf(c.admitMember(g.id, e.rc.Owner, more))
}

// replacedBy returns the member whose place a request with these ids takes, or the zero value.
func (r *memberTable[U, S, M]) replacedBy(memberID string, instanceID *string) M {
	if instanceID != nil {
		return r.static[*instanceID]
	}
	return r.members[memberID]
}

// admitAssignment asks for the memory of a leader's assignment, and returns what the caller must reserve.
func (c *core) admitAssignment(g *group, owner string, assigned map[string][]byte) (bytes int64, err error) {
	var more int64
	for _, m := range g.members {
		next := *m
		next.assignment = assigned[m.id]
		more += next.heapBytes() - m.heapBytes()
	}
	return c.admit(g.id, owner, growth{memberBytes: more})
}

// admitConsumerHeartbeat asks for the memory of a valid heartbeat. old is the member that sends it or that it replaces, or
// nil. g is nil if the group does not exist.
func (c *core) admitConsumerHeartbeat(g *group, old *consumerMember, e *consumerHeartbeatEvent) error {
	req := e.req
	isPlain := req.SubscribedTopicNames == nil && req.SubscribedTopicRegex == nil && req.RackID == nil
	if isPlain && g.consumer.topicsVersion == e.topics.Version() {
		return nil
	}
	next := newConsumerMember(req.MemberID)
	next.instanceID, next.clientID, next.clientHost = stringOrEmpty(req.InstanceID), e.rc.ClientID, e.rc.ClientHost
	if old != nil && old.id == req.MemberID {
		*next = *old // applyHeartbeat replaces fields, and does not change what they point to
	}
	if _, err := next.applyHeartbeat(req); err != nil {
		return err
	}
	cg := &consumerGroup{}
	var more int64
	switch {
	case g != nil && g.consumer != nil:
		cg = g.consumer
	case g != nil:
		more = g.upgradeGrowth()
	}
	more += cg.growthBy(old, next, e.topics)
	return c.admitMember(req.Group, e.rc.Owner, more)
}

// upgradeGrowth bounds what the members of a classic group add when it becomes a consumer group. Each four bytes of their
// assignments may be a partition.
func (g *group) upgradeGrowth() (more int64) {
	for _, m := range g.members {
		bytes := len(m.assignment)
		for _, p := range m.protocols {
			bytes = max(bytes, len(p.metadata))
		}
		more += modernMemberBytes + assignmentBytes(bytes/4, partitionSlotBytes)
	}
	return more
}

// growthBy predicts what the group adds if next takes the place of old, which may be nil, and the topics are looked up again.
func (cg *consumerGroup) growthBy(old, next *consumerMember, topics Topics) (more int64) {
	subscribed := map[string]subscribedTopic{}
	patterns, _ := topics.(matchedTopics)
	subscribe := func(m *consumerMember) {
		addExistingTopics(subscribed, m.names, topics)
		found, ok := patterns.found[m.pattern]
		if !ok { // the topics have not changed since the pattern was matched
			found.names = m.matched
		}
		addExistingTopics(subscribed, found.names, topics)
		more += int64(max(0, len(found.names)-len(m.matched))) * matchBytes
	}
	for _, m := range cg.members {
		if m != old {
			subscribe(m)
		}
	}
	subscribe(next)
	more += next.heapBytes()
	if old != nil {
		more -= old.heapBytes()
	}
	return more + max(0, assignmentBytes(countPartitions(subscribed), partitionSlotBytes)-cg.assignedBytes())
}

func addExistingTopics(subscribed map[string]subscribedTopic, names []string, topics Topics) {
	for _, name := range names {
		if _, ok := subscribed[name]; ok {
			continue
		}
		if id, partitions := topics.Topic(name); partitions > 0 {
			subscribed[name] = subscribedTopic{id, partitions}
		}
	}
}

// admitShareHeartbeat asks for the memory of a valid heartbeat. sg is nil if the group does not exist.
func (c *core) admitShareHeartbeat(sg *shareGroup, e *shareHeartbeat) error {
	req := e.req
	if sg == nil {
		sg = &shareGroup{id: req.GroupID}
	}
	old := sg.members[req.MemberID]
	if req.MemberEpoch == epochLeave || (old == nil && req.MemberEpoch != epochJoin) {
		return nil
	}
	next, more := newShareMember(req.MemberID), int64(0)
	if old != nil {
		isPlain := req.SubscribedTopicNames == nil && req.RackID == nil && old.clientID == e.rc.ClientID
		if isPlain && sg.topicsVersion == e.topics.Version() {
			return nil
		}
		*next = *old
		more = -old.heapBytes(sg.countTopics())
	}
	next.applyHeartbeat(e)
	subscribed := map[string]subscribedTopic{}
	addExistingTopics(subscribed, next.names, e.topics)
	for _, m := range sg.members {
		if m != old {
			addExistingTopics(subscribed, m.names, e.topics)
		}
	}
	topics := max(len(subscribed), len(sg.topicNames))
	for _, m := range sg.members {
		if m != old && topics > sg.countTopics() {
			more += m.heapBytes(topics) - m.heapBytes(sg.countTopics())
		}
	}
	before := sharedPartitionsBytes(sg.id, sg.countSharedPartitions(sg.topics))
	more += next.heapBytes(topics) + max(0, sharedPartitionsBytes(sg.id, sg.countSharedPartitions(subscribed))-before)
	return c.admitMember(sg.id, e.rc.Owner, more)
}

// admitShareOffsets asks for the memory of the states that an AlterShareGroupOffsets creates. sg is nil if the group does not
// exist.
func (c *core) admitShareOffsets(sg *shareGroup, e *shareOffsetsEvent) error {
	var initialized partitionSet
	if sg != nil {
		initialized = sg.initialized
	}
	count := len(initialized)
	for i := range e.partitions {
		if _, ok := initialized[e.partitions[i].key()]; !ok {
			count++
		}
	}
	more := sharedPartitionsBytes(e.groupID, count) - sharedPartitionsBytes(e.groupID, len(initialized))
	return c.admitMemberBytes(e.groupID, e.owner, more, protocol.ErrGroupMaxSizeReached)
}

// admitStreamsHeartbeat asks for the memory of a valid heartbeat. old is the member that sends it or that it replaces, or nil.
// topology is the one that the group has afterwards. g is nil if the group does not exist.
//
// It returns the task offsets that the member has afterwards. They are only a hint, and must not stop a member: if the new
// ones are too many or are rejected, it keeps those that it had.
func (c *core) admitStreamsHeartbeat(g *group, old *streamsMember, topology *streamsTopology, e *streamsHeartbeatEvent) (taskOffsets, error) {
	if reported := e.req.TaskOffsets; reported != nil && len(reported) <= maxTasks {
		stored := newTaskOffsets(reported, topology)
		if err := c.admitStreamsMember(g, old, topology, e, stored); err == nil {
			return stored, nil
		}
	}
	var stored taskOffsets
	if old != nil && old.id == e.req.MemberID {
		stored = old.stored
	}
	return stored, c.admitStreamsMember(g, old, topology, e, stored)
}

// admitStreamsMember is admitStreamsHeartbeat for a member that will have these task offsets.
func (c *core) admitStreamsMember(g *group, old *streamsMember, topology *streamsTopology, e *streamsHeartbeatEvent, stored taskOffsets) error {
	req := e.req
	sg := &streamsGroup{}
	if g != nil && g.streams != nil {
		sg = g.streams
	}
	next := new(streamsMember)
	next.id, next.instanceID = req.MemberID, stringOrEmpty(req.InstanceID)
	next.clientID, next.clientHost = e.rc.ClientID, e.rc.ClientHost
	if old != nil && old.id == req.MemberID {
		*next = *old // applyHeartbeat replaces fields, and does not change what they point to
	}
	isChanged := next.applyHeartbeat(req) || req.MemberEpoch == epochJoin || stored.bytes != next.stored.bytes
	next.stored = stored
	standbys := c.cfg.settings(req.Group).StreamsStandbys
	isPlanned := topology == sg.topology && sg.topicsVersion == e.topics.Version() && sg.standbys == standbys
	if !isChanged && isPlanned {
		return nil
	}
	more, members := next.heapBytes()+topology.heapBytes()-sg.topology.heapBytes(), len(sg.members)+1
	if old != nil {
		more -= old.heapBytes()
		members--
	}
	plan := planTopology(topology, e.topics)
	more += max(0, plannedBytes(&plan, standbys, members)-sg.assignedBytes())
	return c.admitMember(req.Group, e.rc.Owner, more)
}

// descriptionBytes returns the size of the request whose description a streams group keeps.
func descriptionBytes(req *kmsg.StreamsGroupTopologyDescriptionUpdateRequest) int64 {
	return reachableBytes(reflect.ValueOf(req))
}

package group

import (
	"maps"
	"math/bits"
	"reflect"
	"slices"

	"github.com/barnabas-broker/barnabas/protocol"
)

// This file estimates the heap that a group takes, from its state alone. TestEstimateMatchesHeap checks the
// estimates. budget.go decides with them.

// Sizes of the slots of maps, and of structs together with their entries in the indexes, in bytes.
const (
	offsetSlotBytes    = 104
	partitionSlotBytes = 24
	taskSlotBytes      = 32
	indexSlotBytes     = 32 // a slot of memberTable.owners, or of a map by name

	groupBytes         = 1024 // the group, its charge and its timer
	memberTableBytes   = 1024 // the maps of a consumer, share or streams group
	classicTableBytes  = 384  // the maps of a classic group that has members
	classicMemberBytes = 288
	modernMemberBytes  = 768
	pendingMemberBytes = 96
	nameBytes          = 20  // a topic in a member's subscription and in group.subscribed, without its characters
	matchBytes         = 64  // the same for a topic that a pattern has matched
	producerBytes      = 896 // the maps for a producer that has pending offsets in a group
	pendingOffsetBytes = 192
	keptTopicBytes     = 320
	internalTopicBytes = 160 // an element of streamsPlan.missing, without its settings

	// shareStateBytes is the state of a share group in one partition. A share coordinator holds it, which may be another
	// broker, but only the group coordinator knows the principal.
	shareStateBytes = 768
)

// Room that is counted before it is used, so that an ordinary group needs no more memory for its ordinary work.
const (
	// prepaidMetadataBytes is the least that the metadata of an offset counts.
	prepaidMetadataBytes = 32
	// prepaidProtocolBytes is the least that the protocols and the assignment of a classic member count.
	prepaidProtocolBytes = 1024
)

// minRoomBytes is the room for members that every group has, besides the room for their assignments; see room.go.
const minRoomBytes = 5 << 10

// allocationBytes returns what the allocator takes for n bytes. Size classes waste up to an eighth, and objects above
// 32 KiB take whole pages.
func allocationBytes(n int) int64 {
	switch {
	case n == 0:
		return 0
	case n > 32<<10:
		return int64(n) + 8<<10
	}
	return int64(n+n/8) + 16
}

func stringBytes(list ...string) (bytes int64) {
	for _, s := range list {
		bytes += allocationBytes(len(s))
	}
	return bytes
}

// mapBytes returns the size of a map with n entries. A map doubles when seven eighths of its slots are full. Above 1,024
// slots it splits into tables, which may all have just doubled.
func mapBytes(n, slotBytes int) int64 {
	const headerBytes, groupSlots, tableEntries = 96, 8, 896
	slots := groupSlots
	switch {
	case n == 0:
		return 0
	case n > tableEntries:
		slots = n * 16 / 7
	case n > groupSlots:
		slots = 1 << bits.Len(uint((n*8+6)/7-1))
	}
	return headerBytes + int64(slots)*int64(slotBytes+1)*9/8
}

// assignmentBytes returns the size of the assignments of n partitions or tasks if one member has them all.
func assignmentBytes(n, slotBytes int) int64 {
	return 3*mapBytes(n, slotBytes) + mapBytes(n, indexSlotBytes) // target, assigned and since; owners
}

func metadataBytes(metadata string) int64 {
	return max(allocationBytes(len(metadata)), prepaidMetadataBytes)
}

// offsetRecordBytes returns the size of the record of an offset, as it counts for a tenant's max.stored.bytes.
func offsetRecordBytes(groupID string, p partitionKey, metadata string) int64 {
	const fixedBytes = 50
	return int64(fixedBytes + len(groupID) + len(p.topic) + len(metadata))
}

// offsetsSize is the size of the offsets of a group, or of a change to them.
type offsetsSize struct {
	heapBytes   int64
	storedBytes int64 // see offsetRecordBytes
}

func (s *offsetsSize) add(other offsetsSize) {
	s.heapBytes += other.heapBytes
	s.storedBytes += other.storedBytes
}

// measureOffsets walks the committed and pending offsets of a group, and those of OffsetCommit v0.
func (c *core) measureOffsets(groupID string) (size offsetsSize) {
	add := func(p partitionKey, metadata string) {
		size.add(offsetsSize{metadataBytes(metadata), offsetRecordBytes(groupID, p, metadata)})
	}
	if n := len(c.zooKeeper[groupID]); n > 0 {
		size.heapBytes = stringBytes(groupID) + mapBytes(n, offsetSlotBytes)
	}
	for p, o := range c.zooKeeper[groupID] {
		add(p, o.metadata)
	}
	for _, k := range c.kept[groupID] { // they count for no tenant
		size.heapBytes += keptTopicBytes + stringBytes(groupID) + mapBytes(len(k.offsets), offsetSlotBytes)
		for _, o := range k.offsets {
			size.heapBytes += metadataBytes(o.metadata)
		}
	}
	g := c.groups[groupID]
	if g == nil {
		return size
	}
	size.heapBytes += mapBytes(len(g.offsets), offsetSlotBytes)
	for p, o := range g.offsets {
		add(p, o.metadata)
	}
	for _, offsets := range g.transactions {
		size.heapBytes += producerBytes
		for p, list := range offsets {
			for i := range list {
				size.heapBytes += pendingOffsetBytes + metadataBytes(list[i].metadata)
			}
			// A pending offset replaces the committed one, so the tenant counts only one of them.
			if _, isCommitted := g.offsets[p]; !isCommitted {
				size.storedBytes += offsetRecordBytes(groupID, p, list[len(list)-1].metadata)
			}
		}
	}
	return size
}

// measureMembers returns the size of all that a group has besides its offsets.
func (c *core) measureMembers(groupID string) (bytes int64) {
	if sg := c.shares[groupID]; sg != nil {
		return sg.heapBytes()
	}
	g := c.groups[groupID]
	if g == nil {
		return 0
	}
	bytes = stringBytes(g.protocolType, g.protocol)
	if len(g.members) > 0 {
		bytes += classicTableBytes
	}
	for id := range g.pending {
		bytes += pendingMemberBytes + stringBytes(id)
	}
	for _, m := range g.members {
		bytes += m.heapBytes()
	}
	if g.consumer != nil {
		bytes += memberTableBytes + g.consumer.heapBytes()
	}
	if g.streams != nil {
		bytes += memberTableBytes + g.streams.heapBytes()
	}
	return bytes
}

// memberRoom returns the least room of a group: enough for a member that is
// assigned every partition in which the group has an offset. So a group that has become empty can be joined again.
func (c *core) memberRoom(groupID string) int64 {
	g, sg := c.groups[groupID], c.shares[groupID]
	switch {
	case sg != nil:
		return minRoomBytes + sharedPartitionsBytes(sg.id, len(sg.initialized))
	case g == nil:
		return minRoomBytes
	case g.streams != nil:
		kept := g.streams.topology.heapBytes() + g.streams.descriptionBytes
		return minRoomBytes + kept + assignmentBytes(len(g.offsets), taskSlotBytes)
	case g.consumer != nil:
		return minRoomBytes + g.consumer.keptBytes() + assignmentBytes(len(g.offsets), partitionSlotBytes)
	}
	return minRoomBytes + assignmentBytes(len(g.offsets), partitionSlotBytes)
}

func (m *member) heapBytes() int64 {
	bytes := allocationBytes(len(m.assignment)) + protocolsBytes(m.protocols)
	return classicMemberBytes + stringBytes(m.id, m.instanceID, m.clientID, m.clientHost) + max(bytes, prepaidProtocolBytes)
}

// protocolsBytes includes the topics of each subscription, which the group may copy from the metadata.
func protocolsBytes(protocols []protocolMetadata) (bytes int64) {
	const entryBytes, topicBytes = 112, 32 // in member.protocols and group.protocolCount; in group.subscribed
	for _, p := range protocols {
		bytes += entryBytes + stringBytes(p.name) + allocationBytes(len(p.metadata))
		r := protocol.NewReader(p.metadata)
		r.Int16()
		if topics := r.ArrayLength(false, 2); topics > 0 && r.Err() == nil {
			bytes += int64(topics*topicBytes + len(p.metadata))
		}
	}
	return bytes
}

func namesBytes(names []string) int64 {
	return int64(cap(names))*nameBytes + stringBytes(names...)
}

// identityBytes returns the size of a member without its subscription and its assignments.
func (a *memberBase[U, S]) identityBytes() int64 {
	bytes := modernMemberBytes + stringBytes(a.id, a.instanceID, a.rack, a.clientID, a.clientHost)
	if a.classic != nil {
		bytes += max(protocolsBytes(a.classic.protocols), prepaidProtocolBytes)
	}
	return bytes
}

func setsBytes[U assignable[U]](slotBytes int, sets ...set[U]) (bytes int64) {
	for _, s := range sets {
		bytes += mapBytes(len(s), slotBytes)
	}
	return bytes
}

// heapBytes returns the size of the member without its assignments.
func (m *consumerMember) heapBytes() int64 {
	bytes := m.identityBytes() + namesBytes(m.names) + int64(len(m.matched))*matchBytes + stringBytes(m.pattern)
	if m.regexp != nil {
		bytes += m.regexp.HeapBytes()
	}
	return bytes
}

func countPartitions(topics map[string]subscribedTopic) (count int) {
	for _, t := range topics {
		count += int(t.partitions)
	}
	return count
}

// assignedBytes returns the size of the assignments. Partitions count as soon as a member subscribes to them.
func (cg *consumerGroup) assignedBytes() int64 {
	bytes, targeted := mapBytes(len(cg.owners), indexSlotBytes), 0
	for _, m := range cg.members {
		bytes += setsBytes(partitionSlotBytes, m.target, m.assigned, m.revoking) + mapBytes(len(m.since), partitionSlotBytes)
		targeted += len(m.target)
	}
	if len(cg.members) == 0 {
		return bytes
	}
	return max(bytes, assignmentBytes(max(targeted, countPartitions(cg.topics)), partitionSlotBytes))
}

// keptBytes returns the size of what the group keeps when its members have left.
func (cg *consumerGroup) keptBytes() int64 {
	const topicSlotBytes, leftMemberBytes = 40, 48 + maxLeftIDBytes
	return mapBytes(len(cg.topics), topicSlotBytes) + namesBytes(cg.unused) + int64(len(cg.left))*leftMemberBytes
}

func (cg *consumerGroup) heapBytes() int64 {
	bytes := cg.assignedBytes() + cg.keptBytes()
	for _, m := range cg.members {
		bytes += m.heapBytes()
	}
	return bytes
}

// heapBytes returns the size of the member with one partition of each of its topics. Members share partitions, so their targets
// have up to that many more than the topics have. existingTopics is how many of the group's topics exist.
func (m *shareMember) heapBytes(existingTopics int) int64 {
	return m.identityBytes() + namesBytes(m.names) + 2*mapBytes(min(len(m.names), existingTopics), partitionSlotBytes)
}

// countTopics returns how many of the group's topics exist. A group that was just loaded knows only those that have states.
func (sg *shareGroup) countTopics() int { return max(len(sg.topics), len(sg.topicNames)) }

// sharedPartitionsBytes returns the size of n partitions of a share group, with their states.
func sharedPartitionsBytes(groupID string, n int) int64 {
	return int64(n)*(shareStateBytes+2*stringBytes(groupID)) + assignmentBytes(n, partitionSlotBytes)
}

// countSharedPartitions returns the number of partitions that have a state, or get one because they are in these topics.
func (sg *shareGroup) countSharedPartitions(topics map[string]subscribedTopic) int {
	count := len(sg.initialized)
	states := make(map[protocol.UUID]int, len(sg.topicNames))
	for p := range sg.initialized {
		states[p.topic]++
	}
	for _, t := range topics {
		count += max(0, int(t.partitions)-states[t.id])
	}
	return count
}

func (sg *shareGroup) heapBytes() int64 {
	partitions := sg.countSharedPartitions(sg.topics)
	if sg.work != nil && len(sg.members) == 0 {
		partitions += len(sg.work.partitions) // AlterShareGroupOffsets is creating states, or states are being removed
	}
	bytes := memberTableBytes + stringBytes(sg.id) + sharedPartitionsBytes(sg.id, partitions)
	for _, m := range sg.members {
		bytes += m.heapBytes(sg.countTopics())
	}
	return bytes
}

// heapBytes returns the size of the member without its assignments.
func (m *streamsMember) heapBytes() int64 {
	const tagBytes = 40
	bytes := m.identityBytes() + stringBytes(m.processID) + m.stored.bytes
	if m.endpoint != nil {
		bytes += stringBytes(m.endpoint.host)
	}
	for _, t := range m.tags {
		bytes += tagBytes + stringBytes(t.key, t.value)
	}
	return bytes
}

// heapBytes includes what is derived from the topology: its readers, its plan and the group's subscribed topics.
func (t *streamsTopology) heapBytes() int64 {
	if t == nil {
		return 0
	}
	return t.bytes
}

func (t *streamsTopology) measure() int64 {
	const mapsBytes, topicBytes = 1024, 32
	bytes := mapsBytes + reachableBytes(reflect.ValueOf(t.subtopologies)) + mapBytes(len(t.readers), indexSlotBytes)
	for i := range t.subtopologies {
		s := &t.subtopologies[i]
		internal := len(s.RepartitionSourceTopics) + len(s.StateChangelogTopics)
		bytes += int64((len(s.SourceTopics)+len(s.RepartitionSinkTopics)+internal)*topicBytes + internal*internalTopicBytes)
		for _, topic := range slices.Concat(s.RepartitionSourceTopics, s.StateChangelogTopics) {
			bytes += mapBytes(len(topic.Configs), indexSlotBytes)
		}
	}
	return bytes
}

// plannedBytes returns the size of the assignments of a plan's tasks among so many members.
func plannedBytes(plan *streamsPlan, standbys, members int) int64 {
	tasks := 0
	for _, n := range plan.tasks {
		tasks += int(n)
	}
	copies := tasks * max(0, min(standbys, members-1))
	return assignmentBytes(tasks, taskSlotBytes) + 2*mapBytes(copies, taskSlotBytes)
}

// assignedBytes returns the size of the assignments. Tasks count as soon as they are planned.
func (sg *streamsGroup) assignedBytes() int64 {
	bytes, targeted := mapBytes(len(sg.owners), indexSlotBytes), 0
	for _, m := range sg.members {
		for _, tasks := range []streamsTasks{m.target, m.assigned, m.revoking} {
			bytes += setsBytes(taskSlotBytes, tasks.active, tasks.standby)
		}
		bytes += mapBytes(len(m.since), taskSlotBytes)
		targeted += len(m.target.active)
	}
	if len(sg.members) == 0 {
		return bytes
	}
	return max(bytes, assignmentBytes(targeted, taskSlotBytes), plannedBytes(&sg.plan, sg.standbys, len(sg.members)))
}

func (sg *streamsGroup) heapBytes() int64 {
	bytes := sg.topology.heapBytes() + sg.descriptionBytes + stringBytes(sg.shutdownBy, sg.plan.detail) + sg.assignedBytes()
	for _, m := range sg.members {
		bytes += m.heapBytes()
	}
	return bytes
}

// reachableBytes returns the size of all that a part of a decoded request points to.
func reachableBytes(v reflect.Value) (bytes int64) {
	switch v.Kind() {
	case reflect.String:
		return allocationBytes(v.Len())
	case reflect.Pointer:
		if !v.IsNil() {
			return allocationBytes(int(v.Type().Elem().Size())) + reachableBytes(v.Elem())
		}
	case reflect.Struct:
		for i := range v.NumField() {
			bytes += reachableBytes(v.Field(i))
		}
	case reflect.Slice:
		element := v.Type().Elem()
		bytes = allocationBytes(v.Cap() * int(element.Size()))
		for i := 0; i < v.Len() && element.Kind() != reflect.Uint8; i++ {
			bytes += reachableBytes(v.Index(i))
		}
	case reflect.Map: // unknown tagged fields
		bytes = mapBytes(v.Len(), indexSlotBytes)
		for entry := v.MapRange(); entry.Next(); {
			bytes += reachableBytes(entry.Value())
		}
	}
	return bytes
}

// shrunk returns a copy of a map that has no more slots than its entries need. A map keeps its slots when entries are
// deleted, and the estimates know only the entries.
func shrunk[M ~map[K]V, K comparable, V any](m M) M {
	if m == nil {
		return nil
	}
	small := make(M, len(m))
	maps.Copy(small, m)
	return small
}

func (r *memberTable[U, S, M]) shrink() {
	r.members = shrunk(r.members)
	r.static = shrunk(r.static)
	r.owners = shrunk(r.owners)
}

// shrinkMembers frees the slots that former members and assignments of a group have left.
func (c *core) shrinkMembers(groupID string) {
	if sg := c.shares[groupID]; sg != nil {
		sg.shrink()
		sg.initialized = shrunk(sg.initialized)
		sg.topicNames = shrunk(sg.topicNames)
	}
	g := c.groups[groupID]
	if g == nil {
		return
	}
	g.members = append([]*member(nil), g.members...)
	g.byID = shrunk(g.byID)
	g.static = shrunk(g.static)
	g.pending = shrunk(g.pending)
	g.protocolCount = shrunk(g.protocolCount)
	if g.consumer != nil {
		g.consumer.shrink()
	}
	if g.streams != nil {
		g.streams.shrink()
	}
}

// shrinkOffsets frees the slots that deleted offsets of a group have left.
func (g *group) shrinkOffsets() {
	g.offsets = shrunk(g.offsets)
	g.transactions = shrunk(g.transactions)
	for producerID, offsets := range g.transactions {
		g.transactions[producerID] = shrunk(offsets)
	}
}

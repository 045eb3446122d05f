package group

import (
	"encoding/binary"
	"maps"
	"slices"

	"github.com/barnabas-broker/barnabas/internal/base/pattern"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Versions of record keys of consumer groups (KIP-848).
const (
	keyConsumerGroup          int16 = 3
	keyConsumerTopics         int16 = 4 // written by Kafka 4.0; this broker only deletes such records
	keyConsumerMember         int16 = 5
	keyConsumerTargetEpoch    int16 = 6
	keyConsumerTargetOfMember int16 = 7
	keyConsumerCurrent        int16 = 8
	keyConsumerRegexp         int16 = 16 // topics that a pattern matches; ignored, because a load matches patterns again
)

// consumerGroupRecords returns the record with the group's epoch, and then the one with the epoch of the targets.
func (g *group) consumerGroupRecords() []record {
	value := func(epoch int32) []byte {
		return append(binary.BigEndian.AppendUint32(make([]byte, 2, 7), uint32(epoch)), 0)
	}
	return []record{
		{key: memberKey(keyConsumerGroup, g.id, ""), value: value(g.consumer.groupEpoch())},
		{key: memberKey(keyConsumerTargetEpoch, g.id, ""), value: value(g.consumer.epoch)},
	}
}

func (g *group) memberRecord(m *consumerMember) record {
	v := make([]byte, 2, 64)
	v = appendNullableCompact(v, m.instanceID, m.isStatic)
	v = appendNullableCompact(v, m.rack, m.rack != "")
	v = protocol.AppendString(v, true, m.clientID)
	v = protocol.AppendString(v, true, m.clientHost)
	v = protocol.AppendArrayLength(v, true, len(m.names))
	for _, name := range m.names {
		v = protocol.AppendString(v, true, name)
	}
	v = appendNullableCompact(v, m.pattern, m.pattern != "")
	v = binary.BigEndian.AppendUint32(v, uint32(m.rebalanceTimeoutMs))
	v = appendNullableCompact(v, m.assignor, m.assignor != "")
	return record{key: memberKey(keyConsumerMember, g.id, m.id), value: appendClassicMemberState(v, m.classic)}
}

func appendNullableCompact(dst []byte, s string, present bool) []byte {
	if !present {
		return protocol.AppendNullString(dst, true)
	}
	return protocol.AppendString(dst, true, s)
}

func (g *group) targetAssignmentRecord(m *consumerMember) record {
	return record{key: memberKey(keyConsumerTargetOfMember, g.id, m.id), value: append(appendPartitions(make([]byte, 2, 64), m.target), 0)}
}

func (g *group) currentAssignmentRecord(m *consumerMember) record {
	v := binary.BigEndian.AppendUint32(make([]byte, 2, 64), uint32(m.epoch))
	v = binary.BigEndian.AppendUint32(v, uint32(m.previousEpoch))
	v = append(v, byte(m.state))
	v = appendPartitionsWithEpochs(v, m.assigned, m.since)
	return record{key: memberKey(keyConsumerCurrent, g.id, m.id), value: append(appendPartitionsWithEpochs(v, m.revoking, m.since), 0)}
}

// appendPartitions writes a set grouped by topic.
func appendPartitions(dst []byte, set partitionSet) []byte {
	return appendPartitionsWithEpochs(dst, set, nil)
}

// appendPartitionsWithEpochs is like appendPartitions, but also writes the epoch in which each partition was assigned, as Apache
// Kafka does since 4.4. Older versions skip this tagged field.
func appendPartitionsWithEpochs(dst []byte, set partitionSet, since map[topicPartition]int32) []byte {
	sorted := set.sorted()
	dst = protocol.AppendArrayLength(dst, true, countTopics(sorted))
	for len(sorted) > 0 {
		n := countLeadingSameTopic(sorted)
		dst = append(dst, sorted[0].topic[:]...)
		dst = appendPartitionNumbers(dst, sorted[:n])
		if since == nil {
			dst = append(dst, 0)
		} else {
			epochs := protocol.AppendArrayLength(nil, true, n)
			for _, p := range sorted[:n] {
				epochs = binary.BigEndian.AppendUint32(epochs, uint32(since[p]))
			}
			dst = append(dst, 1, 0) // one tagged field, with tag 0
			dst = append(protocol.AppendUvarint(dst, uint32(len(epochs))), epochs...)
		}
		sorted = sorted[n:]
	}
	return dst
}

func countTopics(sorted []topicPartition) int {
	topics := 0
	for i := range sorted {
		if i == 0 || sorted[i].topic != sorted[i-1].topic {
			topics++
		}
	}
	return topics
}

// countLeadingSameTopic returns how many partitions at the start of the slice belong to the same topic.
func countLeadingSameTopic(sorted []topicPartition) int {
	n := 1
	for n < len(sorted) && sorted[n].topic == sorted[0].topic {
		n++
	}
	return n
}

func appendPartitionNumbers(dst []byte, partitions []topicPartition) []byte {
	dst = protocol.AppendArrayLength(dst, true, len(partitions))
	for _, p := range partitions {
		dst = binary.BigEndian.AppendUint32(dst, uint32(p.partition))
	}
	return dst
}

func readPartitions(r *protocol.Reader) partitionSet {
	return readPartitionsWithEpochs(r, nil, 0)
}

// readPartitionsWithEpochs is like readPartitions, but also records the epoch in which each partition was assigned, in the map
// argument (since). If the record contains no such epoch, it uses the last argument (unknown) instead.
func readPartitionsWithEpochs(r *protocol.Reader, since map[topicPartition]int32, unknown int32) partitionSet {
	set := partitionSet{}
	for range r.ArrayLength(true, 18) {
		id := r.UUID()
		partitions := make([]topicPartition, r.ArrayLength(true, 4))
		for i := range partitions {
			partitions[i] = topicPartition{id, r.Int32()}
			set[partitions[i]] = struct{}{}
			if since != nil {
				since[partitions[i]] = unknown
			}
		}
		for range r.TagCount() {
			tag, v := r.Tag()
			if tag != 0 || since == nil || v.ArrayLength(true, 4) != len(partitions) {
				continue
			}
			for _, p := range partitions {
				since[p] = v.Int32()
			}
		}
		if r.Err() != nil {
			break
		}
	}
	return set
}

// memberTombstones returns the tombstones for all records of a member.
func (g *group) memberTombstones(id string) []record {
	return memberKeyTombstones(g.id, id, keyConsumerCurrent, keyConsumerTargetOfMember, keyConsumerMember)
}

// tombstones returns the tombstones for the group's own records, but not for its offsets.
func (g *group) tombstones() []record {
	var list []record
	if g.generation > 0 {
		list = append(list, record{key: appendGroupKey(nil, g.id)})
	}
	if g.streams != nil {
		list = append(list, g.streamsTombstones()...)
	}
	if g.consumer != nil {
		for _, id := range slices.Sorted(maps.Keys(g.consumer.members)) {
			list = append(list, g.memberTombstones(id)...)
		}
		for _, key := range g.consumer.unused {
			list = append(list, record{key: []byte(key)})
		}
		list = append(list, memberKeyTombstones(g.id, "", keyConsumerTargetEpoch, keyConsumerGroup)...)
	}
	return list
}

// keepApacheOnlyKey loads a record of a consumer group that only Apache Kafka writes. Only its key is kept.
func (l *loader) keepApacheOnlyKey(key []byte, isTombstone bool) error {
	k := protocol.NewReader(key[2:])
	groupID := string(k.String(false))
	if isTombstone || k.Err() != nil {
		delete(l.unused[groupID], string(key))
		return k.Err()
	}
	if l.unused == nil {
		l.unused = map[string]map[string]struct{}{}
	}
	if l.unused[groupID] == nil {
		l.unused[groupID] = map[string]struct{}{}
	}
	l.unused[groupID][string(key)] = struct{}{}
	return nil
}

// unusedPatternTombstones returns tombstones for Apache Kafka's records of patterns that no member subscribes to any more. Apache
// Kafka compares only the number of these records with the number of patterns, so a record that is left over hides a new
// pattern from it.
func (cg *consumerGroup) unusedPatternTombstones() (tombstones []record) {
	if len(cg.unused) == 0 {
		return nil
	}
	patterns := map[string]struct{}{}
	for _, m := range cg.members {
		patterns[m.pattern] = struct{}{}
	}
	cg.unused = slices.DeleteFunc(cg.unused, func(key string) bool {
		k := protocol.NewReader([]byte(key))
		version, _ := k.Int16(), k.String(false)
		if version != keyConsumerRegexp || contains(patterns, string(k.String(false))) {
			return false
		}
		tombstones = append(tombstones, record{key: []byte(key)})
		return true
	})
	return tombstones
}

// loadConsumerRecord loads a record of a consumer group.
func (l *loader) loadConsumerRecord(r *loadedRecord) error {
	g := l.core.groups[r.groupID]
	if r.isTombstone && (g == nil || g.consumer == nil) {
		return nil
	}
	if g == nil {
		g = l.core.getOrCreate(r.groupID)
	}
	if g.consumer == nil {
		g.consumer, g.streams, g.protocolType = newConsumerGroup(l.core.cfg), nil, consumerProtocolType
	}
	cg := g.consumer
	g.stateTimestampMs = l.timestampMs // an empty group's last record was written when it became empty
	if r.isTombstone {
		switch r.version {
		case keyConsumerGroup:
			g.consumer, g.protocolType = nil, ""
		case keyConsumerMember:
			delete(cg.members, r.memberID)
		}
		return nil
	}
	switch r.version {
	case keyConsumerGroup:
		cg.epoch = r.Int32()
		return r.Err()
	case keyConsumerTargetEpoch:
		cg.loadedTargetEpoch = r.Int32()
		return r.Err()
	}
	m := cg.members[r.memberID]
	if m == nil {
		m = newConsumerMember(r.memberID)
		cg.members[r.memberID] = m
	}
	switch r.version {
	case keyConsumerMember:
		m.instanceID, m.isStatic = readNullable(&r.Reader, true)
		m.rack, _ = readNullable(&r.Reader, true)
		m.clientID, m.clientHost = intern(string(r.String(true))), intern(string(r.String(true)))
		m.names = nil
		for range r.ArrayLength(true, 1) {
			m.names = append(m.names, intern(string(r.String(true))))
			if r.Err() != nil {
				break
			}
		}
		m.pattern, _ = readNullable(&r.Reader, true)
		m.rebalanceTimeoutMs = r.Int32()
		m.assignor, _ = readNullable(&r.Reader, true)
		m.classic = readClassicMemberState(&r.Reader)
		m.regexp = nil
		if m.pattern != "" {
			m.regexp, _ = pattern.Compile(m.pattern) // it compiled when it was written
		}
	case keyConsumerTargetOfMember:
		m.target = readPartitions(&r.Reader)
	case keyConsumerCurrent:
		m.epoch, m.previousEpoch, m.state = r.Int32(), r.Int32(), memberState(r.Int8())
		m.since = map[topicPartition]int32{}
		m.assigned = readPartitionsWithEpochs(&r.Reader, m.since, max(m.epoch, 0))
		m.revoking = readPartitionsWithEpochs(&r.Reader, m.since, max(m.epoch, 0))
	}
	return r.Err()
}

func (cg *consumerGroup) activateAfterLoad(c *core, g *group) {
	cg.rebuildIndexes()
	for _, m := range cg.members {
		c.extendConsumerSession(g, m)
		m.setRevocationDeadline(c.now.monotonicMs, false)
	}
	g.refreshFromConsumerGroup()
}

func (cg *consumerGroup) allRecords(g *group) (records []record) {
	for _, id := range slices.Sorted(maps.Keys(cg.members)) {
		m := cg.members[id]
		records = append(records, g.memberRecord(m), g.targetAssignmentRecord(m), g.currentAssignmentRecord(m))
	}
	return append(records, g.consumerGroupRecords()...)
}

// appendClassicMemberState writes the tagged fields of a member's record. There is only one such field, and only members that use
// the classic protocol have it.
func appendClassicMemberState(dst []byte, c *classicMemberState) []byte {
	if c == nil {
		return append(dst, 0)
	}
	v := binary.BigEndian.AppendUint32([]byte{1}, uint32(c.sessionTimeoutMs)) // 1: not null
	v = protocol.AppendArrayLength(v, true, len(c.protocols))
	for _, p := range c.protocols {
		v = protocol.AppendString(v, true, p.name)
		v = append(protocol.AppendBytesLength(v, true, len(p.metadata)), p.metadata...)
		v = append(v, 0)
	}
	v = append(v, 0)
	dst = append(dst, 1, 0) // one tagged field, with tag 0
	return append(protocol.AppendUvarint(dst, uint32(len(v))), v...)
}

func readClassicMemberState(r *protocol.Reader) *classicMemberState {
	var c *classicMemberState
	for range r.TagCount() {
		tag, v := r.Tag()
		if tag != 0 || v.Int8() != 1 {
			continue
		}
		c = &classicMemberState{sessionTimeoutMs: v.Int32()}
		for range v.ArrayLength(true, 3) {
			c.protocols = append(c.protocols, protocolMetadata{intern(string(v.String(true))), append([]byte(nil), v.Bytes(true)...)})
			v.SkipTags()
		}
		if v.Err() != nil || len(c.protocols) == 0 {
			return nil // the member will have to join again
		}
	}
	return c
}

package group

import (
	"encoding/binary"
	"maps"
	"slices"

	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// streamsProtocolType is what ListGroups calls the protocol type of streams groups.
const streamsProtocolType = "streams"

// Versions of record keys of streams groups (KIP-1071).
const (
	keyStreamsGroup          int16 = 17
	keyStreamsMember         int16 = 19
	keyStreamsTargetEpoch    int16 = 20
	keyStreamsTargetOfMember int16 = 21
	keyStreamsCurrent        int16 = 22
	keyStreamsTopology       int16 = 23
)

func (g *group) streamsGroupRecords() []record {
	sg := g.streams
	epoch := binary.BigEndian.AppendUint32(make([]byte, 2, 32), uint32(sg.epoch))
	group := append(epoch[:6:6], make([]byte, 8)...) // an empty hash of the topics, which Apache Kafka recomputes
	if sg.topology != nil && sg.plan.isReady() {
		group = append(group, 1, 0, 4) // one tagged field, tag 0: the epoch of the validated topology
		group = binary.BigEndian.AppendUint32(group, uint32(sg.topology.epoch))
	} else {
		group = append(group, 0)
	}
	return []record{{key: memberKey(keyStreamsGroup, g.id, ""), value: group}, {key: memberKey(keyStreamsTargetEpoch, g.id, ""), value: append(epoch[:6:6], 0)}}
}

func (g *group) streamsMemberRecord(m *streamsMember) record {
	v := appendNullableCompact(make([]byte, 2, 128), m.instanceID, m.isStatic)
	v = appendNullableCompact(v, m.rack, m.rack != "")
	v = protocol.AppendString(v, true, m.clientID)
	v = protocol.AppendString(v, true, m.clientHost)
	v = binary.BigEndian.AppendUint32(v, uint32(m.rebalanceTimeoutMs))
	v = binary.BigEndian.AppendUint32(v, uint32(m.topologyEpoch))
	v = protocol.AppendString(v, true, m.processID)
	if m.endpoint != nil {
		v = protocol.AppendString(append(v, 1), true, m.endpoint.host)
		v = append(binary.BigEndian.AppendUint16(v, m.endpoint.port), 0)
	} else {
		v = append(v, 0xff)
	}
	v = protocol.AppendArrayLength(v, true, len(m.tags))
	for _, t := range m.tags {
		v = append(protocol.AppendString(protocol.AppendString(v, true, t.key), true, t.value), 0)
	}
	return record{key: memberKey(keyStreamsMember, g.id, m.id), value: append(v, 0)}
}

func (g *group) streamsTargetAssignmentRecord(m *streamsMember) record {
	return record{key: memberKey(keyStreamsTargetOfMember, g.id, m.id), value: append(appendTasks(make([]byte, 2, 64), m.target, nil), 0)}
}

func (g *group) streamsCurrentAssignmentRecord(m *streamsMember) record {
	v := binary.BigEndian.AppendUint32(make([]byte, 2, 128), uint32(m.epoch))
	v = binary.BigEndian.AppendUint32(v, uint32(m.previousEpoch))
	v = append(v, byte(m.state)+1) // streams records number the states from 1, consumer records from 0
	v = appendTasks(appendTasks(v, m.assigned, m.since), m.revoking, m.since)
	return record{key: memberKey(keyStreamsCurrent, g.id, m.id), value: append(v, 0)}
}

// appendTasks writes the active, standby and warm-up tasks. The list of warm-up tasks is always empty. Unless since is
// nil, it also writes the epoch in which each active task was assigned.
func appendTasks(dst []byte, tasks streamsTasks, since map[taskID]int32) []byte {
	for _, set := range []taskSet{tasks.active, tasks.standby, nil} {
		list := taskIDs(set)
		dst = protocol.AppendArrayLength(dst, true, len(list))
		for i := range list {
			dst = protocol.AppendString(dst, true, list[i].SubtopologyID)
			dst = appendInt32s(dst, list[i].Partitions)
			if since == nil {
				dst = append(dst, 0)
				continue
			}
			epochs := protocol.AppendArrayLength(nil, true, len(list[i].Partitions))
			for _, n := range list[i].Partitions {
				epochs = binary.BigEndian.AppendUint32(epochs, uint32(since[taskID{list[i].SubtopologyID, n}]))
			}
			dst = append(dst, 1, 0) // one tagged field, with tag 0
			dst = append(protocol.AppendUvarint(dst, uint32(len(epochs))), epochs...)
		}
		since = nil // only active tasks have epochs
	}
	return dst
}

func appendInt32s(dst []byte, list []int32) []byte {
	dst = protocol.AppendArrayLength(dst, true, len(list))
	for _, n := range list {
		dst = binary.BigEndian.AppendUint32(dst, uint32(n))
	}
	return dst
}

// readTasks reads what appendTasks writes. Unless since is nil, it notes there the epoch in which each active task was
// assigned, or the last argument (unknown) if the record has none.
func readTasks(r *protocol.Reader, since map[taskID]int32, unknown int32) streamsTasks {
	tasks := streamsTasks{taskSet{}, taskSet{}}
	for _, set := range []taskSet{tasks.active, tasks.standby, tasks.standby} {
		for range r.ArrayLength(true, 3) {
			id := intern(string(r.String(true)))
			list := make([]taskID, r.ArrayLength(true, 4))
			for i := range list {
				list[i] = taskID{id, r.Int32()}
				set[list[i]] = struct{}{}
				if since != nil {
					since[list[i]] = unknown
				}
			}
			for range r.TagCount() {
				tag, v := r.Tag()
				if tag != 0 || since == nil || v.NullableArrayLength(true, 4) != len(list) {
					continue
				}
				for _, t := range list {
					since[t] = v.Int32()
				}
			}
			if r.Err() != nil {
				return tasks
			}
		}
		since = nil // only active tasks have epochs
	}
	return tasks
}

func (g *group) topologyRecords() []record {
	t := g.streams.topology
	v := binary.BigEndian.AppendUint32(make([]byte, 2, 512), uint32(t.epoch))
	v = protocol.AppendArrayLength(v, true, len(t.subtopologies))
	for i := range t.subtopologies {
		s := &t.subtopologies[i]
		v = protocol.AppendString(v, true, s.SubtopologyID)
		v = appendStrings(appendStrings(v, s.SourceTopics), s.SourceTopicRegex)
		v = appendTopicInfos(v, s.StateChangelogTopics)
		v = appendStrings(v, s.RepartitionSinkTopics)
		v = appendTopicInfos(v, s.RepartitionSourceTopics)
		v = protocol.AppendArrayLength(v, true, len(s.CopartitionGroups))
		for _, c := range s.CopartitionGroups {
			for _, list := range [][]int16{c.SourceTopics, c.SourceTopicRegex, c.RepartitionSourceTopics} {
				v = protocol.AppendArrayLength(v, true, len(list))
				for _, n := range list {
					v = binary.BigEndian.AppendUint16(v, uint16(n))
				}
			}
			v = append(v, 0)
		}
		v = append(v, 0)
	}
	return []record{{key: memberKey(keyStreamsTopology, g.id, ""), value: append(v, 0)}}
}

func appendStrings(dst []byte, list []string) []byte {
	dst = protocol.AppendArrayLength(dst, true, len(list))
	for _, s := range list {
		dst = protocol.AppendString(dst, true, s)
	}
	return dst
}

func appendTopicInfos(dst []byte, list []kmsg.TopicInfo) []byte {
	dst = protocol.AppendArrayLength(dst, true, len(list))
	for i := range list {
		t := &list[i]
		dst = protocol.AppendString(dst, true, t.Topic)
		dst = binary.BigEndian.AppendUint32(dst, uint32(t.NumPartitions))
		dst = binary.BigEndian.AppendUint16(dst, uint16(t.ReplicationFactor))
		dst = protocol.AppendArrayLength(dst, true, len(t.Configs))
		for _, c := range t.Configs {
			dst = append(protocol.AppendString(protocol.AppendString(dst, true, c.Key), true, c.Value), 0)
		}
		dst = append(dst, 0)
	}
	return dst
}

func readTopology(r *protocol.Reader) *streamsTopology {
	t := kmsg.StreamsGroupHeartbeatRequestTopology{Epoch: r.Int32()}
	for range r.ArrayLength(true, 9) {
		var s kmsg.StreamsGroupHeartbeatRequestTopologySubtopology
		s.SubtopologyID = string(r.String(true))
		s.SourceTopics, s.SourceTopicRegex = readStrings(r), readStrings(r)
		s.StateChangelogTopics = readTopicInfos(r)
		s.RepartitionSinkTopics = readStrings(r)
		s.RepartitionSourceTopics = readTopicInfos(r)
		for range r.ArrayLength(true, 4) {
			var c kmsg.StreamsGroupHeartbeatRequestTopologySubtopologyCopartitionGroup
			for _, list := range []*[]int16{&c.SourceTopics, &c.SourceTopicRegex, &c.RepartitionSourceTopics} {
				for range r.ArrayLength(true, 2) {
					*list = append(*list, r.Int16())
				}
			}
			r.SkipTags()
			s.CopartitionGroups = append(s.CopartitionGroups, c)
			if r.Err() != nil {
				break
			}
		}
		r.SkipTags()
		if r.Err() != nil {
			break
		}
		t.Subtopologies = append(t.Subtopologies, s)
	}
	return newStreamsTopology(&t)
}

func readStrings(r *protocol.Reader) []string {
	var list []string
	for range r.ArrayLength(true, 1) {
		list = append(list, string(r.String(true)))
		if r.Err() != nil {
			break
		}
	}
	return list
}

func readTopicInfos(r *protocol.Reader) []kmsg.TopicInfo {
	var list []kmsg.TopicInfo
	for range r.ArrayLength(true, 9) {
		t := kmsg.TopicInfo{Topic: string(r.String(true)), NumPartitions: r.Int32(), ReplicationFactor: r.Int16()}
		for range r.ArrayLength(true, 3) {
			t.Configs = append(t.Configs, kmsg.TopicInfoConfig{Key: string(r.String(true)), Value: string(r.String(true))})
			r.SkipTags()
			if r.Err() != nil {
				return list
			}
		}
		r.SkipTags()
		list = append(list, t)
	}
	return list
}

// streamsMemberTombstones returns the tombstones for all records of a member.
func (g *group) streamsMemberTombstones(id string) []record {
	return memberKeyTombstones(g.id, id, keyStreamsCurrent, keyStreamsTargetOfMember, keyStreamsMember)
}

// streamsTombstones returns the tombstones for a streams group, but not for its offsets.
func (g *group) streamsTombstones() []record {
	var list []record
	for _, id := range slices.Sorted(maps.Keys(g.streams.members)) {
		list = append(list, g.streamsMemberTombstones(id)...)
	}
	return append(list, memberKeyTombstones(g.id, "", keyStreamsTargetEpoch, keyStreamsTopology, keyStreamsGroup)...)
}

// loadStreamsRecord loads a record of a streams group.
func (l *loader) loadStreamsRecord(r *loadedRecord) error {
	g := l.core.groups[r.groupID]
	if r.isTombstone && (g == nil || g.streams == nil) {
		return nil
	}
	if g == nil {
		g = l.core.getOrCreate(r.groupID)
	}
	if g.streams == nil {
		g.consumer, g.streams, g.protocolType = nil, newStreamsGroup(), streamsProtocolType
	}
	sg := g.streams
	g.stateTimestampMs = l.timestampMs // see loader.loadConsumerRecord
	if r.isTombstone {
		switch r.version {
		case keyStreamsGroup:
			g.streams, g.protocolType = nil, ""
		case keyStreamsMember:
			delete(sg.members, r.memberID)
		}
		return nil
	}
	switch r.version {
	case keyStreamsGroup:
		sg.epoch = r.Int32()
		return r.Err()
	case keyStreamsTopology:
		sg.topology = readTopology(&r.Reader)
		return r.Err()
	case keyStreamsTargetEpoch:
		sg.loadedTargetEpoch = r.Int32()
		return r.Err()
	}
	m := sg.members[r.memberID]
	if m == nil {
		m = new(streamsMember)
		m.id = r.memberID
		sg.members[r.memberID] = m
	}
	switch r.version {
	case keyStreamsMember:
		m.load(&r.Reader)
	case keyStreamsTargetOfMember:
		m.target = readTasks(&r.Reader, nil, 0)
	case keyStreamsCurrent:
		m.epoch, m.previousEpoch, m.state = r.Int32(), r.Int32(), memberState(r.Int8()-1)
		m.since = map[taskID]int32{}
		m.assigned = readTasks(&r.Reader, m.since, max(m.epoch, 0))
		m.revoking = readTasks(&r.Reader, m.since, max(m.epoch, 0))
	}
	return r.Err()
}

func (m *streamsMember) load(r *protocol.Reader) {
	m.instanceID, m.isStatic = readNullable(r, true)
	m.rack, _ = readNullable(r, true)
	m.clientID, m.clientHost = intern(string(r.String(true))), intern(string(r.String(true)))
	m.rebalanceTimeoutMs, m.topologyEpoch = r.Int32(), r.Int32()
	m.processID = string(r.String(true))
	m.endpoint = nil
	if r.Int8() == 1 {
		m.endpoint = &streamsEndpoint{string(r.String(true)), uint16(r.Int16())}
		r.SkipTags()
	}
	m.tags = nil
	for range r.ArrayLength(true, 3) {
		m.tags = append(m.tags, clientTag{string(r.String(true)), string(r.String(true))})
		r.SkipTags()
		if r.Err() != nil {
			break
		}
	}
}

// activateAfterLoad implements [modernGroup]. The topics that the group needs are looked up later, at the first heartbeat.
func (sg *streamsGroup) activateAfterLoad(c *core, g *group) {
	if sg.topology == nil {
		sg.topology = &streamsTopology{}
	}
	sg.rebuildIndexes()
	sg.outdated = sg.staleTargets && len(sg.members) > 0
	for _, m := range sg.members {
		m.deadlineMs = c.now.monotonicMs + c.cfg.settings(g.id).StreamsSessionTimeout.Milliseconds()
		m.setRevocationDeadline(c.now.monotonicMs, false)
	}
	g.refreshFromStreamsGroup()
}

func (sg *streamsGroup) allRecords(g *group) []record {
	records := slices.Concat(g.topologyRecords(), g.streamsGroupRecords())
	for _, id := range slices.Sorted(maps.Keys(sg.members)) {
		m := sg.members[id]
		records = append(records, g.streamsMemberRecord(m))
		if m.target.isKnown() { // a member without this record makes the next coordinator assign; see targetsMatchPlan
			records = append(records, g.streamsTargetAssignmentRecord(m))
		}
		records = append(records, g.streamsCurrentAssignmentRecord(m))
	}
	return records
}

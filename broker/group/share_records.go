package group

import (
	"encoding/binary"
	"maps"
	"slices"

	"github.com/barnabas-broker/barnabas/protocol"
)

// Versions of record keys of share groups (KIP-932).
const (
	keyShareMember         int16 = 10
	keyShareGroup          int16 = 11
	keyShareTargetEpoch    int16 = 12
	keyShareTargetOfMember int16 = 13
	keyShareCurrent        int16 = 14
	keyShareInitialized    int16 = 15 // the partitions that have a state
)

func (sg *shareGroup) groupRecords() []record {
	epoch := binary.BigEndian.AppendUint32(make([]byte, 2, 16), uint32(sg.epoch))
	group := append(epoch[:6:6], make([]byte, 9)...) // an empty hash of the topics, which Apache Kafka recomputes
	return []record{{key: memberKey(keyShareGroup, sg.id, ""), value: group}, {key: memberKey(keyShareTargetEpoch, sg.id, ""), value: append(epoch[:6:6], 0)}}
}

func (sg *shareGroup) memberRecord(m *shareMember) record {
	v := appendNullableCompact(make([]byte, 2, 64), m.rack, m.rack != "")
	v = protocol.AppendString(v, true, m.clientID)
	v = protocol.AppendString(v, true, m.clientHost)
	v = protocol.AppendArrayLength(v, true, len(m.names))
	for _, name := range m.names {
		v = protocol.AppendString(v, true, name)
	}
	return record{key: memberKey(keyShareMember, sg.id, m.id), value: append(v, 0)}
}

func (sg *shareGroup) targetAssignmentRecord(m *shareMember) record {
	return record{key: memberKey(keyShareTargetOfMember, sg.id, m.id), value: append(appendPartitions(make([]byte, 2, 64), m.target), 0)}
}

func (sg *shareGroup) currentAssignmentRecord(m *shareMember) record {
	v := binary.BigEndian.AppendUint32(make([]byte, 2, 64), uint32(m.epoch))
	v = binary.BigEndian.AppendUint32(v, uint32(m.previousEpoch))
	v = append(v, 0) // the member state, always stable
	return record{key: memberKey(keyShareCurrent, sg.id, m.id), value: append(appendPartitions(v, m.assigned), 0)}
}

func (sg *shareGroup) initializedRecord() record {
	v := protocol.AppendArrayLength(make([]byte, 2, 64), true, 0) // the list of topics that are being initialized, always empty
	sorted := sg.initialized.sorted()
	v = protocol.AppendArrayLength(v, true, countTopics(sorted))
	for len(sorted) > 0 {
		n := countLeadingSameTopic(sorted)
		v = append(v, sorted[0].topic[:]...)
		v = protocol.AppendString(v, true, sg.topicNames[sorted[0].topic])
		v = appendPartitionNumbers(v, sorted[:n])
		v = append(v, 0)
		sorted = sorted[n:]
	}
	v = protocol.AppendArrayLength(v, true, len(sg.removing)) // the list of topics that are being deleted
	for _, id := range slices.SortedFunc(maps.Keys(sg.removing), func(a, b protocol.UUID) int { return slices.Compare(a[:], b[:]) }) {
		v = append(protocol.AppendString(append(v, id[:]...), true, sg.removing[id]), 0)
	}
	return record{key: memberKey(keyShareInitialized, sg.id, ""), value: append(v, 0)}
}

func (sg *shareGroup) allRecords() []record {
	var records []record
	for _, id := range slices.Sorted(maps.Keys(sg.members)) {
		m := sg.members[id]
		records = append(records, sg.memberRecord(m), sg.targetAssignmentRecord(m), sg.currentAssignmentRecord(m))
	}
	return append(append(records, sg.groupRecords()...), sg.initializedRecord())
}

func (sg *shareGroup) memberTombstones(id string) []record {
	return memberKeyTombstones(sg.id, id, keyShareCurrent, keyShareTargetOfMember, keyShareMember)
}

// tombstones returns the tombstones that delete a group without members.
func (sg *shareGroup) tombstones() []record {
	return slices.Concat(sg.unwritten, memberKeyTombstones(sg.id, "", keyShareTargetEpoch, keyShareInitialized, keyShareGroup))
}

// loadShareRecord loads a record of a share group.
func (l *loader) loadShareRecord(r *loadedRecord) error {
	sg := l.core.shares[r.groupID]
	if r.isTombstone {
		switch {
		case sg == nil:
		case r.version == keyShareGroup:
			l.core.dropShareGroup(sg)
		case r.version == keyShareMember:
			delete(sg.members, r.memberID)
		}
		return nil
	}
	if sg == nil {
		sg = newShareGroup(r.groupID)
		l.core.shares[r.groupID] = sg
	}
	switch r.version {
	case keyShareGroup:
		sg.epoch = r.Int32()
		return r.Err()
	case keyShareTargetEpoch:
		return nil
	case keyShareInitialized:
		return sg.readInitialized(&r.Reader)
	}
	m := sg.members[r.memberID]
	if m == nil {
		m = newShareMember(r.memberID)
		sg.members[r.memberID] = m
	}
	switch r.version {
	case keyShareMember:
		m.rack, _ = readNullable(&r.Reader, true)
		m.clientID, m.clientHost = intern(string(r.String(true))), intern(string(r.String(true)))
		m.names = nil
		for range r.ArrayLength(true, 1) {
			m.names = append(m.names, intern(string(r.String(true))))
			if r.Err() != nil {
				break
			}
		}
	case keyShareTargetOfMember:
		m.target = readPartitions(&r.Reader)
	case keyShareCurrent:
		m.epoch, m.previousEpoch = r.Int32(), r.Int32()
		r.Int8()
		m.assigned = readPartitions(&r.Reader)
	}
	return r.Err()
}

// readInitialized reads the partitions that have a state. Partitions that were still being initialized when the record was
// written are treated as having none.
func (sg *shareGroup) readInitialized(r *protocol.Reader) error {
	initialized, names := partitionSet{}, map[protocol.UUID]string{}
	for _, counts := range []bool{false, true} {
		for range r.ArrayLength(true, 19) {
			id, name := r.UUID(), intern(string(r.String(true)))
			for range r.ArrayLength(true, 4) {
				n := r.Int32()
				if counts {
					initialized[topicPartition{id, n}], names[id] = struct{}{}, name
				}
			}
			r.SkipTags()
			if r.Err() != nil {
				return r.Err()
			}
		}
	}
	removing := map[protocol.UUID]string{}
	for range r.ArrayLength(true, 18) {
		id := r.UUID()
		removing[id] = intern(string(r.String(true)))
		r.SkipTags()
		if r.Err() != nil {
			return r.Err()
		}
	}
	sg.initialized, sg.topicNames, sg.removing = initialized, names, removing
	return nil
}

// activateShareGroup makes a loaded share group live: its members' sessions begin.
func (c *core) activateShareGroup(sg *shareGroup) {
	for _, m := range sg.members {
		c.extendShareSession(sg, m)
	}
	c.scheduleShareGroupTick(sg)
}

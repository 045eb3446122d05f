package group

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Versions of record keys in __consumer_offsets. The version is the key's first two bytes and identifies the type of the
// record. Versions 3 and higher belong to KIP-848 and later group types, and are declared in other files. Records of unknown
// types are ignored.
const (
	keyOffsetCommit0 int16 = 0 // offset of (group, topic, partition); as written before 0.9
	keyOffsetCommit  int16 = 1 // the same format as key version 0; the version that this broker writes
	keyGroupMetadata int16 = 2 // state of a classic group

	// keyZooKeeperOffset is specific to this broker. It holds an offset committed with OffsetCommit v0, which Apache Kafka
	// kept in ZooKeeper, separately from all other offsets. Key and value have the format of an offset commit. Apache
	// Kafka's coordinators skip unknown key versions with a warning, and compaction keeps the records, so they survive if
	// the cluster runs on Apache Kafka for a while.
	keyZooKeeperOffset int16 = 0x4230
	// These two are specific to this broker too. They hold an offset of a topic that can be undeleted; see kept_offsets.go. The key
	// has the topic's id in place of its name.
	keyKeptOffset          int16 = 0x4231
	keyKeptZooKeeperOffset int16 = 0x4232
)

// Versions of the record values that this broker writes. Like Apache Kafka up to 4.2, it writes the highest versions that
// every release since 2.1 can read. Version 4 of both offsets and groups is flexible. Offsets use version 4 if their topic
// id is stored, see [Config.TopicIDs] and [Config.TopicIDsInMemoryOnly].
const (
	offsetValueWithExpiry int16 = 1 // the one version with an expiry time
	offsetValue           int16 = 3
	offsetValueWithTopic  int16 = 4 // its tagged field 0 is the topic's id
	groupValue            int16 = 3
	newestValue           int16 = 4
)

// maxStringBytes is the maximum length of a string in a record, where lengths are stored as int16.
const maxStringBytes = protocol.MaxStringBytes

var errUnknownValueVersion = errors.New("unknown version of a record value")

// partitionKey identifies a partition by topic name and number. A group stores its committed offsets under this key.
type partitionKey struct {
	topic     string
	partition int32
}

// offsetAndMetadata is one committed offset.
type offsetAndMetadata struct {
	offset            int64
	commitTimestampMs int64
	expireTimestampMs int64 // -1: the broker's retention time applies
	leaderEpoch       int32 // -1: unknown
	topicGone         bool  // the topic was deleted: the offset is no longer returned and is about to be removed; not stored
	stampState        stampState
	stamp             coordinator.Stamp // stored in a header; see lost_records.go
	metadata          string
	topicID           protocol.UUID // zero: unknown
}

// belongsToTopicID reports whether the offset belongs to the topic that has this id. An unknown id on either side matches.
func (o *offsetAndMetadata) belongsToTopicID(id protocol.UUID) bool {
	return !o.topicGone && (id == o.topicID || id.IsZero() || o.topicID.IsZero())
}

// groupRecord is the content of a GroupMetadataValue.
type groupRecord struct {
	protocolType     string
	generation       int32
	protocol         string
	hasProtocol      bool // false if the protocol is null in the record
	leader           string
	hasLeader        bool // false if the leader is null in the record
	stateTimestampMs int64
	members          []memberRecord
}

type memberRecord struct {
	memberID           string
	instanceID         string
	isStatic           bool // false if the instance id is null in the record
	clientID           string
	clientHost         string
	rebalanceTimeoutMs int32
	sessionTimeoutMs   int32
	subscription       []byte
	assignment         []byte
}

func appendOffsetKey(dst []byte, version int16, groupID string, p partitionKey) []byte {
	dst = binary.BigEndian.AppendUint16(dst, uint16(version))
	dst = protocol.AppendString(dst, false, groupID)
	dst = protocol.AppendString(dst, false, p.topic)
	return binary.BigEndian.AppendUint32(dst, uint32(p.partition))
}

func appendGroupKey(dst []byte, groupID string) []byte {
	dst = binary.BigEndian.AppendUint16(dst, uint16(keyGroupMetadata))
	return protocol.AppendString(dst, false, groupID)
}

// recordKey is a parsed key; its strings are views into the record.
type recordKey struct {
	version   int16
	group     []byte
	topic     []byte
	topicID   protocol.UUID
	partition int32
}

// parseKey reads a record key. For an unknown version, only the field version of the result is set.
func parseKey(b []byte) (recordKey, error) {
	r := protocol.NewReader(b)
	k := recordKey{version: r.Int16()}
	switch k.version {
	case keyOffsetCommit0, keyOffsetCommit, keyZooKeeperOffset:
		k.group = r.String(false)
		k.topic = r.String(false)
		k.partition = r.Int32()
	case keyKeptOffset, keyKeptZooKeeperOffset:
		k.group = r.String(false)
		k.topicID = r.UUID()
		k.partition = r.Int32()
	case keyGroupMetadata:
		k.group = r.String(false)
	}
	return k, r.Err()
}

func appendOffsetValue(dst []byte, o *offsetAndMetadata) []byte {
	be := binary.BigEndian
	version := offsetValue
	switch {
	case o.expireTimestampMs >= 0:
		version = offsetValueWithExpiry
	case !o.topicID.IsZero():
		version = offsetValueWithTopic
	}
	dst = be.AppendUint16(dst, uint16(version))
	dst = be.AppendUint64(dst, uint64(o.offset))
	if version != offsetValueWithExpiry {
		dst = be.AppendUint32(dst, uint32(o.leaderEpoch))
	}
	dst = protocol.AppendString(dst, version == offsetValueWithTopic, o.metadata)
	dst = be.AppendUint64(dst, uint64(o.commitTimestampMs))
	switch version {
	case offsetValueWithExpiry:
		dst = be.AppendUint64(dst, uint64(o.expireTimestampMs))
	case offsetValueWithTopic:
		dst = append(dst, 1, 0, byte(len(o.topicID))) // one tagged field, with tag 0
		dst = append(dst, o.topicID[:]...)
	}
	return dst
}

// parseOffsetValue reads an OffsetCommitValue v0-v4.
func parseOffsetValue(b []byte) (offsetAndMetadata, error) {
	r := protocol.NewReader(b)
	version := r.Int16()
	if version < 0 || version > newestValue {
		return offsetAndMetadata{}, fmt.Errorf("%w: offset commit %d", errUnknownValueVersion, version)
	}
	flexible := version >= 4
	o := offsetAndMetadata{leaderEpoch: -1, expireTimestampMs: -1}
	o.offset = r.Int64()
	if version >= 3 {
		o.leaderEpoch = r.Int32()
	}
	o.metadata = string(r.String(flexible))
	o.commitTimestampMs = r.Int64()
	if version == 1 {
		o.expireTimestampMs = r.Int64()
	}
	if flexible {
		for range r.TagCount() {
			if tag, v := r.Tag(); tag == 0 {
				o.topicID = v.UUID()
			}
		}
	}
	return o, r.Err()
}

func appendGroupValue(dst []byte, g *groupRecord) []byte {
	be := binary.BigEndian
	dst = be.AppendUint16(dst, uint16(groupValue))
	dst = protocol.AppendString(dst, false, g.protocolType)
	dst = be.AppendUint32(dst, uint32(g.generation))
	dst = appendNullable(dst, g.protocol, g.hasProtocol)
	dst = appendNullable(dst, g.leader, g.hasLeader)
	dst = be.AppendUint64(dst, uint64(g.stateTimestampMs))
	dst = protocol.AppendArrayLength(dst, false, len(g.members))
	for i := range g.members {
		m := &g.members[i]
		dst = protocol.AppendString(dst, false, m.memberID)
		dst = appendNullable(dst, m.instanceID, m.isStatic)
		dst = protocol.AppendString(dst, false, m.clientID)
		dst = protocol.AppendString(dst, false, m.clientHost)
		dst = be.AppendUint32(dst, uint32(m.rebalanceTimeoutMs))
		dst = be.AppendUint32(dst, uint32(m.sessionTimeoutMs))
		dst = appendBytes(dst, m.subscription)
		dst = appendBytes(dst, m.assignment)
	}
	return dst
}

func appendNullable(dst []byte, s string, present bool) []byte {
	if !present {
		return protocol.AppendNullString(dst, false)
	}
	return protocol.AppendString(dst, false, s)
}

// appendBytes writes nil as empty: the fields are not nullable.
func appendBytes(dst, b []byte) []byte {
	return append(protocol.AppendBytesLength(dst, false, len(b)), b...)
}

// memberMinBytes is the minimum encoded size of a member in any version: at least five lengths and two integers. The
// flexible form is the shortest.
const memberMinBytes = 14

// parseGroupValue reads a GroupMetadataValue v0-v4.
func parseGroupValue(b []byte) (groupRecord, error) {
	r := protocol.NewReader(b)
	version := r.Int16()
	if version < 0 || version > newestValue {
		return groupRecord{}, fmt.Errorf("%w: group metadata %d", errUnknownValueVersion, version)
	}
	flexible := version >= 4
	g := groupRecord{stateTimestampMs: -1}
	g.protocolType = string(r.String(flexible))
	g.generation = r.Int32()
	g.protocol, g.hasProtocol = readNullable(&r, flexible)
	g.leader, g.hasLeader = readNullable(&r, flexible)
	if version >= 2 {
		g.stateTimestampMs = r.Int64()
	}
	n := r.ArrayLength(flexible, memberMinBytes)
	for i := 0; i < n && r.Err() == nil; i++ {
		var m memberRecord
		m.memberID = string(r.String(flexible))
		if version >= 3 {
			m.instanceID, m.isStatic = readNullable(&r, flexible)
		}
		m.clientID = string(r.String(flexible))
		m.clientHost = string(r.String(flexible))
		if version >= 1 {
			m.rebalanceTimeoutMs = r.Int32()
		}
		m.sessionTimeoutMs = r.Int32()
		if version == 0 {
			m.rebalanceTimeoutMs = m.sessionTimeoutMs
		}
		m.subscription = append([]byte(nil), r.Bytes(flexible)...)
		m.assignment = append([]byte(nil), r.Bytes(flexible)...)
		if flexible {
			r.SkipTags()
		}
		g.members = append(g.members, m)
	}
	if flexible {
		r.SkipTags()
	}
	return g, r.Err()
}

func readNullable(r *protocol.Reader, flexible bool) (s string, present bool) {
	b := r.NullableString(flexible)
	return string(b), b != nil
}

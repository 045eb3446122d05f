package group

import (
	"encoding/binary"
	"slices"

	"github.com/barnabas-broker/barnabas/protocol"
)

// newestConsumerProtocol is the newest known version of the subscriptions and assignments that consumers embed in JoinGroup
// and SyncGroup. Later versions only append fields.
const newestConsumerProtocol = 3

// memberSubscription is the metadata that a consumer sends in a JoinGroup.
type memberSubscription struct {
	version int16
	topics  []string
	owned   []partitionKey // the partitions that the member currently owns; since version 1
	rack    string         // since version 3
}

func parseSubscription(metadata []byte) (memberSubscription, error) {
	r := protocol.NewReader(metadata)
	s := memberSubscription{version: r.Int16()}
	if s.version < 0 {
		return s, protocol.ErrMalformed
	}
	for range r.ArrayLength(false, 2) {
		s.topics = append(s.topics, intern(string(r.String(false))))
		if r.Err() != nil {
			return s, r.Err()
		}
	}
	slices.Sort(s.topics)
	s.topics = slices.Compact(s.topics)
	r.NullableBytes(false) // user data
	if s.version >= 1 {
		s.owned = readNamedPartitions(&r)
	}
	if s.version >= 2 {
		r.Int32() // generation
	}
	if s.version >= 3 {
		s.rack, _ = readNullable(&r, false)
	}
	return s, r.Err()
}

// parseAssignment decodes the assignment that the leader of a classic consumer group has computed for a member. Custom
// assignors may add user data; see also cooperativeStickyAssignor.
func parseAssignment(b []byte) (partitions []partitionKey, userData []byte, err error) {
	if len(b) == 0 {
		return nil, nil, nil
	}
	r := protocol.NewReader(b)
	if r.Int16() < 0 {
		return nil, nil, protocol.ErrMalformed
	}
	partitions = readNamedPartitions(&r)
	userData = r.NullableBytes(false)
	return partitions, userData, r.Err()
}

func readNamedPartitions(r *protocol.Reader) []partitionKey {
	var list []partitionKey
	for range r.ArrayLength(false, 6) {
		topic := intern(string(r.String(false)))
		for range r.ArrayLength(false, 4) {
			list = append(list, partitionKey{topic, r.Int32()})
		}
		if r.Err() != nil {
			return nil
		}
	}
	return list
}

// appendAssignment encodes partitions as a classic group's leader would for SyncGroup, in the version that the member
// supports.
func appendAssignment(dst []byte, version int16, partitions []partitionKey) []byte {
	sortPartitions(partitions)
	dst = binary.BigEndian.AppendUint16(dst, uint16(min(version, newestConsumerProtocol)))
	topics := 0
	for i := range partitions {
		if i == 0 || partitions[i].topic != partitions[i-1].topic {
			topics++
		}
	}
	dst = protocol.AppendArrayLength(dst, false, topics)
	for len(partitions) > 0 {
		n := 1
		for n < len(partitions) && partitions[n].topic == partitions[0].topic {
			n++
		}
		dst = protocol.AppendString(dst, false, partitions[0].topic)
		dst = protocol.AppendArrayLength(dst, false, n)
		for _, p := range partitions[:n] {
			dst = binary.BigEndian.AppendUint32(dst, uint32(p.partition))
		}
		partitions = partitions[n:]
	}
	return binary.BigEndian.AppendUint32(dst, ^uint32(0)) // no user data
}

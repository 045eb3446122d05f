package group

import (
	"encoding/binary"
	"fmt"

	"github.com/barnabas-broker/barnabas/protocol"
)

// Consumer, share and streams groups have the same kinds of records. The group has one record with the group epoch and one
// with the epoch of the target assignment. Each member has one record with the metadata from its heartbeats, one with its
// target assignment and one with its current assignment. Every value begins with its version, 0, and ends with its tagged
// fields.

// keyHasMemberID reports whether record keys of this version contain a member id after the group id.
func keyHasMemberID(version int16) bool {
	switch version {
	case keyConsumerMember, keyConsumerTargetOfMember, keyConsumerCurrent, keyShareMember, keyShareTargetOfMember, keyShareCurrent,
		keyStreamsMember, keyStreamsTargetOfMember, keyStreamsCurrent:
		return true
	}
	return false
}

func memberKey(version int16, groupID, memberID string) []byte {
	key := binary.BigEndian.AppendUint16(nil, uint16(version))
	key = protocol.AppendString(key, false, groupID)
	if keyHasMemberID(version) {
		key = protocol.AppendString(key, false, memberID)
	}
	return key
}

// memberKeyTombstones returns a tombstone for each of the given key versions.
func memberKeyTombstones(groupID, memberID string, versions ...int16) []record {
	list := make([]record, 0, len(versions))
	for _, v := range versions {
		list = append(list, record{key: memberKey(v, groupID, memberID)})
	}
	return list
}

// loadedRecord is a record of a consumer, share or streams group that is being loaded.
type loadedRecord struct {
	version           int16
	groupID, memberID string
	isTombstone       bool
	protocol.Reader   // reads the value, starting after its version
}

func parseLoadedRecord(version int16, key, value []byte) (r loadedRecord, err error) {
	k := protocol.NewReader(key[2:])
	r.version, r.groupID, r.isTombstone = version, string(k.String(false)), value == nil
	if keyHasMemberID(version) {
		r.memberID = string(k.String(false))
	}
	if err := k.Err(); err != nil || r.isTombstone {
		return r, err
	}
	r.Reader = protocol.NewReader(value)
	if v := r.Int16(); v != 0 {
		return r, fmt.Errorf("%w: record %d of version %d", errUnknownValueVersion, version, v)
	}
	return r, nil
}

package group

import (
	"encoding/binary"
	"math"

	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/protocol"
)

// The room of a group is the size of as many members as it has had. Members within the room may use the reserve of the budget, so
// they can come back while the budget is full. The room itself takes no memory, and grows only while the owner is within its
// share. The group's own record has it in a header, for the next coordinator.

const (
	roomHeader      = "room"
	roomHeaderBytes = 2 + len(roomHeader) + 8 // with the two lengths
)

// keptRoom is the room that a group keeps for members that it has had.
type keptRoom struct {
	bytes    int64
	usedMs   int64 // when the members last took half of it, or the group was loaded; 0 until the group is served
	isStored bool  // bytes comes from a header
}

// withSpare returns the room for members of this size. The same members take a little more in another rebalance.
func withSpare(memberBytes int64) int64 { return memberBytes + memberBytes/8 }

// keepRoom raises the kept room of a group to what its members take, if its owner has the memory. It gives the room back
// when less than half of it was used for offsets.retention.minutes, so that one peak does not count for good.
func (c *core) keepRoom(ch *charge) {
	kept, now := &ch.kept, c.now.monotonicMs
	wanted := withSpare(ch.memberBytes)
	if kept.usedMs == 0 && !kept.isStored {
		kept.bytes = wanted // the group is new, or has been loaded without a header
	}
	if kept.usedMs == 0 || wanted >= kept.bytes/2 {
		kept.usedMs = now
	}
	if now-kept.usedMs > c.cfg.OffsetsRetention.Milliseconds() {
		kept.bytes = wanted
	}
	if wanted <= kept.bytes {
		return
	}
	if err := c.account.Take(limit.Claim{Owner: ch.owner, IsOptional: true}); err == nil {
		kept.bytes = wanted
	}
}

// roomToStore returns the value of the header for a group's record, or 0 if the room that every group has is enough. It
// includes what has been admitted in this step.
func (c *core) roomToStore(ch *charge) int64 {
	if ch.kept.bytes > c.memberRoom(ch.groupID) {
		return ch.kept.bytes
	}
	return 0
}

// isGroupRecord reports whether a record is the one that a group of any kind has for as long as it exists.
func isGroupRecord(r record) bool {
	if len(r.key) < 2 || r.value == nil {
		return false
	}
	switch int16(binary.BigEndian.Uint16(r.key)) {
	case keyGroupMetadata, keyConsumerGroup, keyShareGroup, keyStreamsGroup:
		return true
	}
	return false
}

func newRoomHeader(bytes int64) protocol.Header {
	return protocol.Header{Key: []byte(roomHeader), Value: binary.BigEndian.AppendUint64(nil, uint64(bytes))}
}

// parseRoom returns the room that the value of a header stands for. A value that is missing or not credible gives none.
func parseRoom(value []byte) keptRoom {
	if len(value) != 8 || binary.BigEndian.Uint64(value) > math.MaxInt32 {
		return keptRoom{}
	}
	return keptRoom{bytes: int64(binary.BigEndian.Uint64(value)), isStored: true}
}

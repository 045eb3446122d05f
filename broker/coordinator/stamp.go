package coordinator

import (
	"encoding/binary"
	"math"

	"github.com/barnabas-broker/barnabas/protocol"
)

// Stamp is the leader epoch that a partition had when a group's position in it was stored. The zero value is no stamp.
//
// A topic that is not synced can lose its newest records in a power cut, while the position survives. New records then get the lost
// offsets, and the group would skip them. Those records belong to a later leader epoch, and each replica knows where its epochs end. So
// before a position is used in a later epoch, the coordinator asks the leader for the end of the stamp's epoch, and lowers the position
// to that end. The end stays the same while the log grows, so it does not matter how late the group returns.
//
// The leader epoch that a client commits cannot serve for this: many clients send none, and OffsetFetch must return it unchanged. The
// stamp is stored in a header of the position's record. Apache Kafka's coordinators do not read headers, and compaction keeps them.
type Stamp uint32

// StampOf returns the stamp for a leader epoch, which must not be negative.
func StampOf(leaderEpoch int32) Stamp { return Stamp(leaderEpoch) + 1 }

// LeaderEpoch returns -1 if there is no stamp.
func (s Stamp) LeaderEpoch() int32 { return int32(s - 1) }

// stampHeader is short, because each offset of a commit has it, and the whole commit must fit into one batch.
const stampHeader = "e"

// AppendHeader appends the header for the stamp, if there is one.
func (s Stamp) AppendHeader(headers []protocol.Header) []protocol.Header {
	if s == 0 {
		return headers
	}
	return append(headers, protocol.Header{Key: []byte(stampHeader), Value: binary.AppendUvarint(nil, uint64(s.LeaderEpoch()))})
}

// HeaderBytes returns an upper bound on what [Stamp.AppendHeader] adds to a record.
func (s Stamp) HeaderBytes() int {
	if s == 0 {
		return 0
	}
	const lengths = 2
	return lengths + len(stampHeader) + binary.MaxVarintLen32
}

// Stamp returns the stamp of a record of the current batch.
func (r *Reader) Stamp(record *protocol.Record) Stamp {
	epoch, n := binary.Uvarint(r.Header(record, stampHeader))
	if n <= 0 || epoch > math.MaxInt32 {
		return 0
	}
	return StampOf(int32(epoch))
}

// Leaders connects a coordinator to the leaders of the partitions that its groups read. No method blocks.
type Leaders interface {
	// Stamp returns the stamp for a position that is stored now. There is none if the topic is synced, or if the position is known to
	// lie beyond the log end offset. Such a position was chosen on purpose, and does not come from records that could be lost.
	// isCompared is false if only another broker knows the log end offset.
	Stamp(tp protocol.TopicPartition, offset int64) (stamp Stamp, isCompared bool)
	// LeaderEpoch returns the present leader epoch. It returns -1 for a partition that does not exist, and for a mirror, whose epochs
	// are those of its source.
	LeaderEpoch(tp protocol.TopicPartition) int32
	// IsIntact reports whether the log is known to have lost no committed record between the two epochs of q.
	IsIntact(q EpochQuery) bool
	// FindEpochEnd asks the leader, and calls done once, possibly before it returns. The end is negative if the log has no epochs.
	// The error is LEADER_NOT_AVAILABLE if the partition is offline.
	FindEpochEnd(q EpochQuery, done func(end int64, err error))
}

// EpochQuery asks where the epoch of a stamp ends. The end of the present epoch is the log end offset.
type EpochQuery struct {
	protocol.TopicPartition
	Stamp       Stamp
	LeaderEpoch int32 // only the leader of this epoch may respond
}

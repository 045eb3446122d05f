package metadata

import (
	"context"
	"errors"

	"github.com/barnabas-broker/barnabas/protocol"
)

// Leadership identifies one leader epoch of a partition.
type Leadership struct {
	protocol.TopicPartition
	TopicID     protocol.UUID // zero if it is not known
	LeaderEpoch int32
}

// IsOf reports whether the leadership may belong to the topic with this id. An unknown id matches any.
func (l Leadership) IsOf(topicID protocol.UUID) bool {
	isUnknown := func(id protocol.UUID) bool { return id.IsZero() || IsIDOfName(id) }
	return l.TopicID == topicID || isUnknown(l.TopicID) || isUnknown(topicID)
}

// NoLeaderEpoch is the leader epoch of a partition that does not exist.
const NoLeaderEpoch int32 = -1

// LeaderEpochReader is a [Store] with linearizable reads of leader epochs.
type LeaderEpochReader interface {
	// ReadLeaderEpochs returns the leader epoch of each partition, or NoLeaderEpoch. The result includes every election from
	// before the call. A call may cost the store a write, so callers share their calls. It is safe for concurrent use.
	ReadLeaderEpochs(ctx context.Context, partitions []Leadership) ([]int32, error)
}

// ReadLeaderEpochs asks the store that serves now. The error is [errors.ErrUnsupported] if that is no [LeaderEpochReader].
func ReadLeaderEpochs(ctx context.Context, store Store, partitions []Leadership) ([]int32, error) {
	reader, ok := Serving(store).(LeaderEpochReader)
	if !ok {
		return nil, errors.ErrUnsupported
	}
	return reader.ReadLeaderEpochs(ctx, partitions)
}

// LeaderEpochs returns the leader epoch that each partition has in this image, or NoLeaderEpoch.
func (m *Image) LeaderEpochs(partitions []Leadership) []int32 {
	epochs := make([]int32, len(partitions))
	for i, l := range partitions {
		epochs[i] = NoLeaderEpoch
		if p := m.Partition(l.TopicPartition); p != nil && l.IsOf(m.Topic(l.Topic).ID) {
			epochs[i] = p.LeaderEpoch
		}
	}
	return epochs
}

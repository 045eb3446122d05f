package ops

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/protocol"
)

// The timestamps with which [ListOffsets] asks for the log start offset and for the high watermark.
const (
	EarliestOffset = -2
	LatestOffset   = -1
)

// errNoResponse is the error of a partition or group that is missing from a response.
var errNoResponse = errors.New("no response")

// ListedOffset is the response of a partition's leader to ListOffsets.
type ListedOffset struct {
	Offset      int64 // -1 if Err is set, or if all records are older than the timestamp
	TimestampMs int64 // of the record at Offset, after a lookup by time; otherwise -1
	Err         error
	Version     int16 // of the response; old brokers take the newer negative timestamps for times

	leader int32 // the broker that has responded
}

// ListedOffsets has an entry for each partition that was asked for, so a failure never looks like offset 0.
type ListedOffsets map[protocol.TopicPartition]ListedOffset

// ListOffsets asks the leader of each partition for the offset of the first record at or after a timestamp. The timestamp
// is in milliseconds since 1970, or it is EarliestOffset or LatestOffset. No partition may be named twice.
func ListOffsets(ctx context.Context, client Client, partitions []protocol.TopicPartition, timestamp int64) ListedOffsets {
	return listOffsets(ctx, client, partitions, timestamp, readUncommitted)
}

// The isolation levels of a request. With readCommitted, LatestOffset is the last stable offset.
const (
	readUncommitted int8 = 0
	readCommitted   int8 = 1
)

func listOffsets(ctx context.Context, client Client, partitions []protocol.TopicPartition, timestamp int64, isolation int8) ListedOffsets {
	listed := make(ListedOffsets, len(partitions))
	if len(partitions) == 0 {
		return listed
	}
	req := kmsg.NewPtrListOffsetsRequest()
	req.ReplicaID = -1
	req.IsolationLevel = isolation
	if c, isAdmin := client.(adminClient); isAdmin {
		req.TimeoutMillis = c.admin.TimeoutMs // for a lookup in the object store
	}
	for _, name := range slices.SortedFunc(slices.Values(partitions), compareTopicPartitions) {
		listed[name] = ListedOffset{Offset: -1, TimestampMs: -1, Err: errNoResponse}
		if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != name.Topic {
			req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: name.Topic})
		}
		p := kmsg.NewListOffsetsRequestTopicPartition()
		p.Partition, p.Timestamp = name.Partition, timestamp
		t := &req.Topics[len(req.Topics)-1]
		t.Partitions = append(t.Partitions, p)
	}
	for _, shard := range client.RequestSharded(ctx, req) {
		if shard.Err != nil {
			for _, t := range shard.Req.(*kmsg.ListOffsetsRequest).Topics {
				for _, p := range t.Partitions {
					listed[protocol.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = ListedOffset{Offset: -1, TimestampMs: -1, Err: shard.Err}
				}
			}
			continue
		}
		for _, t := range shard.Resp.(*kmsg.ListOffsetsResponse).Topics {
			for _, p := range t.Partitions {
				o := ListedOffset{Offset: p.Offset, TimestampMs: p.Timestamp, Err: kerr.ErrorForCode(p.ErrorCode), Version: shard.Resp.GetVersion(),
					leader: shard.Meta.NodeID}
				if o.Err == nil && o.Offset < 0 && (timestamp == EarliestOffset || timestamp == LatestOffset) { // every log has a start and an end
					o.Err = errNoResponse
				}
				if o.Err != nil {
					o.Offset, o.TimestampMs = -1, -1
				}
				listed[protocol.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = o
			}
		}
	}
	return listed
}

// unreachableError returns one of the errors if no broker has responded for any partition, and nil otherwise.
func (l ListedOffsets) unreachableError() (err error) {
	for _, o := range l {
		if o.Err == nil || errors.As(o.Err, new(*kerr.Error)) {
			return nil
		}
		err = o.Err
	}
	return err
}

// compareTopicPartitions orders partitions by topic and number.
func compareTopicPartitions(a, b protocol.TopicPartition) int {
	return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
}

// SortedPartitions returns the keys of a map in the order of topic and number.
func SortedPartitions[T any](m map[protocol.TopicPartition]T) []protocol.TopicPartition {
	return slices.SortedFunc(maps.Keys(m), compareTopicPartitions)
}

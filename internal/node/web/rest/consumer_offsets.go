package rest

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/protocol"
)

// topicPartition names a partition in requests and responses.
type topicPartition struct {
	Topic     string `json:"topic" required:"true"`
	Partition int32  `json:"partition" required:"true"`
}

type partitionList struct {
	Partitions []topicPartition `json:"partitions"`
}

type offsetV2 struct {
	topicPartition
	Offset   int64  `json:"offset" required:"true"`
	Metadata string `json:"metadata"`
}

type offsetList struct {
	Offsets []offsetV2 `json:"offsets"`
}

type seekRequest struct {
	offsetList
	Timestamps []struct {
		topicPartition
		Timestamp time.Time `json:"timestamp" required:"true"`
		Metadata  string    `json:"metadata"`
	} `json:"timestamps"`
}

// seekTarget is where a request moves a consumer in one partition.
type seekTarget struct {
	topicPartition
	value    int64 // an offset, or with isLookUp a timestamp for ops.ListOffsets
	isLookUp bool
}

var errSeekMetadata = errorf(codeUnprocessable, "The field metadata has no effect on a position: commit it with an offset")

func (c *apiRequest) seek(req seekRequest) (any, error) {
	var targets []seekTarget
	for _, o := range req.Offsets {
		if o.Metadata != "" {
			return nil, errSeekMetadata
		}
		targets = append(targets, seekTarget{topicPartition: o.topicPartition, value: o.Offset, isLookUp: false})
	}
	for _, t := range req.Timestamps {
		if t.Metadata != "" {
			return nil, errSeekMetadata
		}
		targets = append(targets, seekTarget{topicPartition: t.topicPartition, value: t.Timestamp.UnixMilli(), isLookUp: true})
	}
	if slices.ContainsFunc(targets, func(t seekTarget) bool { return t.value < 0 }) {
		return nil, errorf(codeUnprocessable, "An offset must not be negative, and a timestamp not before 1970")
	}
	return withInstance(c, func(i *consumerInstance) (any, error) { return noContent{}, i.seek(c, targets) })
}

func (c *apiRequest) seekToBeginning(req partitionList) (any, error) {
	return c.seekToEdge(req.Partitions, ops.EarliestOffset)
}

func (c *apiRequest) seekToEnd(req partitionList) (any, error) {
	return c.seekToEdge(req.Partitions, ops.LatestOffset)
}

// seekToEdge moves to the start or the end of the log. As in Java's consumer, no partitions mean all that the consumer has.
func (c *apiRequest) seekToEdge(partitions []topicPartition, edge int64) (any, error) {
	return withInstance(c, func(i *consumerInstance) (any, error) {
		if len(partitions) == 0 {
			partitions = i.visibleAssignment(c)
		}
		var targets []seekTarget
		for _, p := range partitions {
			targets = append(targets, seekTarget{topicPartition: p, value: edge, isLookUp: true})
		}
		return noContent{}, i.seek(c, targets)
	})
}

// seek moves the consumer to all the targets, or to none.
func (i *consumerInstance) seek(c *apiRequest, targets []seekTarget) error {
	// The consumer's client may have the permissions of another address, or of other groups. It would commit the new positions, so
	// the broker cannot deny them.
	for _, t := range targets {
		if err := c.authorizeTopicReads(t.Topic); err != nil {
			return err
		}
	}
	ctx, own, to := c.Context(), i.positions(), positions{}
	byTime := map[int64][]protocol.TopicPartition{}
	for _, t := range targets {
		p := protocol.TopicPartition(t.topicPartition)
		if _, ok := own[p]; !ok {
			return errorf(codeIllegalState, "The partition %.300s is not assigned to the instance", p)
		}
		if _, ok := to[p]; ok {
			return errorf(codeUnprocessable, "The request names the partition %s twice", p)
		}
		to[p] = positionAt(t.value)
		if t.isLookUp {
			byTime[t.value] = append(byTime[t.value], p)
		}
	}
	for timestamp, partitions := range byTime {
		// A time after the last record means the end of the log. The end is read first, or it could be past a new record.
		for _, asked := range slices.Compact([]int64{min(timestamp, ops.LatestOffset), timestamp}) {
			for p, listed := range ops.ListOffsets(ctx, ops.NewClient(i.reader.client), partitions, asked) {
				if listed.Err != nil {
					return listed.Err
				}
				if listed.Offset >= 0 {
					to[p] = positionAt(listed.Offset)
				}
			}
		}
	}
	if len(to) > 0 {
		i.reader.seek(to)
	}
	return nil
}

// commitOffsets commits the offsets listed in the request, each of which names the last record processed. Without a list, it commits
// the positions. It responds after the commit, also with the parameter async.
func (c *apiRequest) commitOffsets(req offsetList) (any, error) {
	if _, err := c.boolParameter("async"); err != nil {
		return nil, err
	}
	offsets := kadm.Offsets{}
	for _, o := range req.Offsets {
		if _, ok := offsets.Lookup(o.Topic, o.Partition); ok {
			return nil, errorf(codeUnprocessable, "The request names the partition %.300s-%d twice", o.Topic, o.Partition)
		}
		if o.Offset < -1 || o.Offset == math.MaxInt64 {
			return nil, errorf(codeUnprocessable, "The offset %d cannot be committed", o.Offset)
		}
		offsets.Add(kadm.Offset{Topic: o.Topic, Partition: o.Partition, At: o.Offset + 1, LeaderEpoch: -1, Metadata: o.Metadata})
	}
	return withInstance(c, func(i *consumerInstance) (any, error) {
		// The consumer's client may have the permissions of another address, or of other groups.
		topics := slices.Sorted(maps.Keys(offsets))
		if req.Offsets == nil && i.reader != nil && i.reader.caller != identityOf(c.who) {
			topics = slices.Sorted(maps.Keys(byTopic(i.positions(), unchanged)))
		}
		if err := c.authorizeTopicReads(topics...); err != nil {
			return nil, err
		}
		switch {
		case i.reader == nil:
			return withAdminClient(c, func(ctx context.Context, a *ops.Admin) (any, error) {
				return noContent{}, ops.CommitWithoutMember(ctx, a.Client, i.group, offsets)
			})
		case req.Offsets == nil:
			return noContent{}, i.reader.commitPositions(c.Context())
		}
		return noContent{}, i.reader.commit(c.Context(), func() kadm.Offsets { return offsets })
	})
}

// fetchCommitted returns the offsets that a group has committed. A group that does not exist has none.
func fetchCommitted(ctx context.Context, a *ops.Admin, group string) (kadm.OffsetResponses, error) {
	committed, err := a.FetchOffsets(ctx, group)
	if errors.Is(err, kerr.GroupIDNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return committed, committed.Error()
}

func (c *apiRequest) committedOffsets(req partitionList) (any, error) {
	return withInstance(c, func(i *consumerInstance) (any, error) {
		return withAdminClient(c, func(ctx context.Context, a *ops.Admin) (any, error) {
			committed, err := fetchCommitted(ctx, a, i.group)
			out := []offsetV2{}
			for _, p := range req.Partitions {
				if o, ok := committed.Lookup(p.Topic, p.Partition); ok && o.At >= 0 {
					out = append(out, offsetV2{topicPartition: p, Offset: o.At, Metadata: o.Metadata})
				}
			}
			return offsetList{out}, err
		})
	})
}

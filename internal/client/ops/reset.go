package ops

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ResetMethod is a way to choose the new offsets of a group.
type ResetMethod int

// The methods of a reset. The zero value changes nothing.
const (
	ToCurrent  ResetMethod = iota // the committed offset, or the end if there is none
	ToEarliest                    // the log start offset
	ToLatest                      // the high watermark
	ToOffset                      // Reset.Offset
	ShiftBy                       // the committed offset plus Reset.Offset
	ToTime                        // the first record at or after Reset.Time, or the end if all records are older
	ToListed                      // each partition's entry in Reset.Offsets
)

// Reset describes the new offsets of a group.
type Reset struct {
	Partitions []protocol.TopicPartition // none may be named twice
	Method     ResetMethod
	Offset     int64
	Time       time.Time
	Offsets    map[protocol.TopicPartition]int64
}

// OffsetChange is the old and the new committed offset of one partition.
type OffsetChange struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	From      int64  `json:"from"` // the old committed offset, or -1 if there was none
	Offset    int64  `json:"offset"`
	Note      string `json:"-"` // why Offset is not the offset that was asked for; usually empty
}

// RejectShareGroup returns an error for a share group. It is for tools that reset only committed offsets.
func RejectShareGroup(g *Group) error {
	if g.Type == ShareGroup {
		return &Error{Op: "cannot reset the offsets of group " + g.ID, Reason: "it is a share group"}
	}
	return nil
}

// PlanReset computes the new offset of each partition of a reset, clamped to the start and end of its log. The result is
// sorted by topic and partition, and includes offsets that stay the same. PlanReset changes nothing; see [CommitOffsets]
// and [SetShareOffsets].
//
// It fails if an offset of any partition cannot be listed. Otherwise a missing response would look like "all records are
// older", and the group would skip everything that it has not read.
func PlanReset(ctx context.Context, client Client, current *GroupOffsets, r Reset) ([]OffsetChange, error) {
	if current.Err != nil {
		return nil, current.Err
	}
	// The ends are listed before the time is looked up, so a record that arrives between the two requests is not skipped.
	starts := ListOffsets(ctx, client, r.Partitions, EarliestOffset)
	ends := ListOffsets(ctx, client, r.Partitions, LatestOffset)
	var atTime ListedOffsets
	if r.Method == ToTime {
		atTime = ListOffsets(ctx, client, r.Partitions, max(r.Time.UnixMilli(), 0)) // negative timestamps have special meanings
	}
	var changes []OffsetChange
	for _, name := range slices.SortedFunc(slices.Values(r.Partitions), compareTopicPartitions) {
		if err := cmp.Or(starts[name].Err, ends[name].Err, atTime[name].Err); err != nil {
			return nil, &Error{Op: "cannot list offsets of " + name.String(), Err: err, Topic: name.Topic}
		}
		p := current.Find(name)
		p.Start = starts[name].Offset
		p.End = ends[name].Offset
		change, err := r.newOffset(p, atTime[name].Offset)
		if err != nil {
			return nil, err
		}
		changes = append(changes, change)
	}
	return changes, nil
}

// newOffset computes the new offset of one partition. atTime is the leader's response for r.Time. It does no I/O.
func (r *Reset) newOffset(p Position, atTime int64) (OffsetChange, error) {
	c := OffsetChange{Topic: p.Topic, Partition: p.Partition, From: p.Committed}
	if p.Committed < 0 && p.Err != nil && (r.Method == ToCurrent || r.Method == ShiftBy) {
		return c, &Error{Op: "cannot read the committed offset in " + p.String(), Err: p.Err, Topic: p.Topic}
	}
	switch r.Method {
	case ToCurrent:
		if c.Offset = p.Committed; c.Offset < 0 {
			c.Offset, c.Note = p.End, "no committed offset: using the log end offset"
		}
	case ToEarliest:
		c.Offset = p.Start
	case ToLatest:
		c.Offset = p.End
	case ToOffset:
		c.Offset = r.Offset
	case ShiftBy:
		if p.Committed < 0 {
			return c, &Error{Op: "cannot shift the offset in " + p.String(), Reason: "none is committed"}
		}
		c.Offset = p.Committed + min(r.Offset, math.MaxInt64-p.Committed) // an overflow would move the group to the start
	case ToTime:
		if c.Offset = atTime; c.Offset < 0 {
			c.Offset = p.End
		}
	case ToListed:
		c.Offset = r.Offsets[p.TopicPartition]
	}
	if c.Offset < p.Start {
		c.Offset, c.Note = p.Start, "raised to the log start offset"
	} else if c.Offset > p.End {
		c.Offset, c.Note = p.End, "lowered to the log end offset"
	}
	return c, nil
}

// CommitOffsets commits new offsets without joining the group. The coordinator rejects such a commit while the group has
// members. The error joins one [Error] for each partition that failed; the other offsets are committed. Offsets that do not fit into
// one commit take several; see [SplitCommit].
func CommitOffsets(ctx context.Context, client Client, group string, changes []OffsetChange) error {
	var errs []error
	for _, part := range SplitCommit(group, changes) {
		errs = append(errs, commitOnce(ctx, client, group, part))
	}
	return errors.Join(errs...)
}

// SetShareOffsets sets the start offsets of a share group without members (KIP-932). It creates the group if that does not exist.
// The error joins one [Error] for each partition that failed.
func SetShareOffsets(ctx context.Context, client Client, group string, changes []OffsetChange) error {
	byTopic := map[string][]kmsg.AlterShareGroupOffsetsRequestTopicPartition{}
	results := map[protocol.TopicPartition]error{}
	for _, c := range changes {
		byTopic[c.Topic] = append(byTopic[c.Topic], kmsg.AlterShareGroupOffsetsRequestTopicPartition{Partition: c.Partition, StartOffset: c.Offset})
		results[protocol.TopicPartition{Topic: c.Topic, Partition: c.Partition}] = errNoResponse
	}
	req := kmsg.NewPtrAlterShareGroupOffsetsRequest()
	req.GroupID = group
	for topic, partitions := range byTopic {
		req.Topics = append(req.Topics, kmsg.AlterShareGroupOffsetsRequestTopic{Topic: topic, Partitions: partitions})
	}
	resp, _, err := requestForGroup[*kmsg.AlterShareGroupOffsetsResponse](ctx, client, req)
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if err != nil {
		return wrapError(err, "cannot set the offsets of share group %s", group)
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			results[protocol.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = kerr.ErrorForCode(p.ErrorCode)
		}
	}
	return joinCommitErrors(group, results)
}

const (
	// maxCommitBytes is a little less than the default max.message.bytes of __consumer_offsets.
	maxCommitBytes = 1_000_000
	// offsetRecordBytes is at least the size of an offset's record without the two names. It has room for a member id as metadata.
	offsetRecordBytes = 160
)

// SplitCommit divides offsets into parts that a coordinator takes. It writes a commit as one batch, and rejects a larger one with
// INVALID_COMMIT_OFFSET_SIZE. A part has 1,500 to 6,000 offsets, depending on the lengths of the names.
func SplitCommit(group string, changes []OffsetChange) (parts [][]OffsetChange) {
	first, size := 0, 0
	for i, c := range changes {
		bytes := len(group) + len(c.Topic) + offsetRecordBytes
		if size+bytes > maxCommitBytes {
			parts = append(parts, changes[first:i])
			first, size = i, 0
		}
		size += bytes
	}
	if first < len(changes) {
		parts = append(parts, changes[first:])
	}
	return parts
}

func commitOnce(ctx context.Context, client Client, group string, changes []OffsetChange) error {
	byTopic := map[string][]kmsg.OffsetCommitRequestTopicPartition{}
	results := map[protocol.TopicPartition]error{}
	for _, c := range changes {
		p := kmsg.NewOffsetCommitRequestTopicPartition()
		p.Partition, p.Offset = c.Partition, c.Offset
		byTopic[c.Topic] = append(byTopic[c.Topic], p)
		results[protocol.TopicPartition{Topic: c.Topic, Partition: c.Partition}] = errNoResponse
	}

	// Since version 10, requests and responses name topics by id. The request gets both, for any version.
	topics, err := describeTopics(ctx, client, slices.Sorted(maps.Keys(byTopic)))
	if err != nil {
		return wrapError(err, "cannot commit offsets of group %s", group)
	}
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group = group
	names := map[[16]byte]string{}
	for _, t := range topics {
		name := orEmpty(t.Topic)
		if err := kerr.ErrorForCode(t.ErrorCode); err != nil {
			for _, p := range byTopic[name] {
				results[protocol.TopicPartition{Topic: name, Partition: p.Partition}] = err
			}
			continue
		}
		names[t.TopicID] = name
		req.Topics = append(req.Topics, kmsg.OffsetCommitRequestTopic{Topic: name, TopicID: t.TopicID, Partitions: byTopic[name]})
	}
	if len(req.Topics) > 0 {
		resp, _, err := requestForGroup[*kmsg.OffsetCommitResponse](ctx, client, req)
		if err != nil {
			return wrapError(err, "cannot commit offsets of group %s", group)
		}
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				results[protocol.TopicPartition{Topic: cmp.Or(t.Topic, names[t.TopicID]), Partition: p.Partition}] = kerr.ErrorForCode(p.ErrorCode)
			}
		}
	}
	return joinCommitErrors(group, results)
}

func joinCommitErrors(group string, results map[protocol.TopicPartition]error) error {
	var errs []error
	for _, name := range slices.SortedFunc(maps.Keys(results), compareTopicPartitions) {
		if err := results[name]; err != nil {
			errs = append(errs, &Error{Op: fmt.Sprintf("cannot commit the offset of group %s in %s", group, name), Err: err, Topic: name.Topic})
		}
	}
	return errors.Join(errs...)
}

package ops

import (
	"cmp"
	"context"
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
	// Partitions may name none twice. If it is empty, the reset is for all topics in which the group has committed. ToListed
	// ignores it.
	Partitions []protocol.TopicPartition
	Method     ResetMethod
	Offset     int64
	Time       time.Time
	Offsets    map[protocol.TopicPartition]int64

	OnlyCommitted  bool // a reset of all topics leaves out the partitions without a committed offset, as Apache Kafka's tool does
	SkipsUnchanged bool // an offset that stays the same is not committed again
}

// OffsetChange is the old and the new committed offset of one partition.
type OffsetChange struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	From      int64  `json:"from"` // the old committed offset, or -1 if there was none
	Offset    int64  `json:"offset"`
	Note      string `json:"-"` // why Offset is not the offset that was asked for; usually empty

	metadataBytes int // the size of the metadata that is committed with the offset; splitCommit counts it
}

// RejectShareGroup returns an error for a share group. It is for tools that reset only committed offsets.
func RejectShareGroup(g *Group) error {
	if g.Type == ShareGroup {
		return &Error{Op: "cannot reset the offsets of group " + g.ID, Reason: "it is a share group"}
	}
	return nil
}

// RejectMembers returns an error for a group that has members. It wraps kerr.NonEmptyGroup.
func RejectMembers(g *Group) error {
	if len(g.Members) == 0 {
		return nil
	}
	return &Error{Op: "cannot reset the offsets of group " + g.ID, Err: kerr.NonEmptyGroup,
		Reason: fmt.Sprintf("it has %s and is %s", FormatCount(len(g.Members), "member"), g.State)}
}

// WarnSkipsRecords is the warning of a reset that moves a group past records that it has not read.
const WarnSkipsRecords WarningKind = "skips-records"

// ResetPlan is the plan of a reset. It is outdated if one of its partitions gets another committed offset.
type ResetPlan struct {
	Plan
	Changes []OffsetChange // one for each effect; sorted by topic and partition
}

// PlanReset computes the new offset of each partition of a reset, clamped to the start and end of its log. A group with
// members gets a plan too, whose execution fails; see [RejectMembers].
//
// It fails if an offset of any partition cannot be listed. Otherwise a missing response would look like "all records are
// older", and the group would skip everything that it has not read.
func PlanReset(ctx context.Context, client Client, g *Group, r Reset) (*ResetPlan, error) {
	plans, err := PlanResets(ctx, client, []*Group{g}, []Reset{r})
	if err != nil {
		return nil, err
	}
	return plans[0], nil
}

// PlanResets is [PlanReset] for several groups, which share its requests. Each group has its reset, and all resets have the same
// Method and Time.
func PlanResets(ctx context.Context, client Client, groups []*Group, resets []Reset) (plans []*ResetPlan, _ error) {
	current, wanted := FetchOffsets(ctx, client, mapSlice(groups, func(g *Group) Group { return *g })...), map[protocol.TopicPartition]bool{}
	resets = slices.Clone(resets)
	for i := range resets {
		if current[i].Err != nil {
			return nil, current[i].Err
		}
		if err := resets[i].selectPartitions(ctx, client, current[i]); err != nil {
			return nil, err
		}
		for _, name := range resets[i].Partitions {
			wanted[name] = true
		}
	}
	partitions := slices.Collect(maps.Keys(wanted))
	// The ends are listed before the time is looked up, so a record that arrives between the two requests is not skipped.
	starts := ListOffsets(ctx, client, partitions, EarliestOffset)
	ends := ListOffsets(ctx, client, partitions, LatestOffset)
	var atTime ListedOffsets
	if len(resets) > 0 && resets[0].Method == ToTime {
		atTime = ListOffsets(ctx, client, partitions, max(resets[0].Time.UnixMilli(), 0)) // negative timestamps have special meanings
	}
	for i := range resets {
		plan, err := resets[i].plan(groups[i], current[i], starts, ends, atTime)
		if err != nil {
			return nil, err
		}
		plans = append(plans, plan)
	}
	return plans, nil
}

// plan computes the plan of one group from the offsets of its partitions. It does no I/O.
func (r *Reset) plan(g *Group, current *GroupOffsets, starts, ends, atTime ListedOffsets) (*ResetPlan, error) {
	plan, skipped := &ResetPlan{}, int64(0)
	var effects []Effect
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
		if r.SkipsUnchanged && change.Offset == change.From {
			continue
		}
		skipped += max(0, change.Offset-p.FirstUnread())
		plan.Changes = append(plan.Changes, change)
		plan.dependOn(change.From)
		effects = append(effects, Effect{g.ID, fmt.Sprintf("move group %s to offset %d of %s", g.ID, change.Offset, name)})
	}
	if skipped > 0 {
		plan.Warnings = append(plan.Warnings, notice(WarnSkipsRecords, g.ID,
			"group %s skips up to %s that it has not read", g.ID, FormatCount(int(skipped), "record")))
	}
	plan.addStep(effects, func(ctx context.Context, client Client) (errs []error) {
		if err := RejectMembers(g); err != nil {
			return slices.Repeat([]error{err}, len(effects))
		}
		if g.Type == ShareGroup {
			return setShareOffsets(ctx, client, g.ID, plan.Changes)
		}
		for _, part := range splitCommit(g.ID, plan.Changes) {
			errs = append(errs, commitOnce(ctx, client, g.ID, part)...)
		}
		return errs
	})
	return plan, nil
}

// selectPartitions completes r.Partitions.
func (r *Reset) selectPartitions(ctx context.Context, client Client, current *GroupOffsets) error {
	if r.Method == ToListed {
		r.Partitions = slices.Collect(maps.Keys(r.Offsets))
		return nil
	}
	if len(r.Partitions) > 0 {
		return nil
	}
	// In a partition that the reset leaves out, the consumer begins where its auto.offset.reset says. By default that is the
	// end, so a group that is to read its topics again would miss that partition. A relative method has nothing to begin with there.
	isRelative := r.Method == ToCurrent || r.Method == ShiftBy
	if !r.OnlyCommitted && !isRelative {
		if err := current.includeWholeTopics(ctx, client); err != nil {
			return err
		}
	}
	for _, p := range current.Positions {
		r.Partitions = append(r.Partitions, p.TopicPartition)
	}
	return nil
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

// setShareOffsets sets the start offsets of a share group without members (KIP-932). It creates the group if that does not exist.
func setShareOffsets(ctx context.Context, client Client, group string, changes []OffsetChange) []error {
	byTopic := map[string][]kmsg.AlterShareGroupOffsetsRequestTopicPartition{}
	results := map[protocol.TopicPartition]error{}
	for _, c := range changes {
		byTopic[c.Topic] = append(byTopic[c.Topic], kmsg.AlterShareGroupOffsetsRequestTopicPartition{Partition: c.Partition, StartOffset: c.Offset})
	}
	req := kmsg.NewPtrAlterShareGroupOffsetsRequest()
	req.GroupID = group
	for topic, partitions := range byTopic {
		req.Topics = append(req.Topics, kmsg.AlterShareGroupOffsetsRequestTopic{Topic: topic, Partitions: partitions})
	}
	resp, _, err := requestShard(ctx, client, req)
	if err := requestError(err, resp.ErrorCode, nil, "cannot set the offsets of share group %s", group); err != nil {
		return slices.Repeat([]error{err}, len(changes))
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			results[protocol.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = kerr.ErrorForCode(p.ErrorCode)
		}
	}
	return commitErrors(group, changes, results)
}

const (
	// maxCommitBytes is a little less than the default max.message.bytes of __consumer_offsets.
	maxCommitBytes = 1_000_000
	// offsetRecordBytes is at least the size of an offset's record without the two names. It has room for a member id as metadata.
	offsetRecordBytes = 160
)

// splitCommit divides offsets into parts that a coordinator takes. It writes a commit as one batch, and rejects a larger one with
// INVALID_COMMIT_OFFSET_SIZE. A part has 1,500 to 6,000 offsets, depending on the lengths of the names, and fewer with metadata.
func splitCommit(group string, changes []OffsetChange) (parts [][]OffsetChange) {
	first, size := 0, 0
	for i, c := range changes {
		bytes := len(group) + len(c.Topic) + c.metadataBytes + offsetRecordBytes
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

// commitOnce commits offsets without joining the group. The coordinator rejects that while the group has members.
func commitOnce(ctx context.Context, client Client, group string, changes []OffsetChange) []error {
	failAll := func(err error) []error {
		return slices.Repeat([]error{wrapError(err, "cannot commit offsets of group %s", group)}, len(changes))
	}
	byTopic := map[string][]kmsg.OffsetCommitRequestTopicPartition{}
	results := map[protocol.TopicPartition]error{}
	for _, c := range changes {
		p := kmsg.NewOffsetCommitRequestTopicPartition()
		p.Partition, p.Offset = c.Partition, c.Offset
		byTopic[c.Topic] = append(byTopic[c.Topic], p)
	}

	// Since version 10, requests and responses name topics by id. The request gets both, for any version.
	topics, err := LookUpTopics(ctx, client, slices.Sorted(maps.Keys(byTopic)))
	if err != nil {
		return failAll(err)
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
		resp, _, err := requestShard(ctx, client, req)
		if err != nil {
			return failAll(err)
		}
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				results[protocol.TopicPartition{Topic: cmp.Or(t.Topic, names[t.TopicID]), Partition: p.Partition}] = kerr.ErrorForCode(p.ErrorCode)
			}
		}
	}
	return commitErrors(group, changes, results)
}

func commitErrors(group string, changes []OffsetChange, results map[protocol.TopicPartition]error) []error {
	return mapSlice(changes, func(c OffsetChange) error {
		return partitionError("commit", group, protocol.TopicPartition{Topic: c.Topic, Partition: c.Partition}, results)
	})
}

// partitionError returns the result of a change of one offset. A partition that is missing from the response is no success.
func partitionError(verb, group string, name protocol.TopicPartition, results map[protocol.TopicPartition]error) error {
	err, isListed := results[name]
	if isListed && err == nil {
		return nil
	}
	return &Error{Op: fmt.Sprintf("cannot %s the offset of group %s in %s", verb, group, name), Err: cmp.Or(err, errNoResponse), Topic: name.Topic}
}

package planning

import (
	"context"
	"io"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kadm"
)

// ResetOptions describes how to choose the new offsets. Each method has a flag, and only one method may be set.
type ResetOptions struct {
	Earliest, Latest, Current bool
	Offset, Shift             *int64
	Datetime, Duration        string
	File                      string

	time      time.Time // parsed from datetime or duration
	Group     string    // if the file has several groups, only the lines of this group are used
	HasGroups bool      // the file has several groups

	OnlyCommitted bool // see [ops.Reset]
	MayLackGroup  bool // a file without offsets of the group is no error, as in Kafka's tool
}

// CountMethods returns how many methods of choosing offsets are set.
func (p *ResetOptions) CountMethods() int {
	return cmdline.CountTrue(p.Earliest, p.Latest, p.Current, p.Offset != nil, p.Shift != nil, p.Datetime != "", p.Duration != "", p.File != "")
}

// SetTime sets the time of the reset from Datetime or Duration.
func (p *ResetOptions) SetTime(now time.Time) (err error) {
	if p.Datetime != "" {
		p.time, err = ops.ParseMoment(p.Datetime, now)
	} else if p.Duration != "" {
		p.time, err = cmdline.DurationAgo(p.Duration, now)
	}
	return err
}

// chosenMethod returns the method that the flags choose. The caller adds the partitions, and the offsets of a file.
func (p *ResetOptions) chosenMethod() ops.Reset {
	switch {
	case p.Earliest:
		return ops.Reset{Method: ops.ToEarliest}
	case p.Latest:
		return ops.Reset{Method: ops.ToLatest}
	case p.Offset != nil:
		return ops.Reset{Method: ops.ToOffset, Offset: *p.Offset}
	case p.Shift != nil:
		return ops.Reset{Method: ops.ShiftBy, Offset: *p.Shift}
	case p.File != "":
		return ops.Reset{Method: ops.ToListed}
	case p.Current:
		return ops.Reset{Method: ops.ToCurrent}
	}
	return ops.Reset{Method: ops.ToTime, Time: p.time}
}

// PlanReset selects the partitions that the flags name, and plans their new offsets.
func PlanReset(ctx context.Context, a *ops.Admin, g *ops.Group, topics []string, o ResetOptions, stdin io.Reader) (*ops.ResetPlan, error) {
	resets, err := ResetsOf(ctx, a, []string{o.Group}, topics, o, stdin)
	if err != nil {
		return nil, err
	}
	return ops.PlanReset(ctx, a.AsClient(), g, resets[0])
}

// ResetsOf returns the reset that the flags describe for each group. It reads a file once for all of them, because it may be a pipe.
func ResetsOf(ctx context.Context, a *ops.Admin, groups, topics []string, o ResetOptions, stdin io.Reader) (_ []ops.Reset, err error) {
	reset := o.chosenMethod()
	// A script that moves a group to the end expects no commit in the other partitions, whose records the group may yet read.
	reset.OnlyCommitted = o.OnlyCommitted || reset.Method == ops.ToLatest
	var fromFile []map[string]map[int32]int64
	switch {
	case o.File != "":
		fromFile, err = ReadResetFile(&o, groups, stdin)
	case len(topics) > 0:
		reset.Partitions, err = SortedPartitionsOf(ctx, a, topics)
	}
	resets := slices.Repeat([]ops.Reset{reset}, len(groups))
	for i, byTopic := range fromFile {
		resets[i].Offsets = map[protocol.TopicPartition]int64{}
		for topic, partitions := range byTopic {
			for p, offset := range partitions {
				resets[i].Offsets[protocol.TopicPartition{Topic: topic, Partition: p}] = offset
			}
		}
	}
	return resets, err
}

// SortedPartitionsOf is [PartitionsOf] as a list, which is sorted by topic and partition.
func SortedPartitionsOf(ctx context.Context, a *ops.Admin, specs []string) (all []protocol.TopicPartition, _ error) {
	set, err := PartitionsOf(ctx, a, specs)
	for _, t := range set.Sorted() {
		for _, p := range t.Partitions {
			all = append(all, protocol.TopicPartition{Topic: t.Topic, Partition: p})
		}
	}
	return all, err
}

// PartitionsOf resolves arguments of the form TOPIC or TOPIC:0,3. A topic without a partition list stands for all its
// partitions.
func PartitionsOf(ctx context.Context, a *ops.Admin, specs []string) (kadm.TopicsSet, error) {
	set := kadm.TopicsSet{}
	var names []string
	wanted := map[string][]int32{}
	for _, spec := range specs {
		topic, partitions, err := cmdline.TopicPartitions(spec)
		if err != nil {
			return nil, err
		}
		names = append(names, topic)
		wanted[topic] = append(wanted[topic], partitions...)
	}
	m, err := a.TopicMetadata(ctx, names...)
	if err != nil {
		return nil, err
	}
	for topic, partitions := range wanted {
		there := m.Topics[topic].Partitions.Numbers()
		if err := ops.CheckPartitions(topic, there, partitions); err != nil {
			return nil, err
		}
		if len(partitions) == 0 {
			partitions = there
		}
		set.Add(topic, partitions...)
	}
	return set, nil
}

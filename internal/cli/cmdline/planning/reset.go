package planning

import (
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/textfile"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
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
		return ops.Reset{Method: ops.ToListed, Offsets: map[protocol.TopicPartition]int64{}}
	case p.Current:
		return ops.Reset{Method: ops.ToCurrent}
	}
	return ops.Reset{Method: ops.ToTime, Time: p.time}
}

// PlanReset selects the partitions that the flags name, and plans their new offsets.
func PlanReset(ctx context.Context, a *ops.Admin, g *ops.Group, topics []string, o ResetOptions, stdin io.Reader) (_ *ops.ResetPlan, err error) {
	reset := o.chosenMethod()
	// A script that moves a group to the end expects no commit in the other partitions, whose records the group may yet read.
	reset.OnlyCommitted = o.OnlyCommitted || reset.Method == ops.ToLatest
	switch {
	case o.File != "":
		fromFile, err := ReadResetFile(&o, stdin)
		if err != nil {
			return nil, err
		}
		for topic, partitions := range fromFile {
			for p, offset := range partitions {
				reset.Offsets[protocol.TopicPartition{Topic: topic, Partition: p}] = offset
			}
		}
	case len(topics) > 0:
		if reset.Partitions, err = SortedPartitionsOf(ctx, a, topics); err != nil {
			return nil, err
		}
	}
	return ops.PlanReset(ctx, a.AsClient(), g, reset)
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

// ReadResetFile reads a file of new offsets. The file is either the JSON output of a dry run, or Kafka's CSV: lines of
// topic,partition,offset, with the group as an extra first column if there are several groups. The name - means standard
// input.
func ReadResetFile(of *ResetOptions, stdin io.Reader) (map[string]map[int32]int64, error) {
	name := of.File
	content, err := textfile.ReadArgument(name, stdin, textfile.MaxListBytes)
	if err != nil {
		return nil, &session.Failure{What: "cannot read the plan", Cause: err}
	}
	plan := map[string]map[int32]int64{}
	put := func(topic string, partition int32, offset int64) {
		if plan[topic] == nil {
			plan[topic] = map[int32]int64{}
		}
		plan[topic][partition] = offset
	}
	if strings.HasPrefix(strings.TrimSpace(string(content)), "[") {
		var moves []ops.OffsetChange
		if err := cmdline.DecodeJSON(content, &moves); err != nil {
			return nil, &session.Failure{What: "cannot read the plan " + name, Cause: err}
		}
		for _, m := range moves {
			put(m.Topic, m.Partition, m.Offset)
		}
		return plan, nil
	}
	lines := csv.NewReader(strings.NewReader(string(content)))
	lines.FieldsPerRecord = -1
	if strings.HasPrefix(string(content), "# ") { // the output of `group delete`; in other files, # may begin the id of a group
		lines.Comment = '#'
	}
	lines.TrimLeadingSpace = true
	for {
		fields, err := lines.Read()
		if errors.Is(err, io.EOF) {
			return plan, nil
		}
		bad := func(why string) error {
			line, _ := lines.FieldPos(0)
			return &session.Failure{What: fmt.Sprintf("cannot read line %d of %s", line, name), Why: why}
		}
		if err != nil {
			return nil, &session.Failure{What: "cannot read the plan " + name, Cause: err}
		}
		for i := max(0, len(fields)-3); i < len(fields); i++ { // the id of a group may end with a space
			fields[i] = strings.TrimSpace(fields[i])
		}
		// Spreadsheets add a header, and rows of empty cells.
		if strings.Join(fields, "") == "" || strings.EqualFold(strings.Join(fields, ","), "topic,partition,offset") {
			continue
		}
		if len(fields) == 4 {
			if fields[0] != of.Group {
				continue
			}
			fields = fields[1:]
		} else if of.HasGroups {
			return nil, bad("expected group,topic,partition,offset")
		}
		if len(fields) != 3 {
			return nil, bad("expected topic,partition,offset")
		}
		partition, err1 := strconv.ParseInt(fields[1], 10, 32)
		offset, err2 := strconv.ParseInt(fields[2], 10, 64)
		if err := errors.Join(err1, err2); err != nil || partition < 0 || offset < 0 {
			return nil, bad("partition and offset must be non-negative integers")
		}
		put(fields[0], int32(partition), offset)
	}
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

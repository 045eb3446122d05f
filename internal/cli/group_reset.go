package cli

import (
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/ops"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

// resetPlan describes how to choose the new offsets. Each method has a flag, and only one method may be set.
type resetPlan struct {
	earliest, latest, current bool
	offset, shift             *int64
	datetime, duration        string
	file                      string

	time      time.Time // parsed from datetime or duration
	group     string    // if the file has several groups, only the lines of this group are used
	hasGroups bool      // the file has several groups
}

// countMethods returns how many methods of choosing offsets are set.
func (p *resetPlan) countMethods() int {
	return countTrue(p.earliest, p.latest, p.current, p.offset != nil, p.shift != nil, p.datetime != "", p.duration != "", p.file != "")
}

// setTime sets p.time from p.datetime or p.duration.
func (p *resetPlan) setTime(now time.Time) (err error) {
	if p.datetime != "" {
		p.time, err = parseMoment(p.datetime, now)
	} else if p.duration != "" {
		p.time, err = durationAgo(p.duration, now)
	}
	return err
}

// reset returns the method that the flags choose. The caller adds the partitions, and the offsets of a file.
func (p *resetPlan) reset() ops.Reset {
	switch {
	case p.earliest:
		return ops.Reset{Method: ops.ToEarliest}
	case p.latest:
		return ops.Reset{Method: ops.ToLatest}
	case p.offset != nil:
		return ops.Reset{Method: ops.ToOffset, Offset: *p.offset}
	case p.shift != nil:
		return ops.Reset{Method: ops.ShiftBy, Offset: *p.shift}
	case p.file != "":
		return ops.Reset{Method: ops.ToListed, Offsets: map[protocol.TopicPartition]int64{}}
	case p.current:
		return ops.Reset{Method: ops.ToCurrent}
	}
	return ops.Reset{Method: ops.ToTime, Time: p.time}
}

func groupResetCommand() *command {
	var o struct {
		topics                     []string
		allTopics, execute, dryRun bool
		resetPlan
	}
	return &command{
		name: "reset-offsets", args: "GROUP", minArgs: 1, maxArgs: 1, summary: "Move the committed offsets of a group without members",
		detail:   "Without --execute it only shows what it would do. The output of a dry run with -o json can be passed to --from-file.",
		complete: []string{"group"},
		flags: func(f *flagSet) {
			f.strings(&o.topics, "topic", 't', "TOPIC[:0,3]", "topic, or some of its partitions; may be repeated")
			f.setCompletion("topic")
			f.bool(&o.allTopics, "all-topics", 0, "all topics for which the group has committed offsets")
			f.bool(&o.earliest, "to-earliest", 0, "reset to the log start offset")
			f.bool(&o.latest, "to-latest", 0, "reset to the log end offset")
			f.bool(&o.current, "to-current", 0, "keep the current offset; useful to export a plan, or to keep an offset from expiring")
			f.add("to-offset", 0, "OFFSET", "reset to this offset", int64Flag(&o.offset))
			f.add("shift-by", 0, "N", "move the offset forward by N, or back if N is negative", int64Flag(&o.shift))
			f.string(&o.datetime, "to-datetime", 0, "TIME", "reset to the first record at or after this time")
			f.string(&o.duration, "by-duration", 0, "DURATION", "reset to the first record that is at most this old, such as 90m or PT1H30M")
			f.string(&o.file, "from-file", 0, "FILE", "read the new offsets from a file: topic,partition,offset lines, or a JSON plan")
			f.bool(&o.execute, "execute", 'x', "make the change; without it the command only shows what it would do")
			f.bool(&o.dryRun, "dry-run", 0, "only show what would change (the default)")
		},
		run: func(e *env, args []string) error {
			if o.countMethods() != 1 {
				return badUsage("this command needs one of --to-earliest, --to-latest, --to-current, --to-offset, --shift-by, --to-datetime, --by-duration and --from-file")
			}
			if o.execute && o.dryRun {
				return badUsage("--execute and --dry-run exclude each other")
			}
			if o.file == "" && countTrue(len(o.topics) > 0, o.allTopics) != 1 {
				return badUsage("this command needs either --topic or --all-topics")
			}
			if err := o.setTime(time.Now()); err != nil {
				return badUsage("%v", err)
			}
			o.group = args[0]
			return e.withAdmin(func(ctx context.Context, a *admin) error {
				return e.resetOffsets(ctx, a, args[0], o.topics, o.resetPlan, o.execute)
			})
		},
	}
}

// int64Flag returns the setter for an optional integer flag. *p stays nil unless the flag is given.
func int64Flag(p **int64) func(string) error {
	return func(s string) error {
		n, err := strconv.ParseInt(s, 10, 64)
		if err != nil {
			return fmt.Errorf("%q is not a whole number", s)
		}
		*p = &n
		return nil
	}
}

func durationAgo(s string, now time.Time) (time.Time, error) {
	d, ok := config.ParseISODuration(s)
	if !ok {
		var err error
		if d, err = time.ParseDuration(s); err != nil {
			return time.Time{}, fmt.Errorf("%q is not a duration such as 90m or PT1H30M", s)
		}
	}
	return now.Add(-d), nil
}

// resetOffset is one line of a plan.
type resetOffset = ops.OffsetChange

func (e *env) resetOffsets(ctx context.Context, a *admin, group string, topics []string, plan resetPlan, execute bool) error {
	g, err := a.groupToReset(ctx, group)
	if err != nil {
		return err
	}
	if len(g.Members) > 0 {
		return &failure{what: "cannot reset the offsets of group " + group, why: fmt.Sprintf("it has %s and is %s", count(len(g.Members), "member"), g.State),
			do: adviceForCode(kerr.NonEmptyGroup)}
	}
	moves, err := e.planReset(ctx, a, g, topics, plan)
	if err != nil {
		return err
	}
	if len(moves) == 0 {
		return &failure{what: "nothing to reset", why: "group " + group + " has committed no offsets", do: "--topic names topics that the group has not read yet."}
	}
	t := newTable("TOPIC", ">PARTITION", ">FROM", ">TO", "")
	for _, m := range moves {
		t.row(m.Topic, formatNumber(m.Partition), orDash(m.From), formatNumber(m.Offset), m.Note)
	}
	if !execute {
		return e.show(moves, func(w io.Writer) error {
			if err := t.writeTo(w); err != nil {
				return err
			}
			_, err := fmt.Fprintln(e.stderr, "nothing was changed: add --execute to apply")
			return err
		})
	}
	if err := a.commitMoves(ctx, group, moves); err != nil {
		return err
	}
	return e.show(moves, t.writeTo)
}

// groupToReset describes a group. A group that does not exist has no members; a commit creates it.
func (a *admin) groupToReset(ctx context.Context, id string) (*ops.Group, error) {
	g, err := ops.DescribeGroup(ctx, a.client(), id)
	if errors.Is(err, kerr.GroupIDNotFound) {
		return &ops.Group{ID: id}, nil
	}
	return g, err
}

// commitMoves commits the new offsets.
func (a *admin) commitMoves(ctx context.Context, group string, moves []resetOffset) error {
	return ops.CommitOffsets(ctx, a.client(), group, moves)
}

// planReset selects the partitions that the flags name, and plans their new offsets.
func (e *env) planReset(ctx context.Context, a *admin, g *ops.Group, topics []string, plan resetPlan) ([]resetOffset, error) {
	current := ops.FetchOffsets(ctx, a.client(), *g)[0]
	if current.Err != nil {
		return nil, current.Err
	}
	reset := plan.reset()
	switch {
	case plan.file != "":
		fromFile, err := readPlan(&plan, e.stdin)
		if err != nil {
			return nil, err
		}
		for topic, partitions := range fromFile {
			for p, offset := range partitions {
				reset.Offsets[protocol.TopicPartition{Topic: topic, Partition: p}] = offset
			}
		}
		reset.Partitions = slices.Collect(maps.Keys(reset.Offsets))
	case len(topics) > 0:
		set, err := a.partitionsOf(ctx, topics)
		if err != nil {
			return nil, err
		}
		set.Each(func(topic string, p int32) {
			reset.Partitions = append(reset.Partitions, protocol.TopicPartition{Topic: topic, Partition: p})
		})
	default:
		for _, p := range current.Positions {
			reset.Partitions = append(reset.Partitions, p.TopicPartition)
		}
	}
	return ops.PlanReset(ctx, a.client(), current, reset)
}

// listedOffset returns the offset of a partition in a listing, or the partition's error.
func listedOffset(listed kadm.ListedOffsets, topic string, partition int32) (int64, error) {
	o, ok := listed.Lookup(topic, partition)
	if !ok {
		return 0, kerr.UnknownTopicOrPartition
	}
	return o.Offset, o.Err
}

// readPlan reads a file of new offsets. The file is either the JSON output of a dry run, or Kafka's CSV: lines of
// topic,partition,offset, with the group as an extra first column if there are several groups. The name - means standard
// input.
func readPlan(of *resetPlan, stdin io.Reader) (map[string]map[int32]int64, error) {
	in, name := stdin, of.file
	if name != "-" {
		file, err := os.Open(name)
		if err != nil {
			return nil, &failure{what: "cannot read the plan", why: err.Error()}
		}
		defer file.Close()
		in = file
	}
	content, err := io.ReadAll(in)
	if err != nil {
		return nil, &failure{what: "cannot read the plan", why: err.Error()}
	}
	plan := map[string]map[int32]int64{}
	put := func(topic string, partition int32, offset int64) {
		if plan[topic] == nil {
			plan[topic] = map[int32]int64{}
		}
		plan[topic][partition] = offset
	}
	if strings.HasPrefix(strings.TrimSpace(string(content)), "[") {
		var moves []resetOffset
		if err := decodeJSON(content, &moves); err != nil {
			return nil, &failure{what: "cannot read the plan " + name, why: err.Error()}
		}
		for _, m := range moves {
			put(m.Topic, m.Partition, m.Offset)
		}
		return plan, nil
	}
	lines := csv.NewReader(strings.NewReader(string(content)))
	lines.FieldsPerRecord = -1
	lines.TrimLeadingSpace = true
	for {
		fields, err := lines.Read()
		if errors.Is(err, io.EOF) {
			return plan, nil
		}
		bad := func(why string) error {
			line, _ := lines.FieldPos(0)
			return &failure{what: fmt.Sprintf("cannot read line %d of %s", line, name), why: why}
		}
		if err != nil {
			return nil, &failure{what: "cannot read the plan " + name, why: err.Error()}
		}
		if slices.Equal(fields, []string{"topic", "partition", "offset"}) {
			continue
		}
		if len(fields) == 4 {
			if fields[0] != of.group {
				continue
			}
			fields = fields[1:]
		} else if of.hasGroups {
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

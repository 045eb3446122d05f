package cli

import (
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"slices"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/recordio"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

func topicOffsetsCommand() *command {
	var at, partitions string
	return &command{
		name: "offsets", args: "TOPIC...", minArgs: 1, maxArgs: -1, summary: "Show the first and last offsets of topics, or those at a time",
		complete: []string{"topic"},
		flags: func(f *cmdline.FlagSet) {
			f.String(&at, "at", 0, "TIME", "show the offset at earliest, latest, max-timestamp, or a time (2026-01-31T12:00:00Z, milliseconds, -1h)")
			f.SetCompletion("earliest|latest|max-timestamp")
			f.String(&partitions, "partitions", 'p', "0,3,5-7", "only these partitions")
		},
		run: func(e *env, names []string) error {
			only, err := cmdline.PartitionList(partitions)
			if err != nil {
				return err
			}
			wanted := func(p int32) bool { return len(only) == 0 || slices.Contains(only, p) }
			return e.withAdmin(func(ctx context.Context, a *admin) error {
				m, err := a.TopicMetadata(ctx, names...)
				if err != nil {
					return err
				}
				for _, name := range names {
					if err := ops.CheckPartitions(name, m.Topics[name].Partitions.Numbers(), only); err != nil {
						return err
					}
				}
				if at == "" {
					return e.showOffsetRanges(ctx, a, names, wanted)
				}
				return e.showOffsetsAt(ctx, a, names, at, wanted)
			})
		},
	}
}

func (e *env) showOffsetRanges(ctx context.Context, a *admin, names []string, wanted func(int32) bool) error {
	start, err := a.ListStartOffsets(ctx, names...)
	if err != nil {
		return session.WrapFailure(err, "cannot list offsets")
	}
	end, err := a.ListEndOffsets(ctx, names...)
	if err != nil {
		return session.WrapFailure(err, "cannot list offsets")
	}
	type row struct {
		Topic     string `json:"topic"`
		Partition int32  `json:"partition"`
		Start     int64  `json:"start"`
		End       int64  `json:"end"`
	}
	rows, errs := []row{}, []error{}
	t := newTable("TOPIC", ">PARTITION", ">START", ">END", ">OFFSETS")
	for _, first := range ops.SortedOffsets(start) {
		last, _ := end.Lookup(first.Topic, first.Partition)
		if !wanted(first.Partition) {
			continue
		}
		if err := errors.Join(first.Err, last.Err); err != nil {
			errs = append(errs, session.WrapFailure(err, "cannot list offsets of %s-%d", first.Topic, first.Partition))
			continue
		}
		rows = append(rows, row{Topic: first.Topic, Partition: first.Partition, Start: first.Offset, End: last.Offset})
		t.addRow(first.Topic, formatNumber(first.Partition), formatNumber(first.Offset), formatNumber(last.Offset), formatNumber(last.Offset-first.Offset))
	}
	return errors.Join(append(errs, e.show(rows, t.writeTo))...)
}

func (e *env) showOffsetsAt(ctx context.Context, a *admin, names []string, at string, wanted func(int32) bool) error {
	listed, err := recordio.OffsetsAt(ctx, a.Admin, at, names)
	if err != nil {
		return err
	}
	type row struct {
		Topic       string `json:"topic"`
		Partition   int32  `json:"partition"`
		Offset      int64  `json:"offset"`
		Timestamp   int64  `json:"timestamp"`
		LeaderEpoch int32  `json:"leaderEpoch"`
	}
	rows, errs := []row{}, []error{}
	t := newTable("TOPIC", ">PARTITION", ">OFFSET", "TIMESTAMP")
	for _, o := range ops.SortedOffsets(listed) {
		if !wanted(o.Partition) {
			continue
		}
		if o.Err != nil {
			errs = append(errs, session.WrapFailure(o.Err, "cannot list offsets of %s-%d", o.Topic, o.Partition))
			continue
		}
		rows = append(rows, row{Topic: o.Topic, Partition: o.Partition, Offset: o.Offset, Timestamp: o.Timestamp, LeaderEpoch: o.LeaderEpoch})
		t.addRow(o.Topic, formatNumber(o.Partition), session.OrDash(o.Offset), formatTimestamp(o.Timestamp))
	}
	return errors.Join(append(errs, e.show(rows, t.writeTo))...)
}

func topicDeleteRecordsCommand() *command {
	var o struct {
		offset     int64
		time       string
		partitions string
		all        bool
	}
	o.offset = -1
	return &command{
		name: "delete-records", previews: true, args: "TOPIC", minArgs: 1, maxArgs: 1, summary: "Delete the oldest records of a topic",
		complete: []string{"topic"},
		flags: func(f *cmdline.FlagSet) {
			f.Int64(&o.offset, "before-offset", 0, "OFFSET", "delete records before this offset")
			f.String(&o.time, "before-time", 0, "TIME", "delete records older than this time (2026-01-31T12:00:00Z, milliseconds, -24h)")
			f.Bool(&o.all, "all", 0, "delete all current records")
			f.String(&o.partitions, "partitions", 'p', "0,3,5-7", "only these partitions; required with --before-offset if the topic has several")
			f.NotEmpty()
		},
		run: func(e *env, names []string) error {
			if n := cmdline.CountTrue(o.offset >= 0, o.time != "", o.all); n != 1 {
				return cmdline.Usagef("this command needs one of --before-offset, --before-time and --all")
			}
			only, err := cmdline.PartitionList(o.partitions)
			if err != nil {
				return err
			}
			return e.withAdmin(func(ctx context.Context, a *admin) error {
				before, err := findNewStarts(ctx, a, names[0], only, o.offset, o.time)
				if err != nil {
					return err
				}
				plan, err := ops.PlanRecordDeletion(ctx, a.AsClient(), names[0], before)
				if err != nil {
					return err
				}
				if !e.execute {
					e.printPlanWarnings(withoutKinds(plan.Warnings, ops.WarnDropsRecords))
					return e.showRecordsBefore(ctx, a, names[0], before)
				}
				return e.deleteRecords(a, names[0], plan)
			})
		},
	}
}

// findNewStarts returns the offsets before which records are deleted: offset unless that is negative, else those at a time or the ends.
func findNewStarts(ctx context.Context, a *admin, topic string, only []int32, offset int64, at string) (map[int32]int64, error) {
	m, err := a.TopicMetadata(ctx, topic)
	if err != nil {
		return nil, err
	}
	partitions := m.Topics[topic].Partitions.Numbers()
	if err := ops.CheckPartitions(topic, partitions, only); err != nil {
		return nil, err
	}
	if len(only) > 0 {
		partitions = only
	}
	slices.Sort(partitions)
	if offset >= 0 && len(only) == 0 && len(partitions) > 1 {
		return nil, cmdline.Usagef("topic %s has %d partitions: use --partitions to say which ones offset %d applies to", topic, len(partitions), offset)
	}
	before := map[int32]int64{}
	if offset >= 0 {
		for _, p := range partitions {
			before[p] = offset
		}
	} else {
		// If every record is older than the given time, the lookup by time returns the log end offset, which may by then
		// include newer records. So read the log end offset first, and use the lower of the two offsets.
		end, err := a.ListEndOffsets(ctx, topic)
		if err != nil {
			return nil, session.WrapFailure(err, "cannot list offsets")
		}
		listed, err := recordio.OffsetsAt(ctx, a.Admin, cmp.Or(at, "latest"), []string{topic})
		if err != nil {
			return nil, err
		}
		for _, p := range partitions {
			last, err1 := recordio.ListedOffset(end, topic, p)
			offset, err2 := recordio.ListedOffset(listed, topic, p)
			if err := cmp.Or(err1, err2); err != nil {
				return nil, session.WrapFailure(err, "cannot list offsets of %s-%d", topic, p)
			}
			before[p] = min(offset, last)
		}
	}
	return before, nil
}

// showRecordsBefore shows what deleteRecords would delete.
func (e *env) showRecordsBefore(ctx context.Context, a *admin, topic string, before map[int32]int64) error {
	kept := map[protocol.TopicPartition]metadata.OffsetRange{}
	for p, offset := range before {
		kept[protocol.TopicPartition{Topic: topic, Partition: p}] = metadata.OffsetRange{From: offset, To: ops.NoEnd}
	}
	dropped, err := ops.FindDropped(ctx, a.AsClient(), kept)
	if err != nil {
		return err
	}
	if len(dropped) == 0 {
		return e.reportDone(dropped, "there are no such records")
	}
	var warnings []string
	if slices.ContainsFunc(dropped, func(d ops.Dropped) bool { return d.Remote > 0 }) {
		warnings = append(warnings, "warning: deleting remote records frees no disk; local.retention.ms decides what the disks keep")
	}
	return e.showChange(dropped, func(w io.Writer) { WriteDropped(w, "would delete", dropped) }, true, warnings...)
}

func (e *env) deleteRecords(a *admin, topic string, plan *ops.RecordDeletion) error {
	_, err := a.executePlan(plan.Plan, ops.WarnDropsRecords)
	type row struct {
		Topic     string `json:"topic"`
		Partition int32  `json:"partition"`
		Start     int64  `json:"start"`
	}
	var rows []row
	t := newTable("TOPIC", ">PARTITION", ">NEW START")
	for _, p := range slices.Sorted(maps.Keys(plan.Starts)) {
		rows = append(rows, row{Topic: topic, Partition: p, Start: plan.Starts[p]})
		t.addRow(topic, formatNumber(p), formatNumber(plan.Starts[p]))
	}
	return e.showPartial(rows, t.writeTo, len(rows), err)
}

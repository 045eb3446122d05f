package kafkatools

import (
	"cmp"
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/planning"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

// consumerGroupsOptions holds the options of kafka-consumer-groups.
type consumerGroupsOptions struct {
	list, describe, del, reset, delOffsets bool
	groups, topics                         []string
	allGroups, allTopics                   bool
	members, offsets, verbose, withState   bool
	state                                  string
	execute, dryRun, export                bool
	planning.ResetOptions
}

// printGroupsError prints an error as kafka-consumer-groups does: on standard output, and without changing the exit code from 0.
func (e *env) printGroupsError(format string, args ...any) error {
	_, err := fmt.Fprintf(e.Stdout, "\nError: "+format+"\n", args...)
	return err
}

func runKafkaConsumerGroups(e *env, args []string) error {
	var o consumerGroupsOptions
	f := e.newToolFlags()
	timeoutMs := int64(30_000)
	f.Bool(&o.list, "list", 0, "list groups")
	f.Bool(&o.describe, "describe", 0, "describe groups")
	f.Bool(&o.del, "delete", 0, "delete groups")
	f.Bool(&o.reset, "reset-offsets", 0, "move committed offsets")
	f.Bool(&o.delOffsets, "delete-offsets", 0, "delete committed offsets")
	f.Strings(&o.groups, "group", 0, "GROUP", "the group; may be repeated")
	f.Bool(&o.allGroups, "all-groups", 0, "all groups")
	f.Strings(&o.topics, "topic", 0, "TOPIC[:0,1]", "a topic or some of its partitions; may be repeated")
	f.Bool(&o.allTopics, "all-topics", 0, "all topics for which the group has committed offsets")
	f.Bool(&o.members, "members", 0, "describe the members")
	f.Bool(&o.offsets, "offsets", 0, "describe the offsets (the default)")
	f.Bool(&o.verbose, "verbose", 0, "include assignments")
	f.String(&o.state, "state", 0, "STATE", "with --describe: show the group's state; with --list: only groups in this state")
	f.Int64(&timeoutMs, "timeout", 0, "MS", "time limit for requests to the cluster")
	f.Bool(&o.execute, "execute", 0, "with --reset-offsets: apply the new offsets")
	f.Bool(&o.dryRun, "dry-run", 0, "only show what would change (the default)")
	f.Bool(&o.export, "export", 0, "with --reset-offsets: print the new offsets as CSV, for --from-file")
	f.Bool(&o.Earliest, "to-earliest", 0, "reset to the log start offset")
	f.Bool(&o.Latest, "to-latest", 0, "reset to the log end offset")
	f.Bool(&o.Current, "to-current", 0, "reset to the current committed offset")
	f.Add("to-offset", 0, "OFFSET", "reset to this offset", cmdline.OptionalInt64(&o.Offset))
	f.Add("shift-by", 0, "N", "move the offset forward by N, or back if N is negative", cmdline.OptionalInt64(&o.Shift))
	f.String(&o.Datetime, "to-datetime", 0, "2026-01-31T12:00:00.000", "reset to the first record at or after this time (default zone: UTC)")
	f.String(&o.Duration, "by-duration", 0, "PnDTnHnMnS", "reset to the first record that is at most this old")
	f.String(&o.File, "from-file", 0, "FILE", "read the new offsets from this CSV file")
	// The value of --state is optional.
	args = slices.Clone(args)
	for i, arg := range args {
		if arg == "--state" && (i+1 == len(args) || strings.HasPrefix(args[i+1], "--")) {
			args[i], o.withState = "--state=", true
		} else if arg == "--state" || strings.HasPrefix(arg, "--state=") {
			o.withState = true
		}
	}
	if err := e.parseToolFlags(f, args); err != nil {
		return err
	}
	e.Timeout = time.Duration(timeoutMs) * time.Millisecond
	if cmdline.CountTrue(o.list, o.describe, o.del, o.reset, o.delOffsets) != 1 {
		return &cmdline.UsageError{Message: "Command must include exactly one action: --list, --describe, --delete, --reset-offsets, --delete-offsets"}
	}
	if err := cmp.Or(f.checkExclusive("all-groups", "group"), f.checkExclusive("delete", "topic", "state", "dry-run"),
		f.checkExclusive("delete-offsets", "dry-run"), f.checkExclusive("execute", "dry-run")); err != nil {
		return err
	}
	if !o.list && len(o.groups) == 0 && !o.allGroups {
		return &cmdline.UsageError{Message: "this command needs --group or --all-groups"}
	}
	return e.withAdmin(func(ctx context.Context, a *admin) error {
		listed, errs := ops.ListGroups(ctx, a.AsClient(), nil, nil)
		if len(errs) > 0 {
			return errs[0]
		}
		if o.list {
			return e.kafkaListGroups(listed, &o)
		}
		if o.allGroups {
			o.groups = nil
			for _, g := range listed {
				o.groups = append(o.groups, g.ID)
			}
		}
		switch {
		case o.describe:
			return e.kafkaDescribeGroups(a, &o)
		case o.del:
			return e.kafkaDeleteGroups(ctx, a, &o)
		case o.delOffsets:
			return e.kafkaDeleteOffsets(ctx, a, &o)
		}
		return e.kafkaResetOffsets(a, &o)
	})
}

func (e *env) kafkaListGroups(listed []ops.Group, o *consumerGroupsOptions) error {
	if !o.withState {
		for _, g := range listed {
			fmt.Fprintln(e.Stdout, g.ID)
		}
		return nil
	}
	wanted := cmdline.SplitList(strings.ToLower(o.state))
	fmt.Fprintf(e.Stdout, "%-25s %-20s\n", "GROUP", "STATE")
	for _, g := range listed {
		if len(wanted) == 0 || slices.Contains(wanted, strings.ToLower(g.State)) {
			fmt.Fprintf(e.Stdout, "%-25s %-20s\n", g.ID, g.State)
		}
	}
	return nil
}

func (e *env) kafkaDescribeGroups(a *admin, o *consumerGroupsOptions) error {
	return e.ForEach(o.groups, func(ctx context.Context, name string) error {
		described, err := a.DescribeGroup(ctx, name)
		// Apache Kafka has other tools for share groups and streams groups.
		if errors.Is(err, kerr.GroupIDNotFound) || described.GroupType == ops.ShareGroup || described.GroupType == ops.StreamsGroup {
			return e.printGroupsError("Consumer group '%s' does not exist.", name)
		}
		if err != nil {
			return err
		}
		d := &described
		switch d.State {
		case "Empty":
			fmt.Fprintf(e.Stderr, "\nConsumer group '%s' has no active members.\n", name)
		case "PreparingRebalance", "CompletingRebalance", "Assigning", "Reconciling":
			fmt.Fprintf(e.Stderr, "\nWarning: Consumer group '%s' is rebalancing.\n", name)
		}
		switch {
		case o.withState:
			id, address, _ := strings.Cut(d.Coordinator, " ")
			coordinator := fmt.Sprintf("%s  (%s)", strings.Trim(address, "()"), id)
			width := max(25, len(coordinator))
			fmt.Fprintf(e.Stdout, "\n%-25s %-*s %-20s %-15s %s", "GROUP", width, "COORDINATOR (ID)", "ASSIGNMENT-STRATEGY", "STATE", "#MEMBERS")
			fmt.Fprintf(e.Stdout, "\n%-25s %-*s %-20s %-15s %d\n", d.Group, width, coordinator, d.Assignor, d.State, len(d.Members))
		case o.members:
			e.printGroupMembers(d, o.verbose)
		default:
			e.printGroupOffsets(d)
		}
		return nil
	})
}

// columnWidth returns the width of a column: the length of its longest cell, but at least 15.
func columnWidth[T any](rows []T, cell func(T) string) int {
	width := 15
	for _, r := range rows {
		width = max(width, len(cell(r)))
	}
	return width
}

func (e *env) printGroupOffsets(d *ops.GroupDescription) {
	group := max(15, len(d.Group))
	topic := columnWidth(d.Offsets, func(o ops.GroupOffset) string { return o.Topic })
	member := columnWidth(d.Offsets, func(o ops.GroupOffset) string { return o.MemberID })
	host := columnWidth(d.Offsets, func(o ops.GroupOffset) string { return o.Host })
	format := fmt.Sprintf("\n%%-%ds %%-%ds %%-10s %%-15s %%-15s %%-15s %%-%ds %%-%ds %%s", group, topic, member, host)
	fmt.Fprintf(e.Stdout, format, "GROUP", "TOPIC", "PARTITION", "CURRENT-OFFSET", "LOG-END-OFFSET", "LAG", "CONSUMER-ID", "HOST", "CLIENT-ID")
	for _, o := range d.Offsets {
		fmt.Fprintf(e.Stdout, format, d.Group, o.Topic, fmt.Sprint(o.Partition), session.OrDash(o.Committed), session.OrDash(o.End), session.OrDash(o.Lag),
			session.TextOrDash(o.MemberID), session.TextOrDash(o.Host), session.TextOrDash(o.ClientID))
	}
	fmt.Fprintln(e.Stdout)
}

func (e *env) printGroupMembers(d *ops.GroupDescription, verbose bool) {
	group := max(15, len(d.Group))
	member := columnWidth(d.Members, func(m ops.MemberDescription) string { return m.MemberID })
	instance := columnWidth(d.Members, func(m ops.MemberDescription) string { return m.InstanceID })
	host := columnWidth(d.Members, func(m ops.MemberDescription) string { return m.Host })
	client := columnWidth(d.Members, func(m ops.MemberDescription) string { return m.ClientID })
	static := slices.ContainsFunc(d.Members, func(m ops.MemberDescription) bool { return m.InstanceID != "" })
	line := func(id, instanceID, where, clientID, count, assigned string) {
		fmt.Fprintf(e.Stdout, "%-*s %-*s ", group, cmp.Or(map[bool]string{true: "GROUP"}[id == "CONSUMER-ID"], d.Group), member, id)
		if static {
			fmt.Fprintf(e.Stdout, "%-*s ", instance, instanceID)
		}
		fmt.Fprintf(e.Stdout, "%-*s %-*s %-15s ", host, where, client, clientID, count)
		if verbose {
			fmt.Fprint(e.Stdout, assigned)
		}
		fmt.Fprintln(e.Stdout)
	}
	fmt.Fprintln(e.Stdout)
	line("CONSUMER-ID", "GROUP-INSTANCE-ID", "HOST", "CLIENT-ID", "#PARTITIONS", "ASSIGNMENT")
	for _, m := range d.Members {
		n := 0
		var assigned []string
		for _, topic := range slices.Sorted(maps.Keys(m.Assigned)) {
			partitions := slices.Sorted(slices.Values(m.Assigned[topic]))
			n += len(partitions)
			assigned = append(assigned, topic+"("+joinWithCommas(partitions)+")")
		}
		line(m.MemberID, m.InstanceID, m.Host, m.ClientID, fmt.Sprint(n), cmp.Or(strings.Join(assigned, ", "), "-"))
	}
}

func (e *env) kafkaDeleteGroups(ctx context.Context, a *admin, o *consumerGroupsOptions) error {
	resp, err := a.DeleteGroups(ctx, o.groups...)
	if err != nil && len(resp) == 0 {
		return session.WrapFailure(err, "cannot delete groups")
	}
	var deleted, lines []string
	for _, r := range resp.Sorted() {
		if r.Err == nil {
			deleted = append(deleted, r.Group)
			continue
		}
		text := r.Err.Error()
		var code *kerr.Error
		if errors.As(r.Err, &code) {
			text = code.Description
		}
		lines = append(lines, fmt.Sprintf("* Group '%s' could not be deleted due to: %s", r.Group, text))
	}
	if len(lines) == 0 {
		fmt.Fprintf(e.Stdout, "Deletion of requested consumer groups ('%s') was successful.\n", strings.Join(deleted, "', '"))
		return nil
	}
	e.printGroupsError("Deletion of some consumer groups failed:")
	fmt.Fprintln(e.Stdout, strings.Join(lines, "\n"))
	if len(deleted) > 0 {
		fmt.Fprintf(e.Stdout, "\nThese consumer groups were deleted successfully: '%s'\n", strings.Join(deleted, "', '"))
	}
	return nil
}

func (e *env) kafkaDeleteOffsets(ctx context.Context, a *admin, o *consumerGroupsOptions) error {
	if len(o.groups) != 1 || len(o.topics) == 0 {
		return &cmdline.UsageError{Message: "--delete-offsets needs --group and --topic"}
	}
	set, err := planning.PartitionsOf(ctx, a.Admin, o.topics)
	if err != nil {
		return err
	}
	resp, err := a.DeleteOffsets(ctx, o.groups[0], set)
	if errors.Is(err, kerr.GroupIDNotFound) {
		return e.printGroupsError("'%s' does not exist.", o.groups[0])
	}
	if err != nil {
		return session.WrapFailure(err, "cannot delete offsets of group %s", o.groups[0])
	}
	failedSome := slices.ContainsFunc(set.Sorted(), func(t kadm.TopicPartitions) bool {
		return slices.ContainsFunc(t.Partitions, func(p int32) bool { return resp[t.Topic][p] != nil })
	})
	if failedSome {
		e.printGroupsError("Encounter some partition level error, see the follow-up details:")
	} else {
		fmt.Fprintf(e.Stdout, "Request succeed for deleting offsets with topic %s group %s\n", strings.Join(set.Topics(), ", "), o.groups[0])
	}
	const format = "\n%-30s %-15s %-15s"
	fmt.Fprintf(e.Stdout, format, "TOPIC", "PARTITION", "STATUS")
	for _, t := range set.Sorted() {
		for _, p := range t.Partitions {
			status := "Successful"
			if err := resp[t.Topic][p]; err != nil {
				status = "Error: " + err.Error()
			}
			fmt.Fprintf(e.Stdout, format, t.Topic, fmt.Sprint(p), status)
		}
	}
	fmt.Fprintln(e.Stdout)
	return nil
}

func (e *env) kafkaResetOffsets(a *admin, o *consumerGroupsOptions) error {
	if o.CountMethods() != 1 {
		return &cmdline.UsageError{Message: "Option '--reset-offsets' requires one of the following scenarios: --to-offset, --to-datetime, --by-duration, --to-earliest, --to-latest, --shift-by, --from-file, --to-current"}
	}
	if o.File == "" && cmdline.CountTrue(len(o.topics) > 0, o.allTopics) != 1 {
		return &cmdline.UsageError{Message: "One of the reset scopes should be defined: --all-topics, --topic."}
	}
	plan := o.ResetOptions
	if err := plan.SetTime(time.Now().UTC()); err != nil {
		return &cmdline.UsageError{Message: err.Error()}
	}
	plan.HasGroups = o.allGroups || len(o.groups) > 1
	byGroup := map[string][]ops.OffsetChange{}
	err := e.ForEach(o.groups, func(ctx context.Context, group string) error {
		plan.Group = group
		g, err := a.GroupToReset(ctx, group)
		if err != nil {
			return err
		}
		if o.allGroups && g.Type == ops.ShareGroup {
			return nil
		}
		if len(g.Members) > 0 {
			return e.printGroupsError("Assignments can only be reset if the group '%s' is inactive, but the current state is %s.", group, g.State)
		}
		if err := ops.RefuseShareGroup(g); err != nil {
			return err
		}
		byGroup[group], err = planning.PlanReset(ctx, a.Admin, g, o.topics, plan, e.Stdin)
		return err
	})
	if err == nil && o.execute {
		err = e.ForEach(slices.Sorted(maps.Keys(byGroup)), func(ctx context.Context, group string) error {
			return ops.CommitOffsets(ctx, a.AsClient(), group, byGroup[group])
		})
	}
	if err != nil {
		return err
	}
	if o.export {
		return writeOffsetsCSV(e.Stdout, o.groups, byGroup, plan.HasGroups)
	}
	const format = "\n%-30s %-30s %-10s %-15s"
	fmt.Fprintf(e.Stdout, format, "GROUP", "TOPIC", "PARTITION", "NEW-OFFSET")
	for _, group := range o.groups {
		for _, m := range byGroup[group] {
			fmt.Fprintf(e.Stdout, format, group, m.Topic, fmt.Sprint(m.Partition), fmt.Sprint(m.Offset))
		}
	}
	fmt.Fprintln(e.Stdout)
	return nil
}

// writeOffsetsCSV writes the new offsets in the CSV format that --from-file accepts.
func writeOffsetsCSV(w io.Writer, groups []string, byGroup map[string][]ops.OffsetChange, withGroups bool) error {
	out := csv.NewWriter(w)
	for _, group := range groups {
		for _, m := range byGroup[group] {
			line := []string{group, m.Topic, fmt.Sprint(m.Partition), fmt.Sprint(m.Offset)}
			if !withGroups {
				line = line[1:]
			}
			out.Write(line) // out.Error below reports any error
		}
	}
	out.Flush()
	return out.Error()
}

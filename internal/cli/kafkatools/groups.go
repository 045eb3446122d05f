package kafkatools

import (
	"cmp"
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/planning"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/twmb/franz-go/pkg/kerr"
)

// consumerGroupsOptions holds the options of kafka-consumer-groups.
type consumerGroupsOptions struct {
	list, describe, del, reset, delOffsets bool
	groups, topics                         []string
	allGroups, allTopics                   bool
	members, offsets, verbose, withState   bool
	withType                               bool
	state, types, regex                    string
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
	f.bootstrapLater = true
	var timeoutMs int64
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
	f.Bool(&o.verbose, "verbose", 0, "include epochs and assignments")
	f.String(&o.types, "type", 0, "[TYPE,...]", "with --list: show the types, classic or consumer, or only groups of these types")
	f.String(&o.regex, "validate-regex", 0, "REGEX", "check the syntax of a subscription's regular expression")
	f.String(&o.state, "state", 0, "[STATE,...]", "with --describe: show the group's state; with --list: only groups in this state")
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
	if err := e.parseAdminFlags(f, args); err != nil {
		return err
	}
	if f.isGiven("timeout") {
		e.Timeout = time.Duration(timeoutMs) * time.Millisecond
		e.ClusterWait = e.Timeout
	}
	o.withState, o.withType = f.isGiven("state"), f.isGiven("type")
	if err := o.check(f); err != nil {
		return err
	}
	if f.isGiven("validate-regex") {
		verdict := "valid"
		if _, err := regexp.Compile(o.regex); err != nil {
			verdict = "invalid: " + err.Error()
		}
		fmt.Fprintf(e.Stdout, "The regular expression `%s` is %s.\n", o.regex, verdict)
		return nil
	}
	if e.Bootstrap == "" {
		return cmdline.Usagef(`Missing required argument "[bootstrap-server]"`)
	}
	if o.reset && !o.execute && !o.dryRun {
		fmt.Fprintln(e.Stderr, "WARN: No action will be performed as the --execute option is missing.")
	}
	return e.withAdmin(func(ctx context.Context, a *admin) error {
		listed, errs := ops.ListGroups(ctx, a.AsClient(), nil, nil)
		if len(errs) > 0 {
			return errs[0]
		}
		// --all-groups must not reach the groups of Kafka Connect, share groups or streams groups.
		listed = slices.DeleteFunc(listed, func(g ops.Group) bool { return g.ProtocolType != "" && g.ProtocolType != "consumer" })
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

func (o *consumerGroupsOptions) check(f *toolFlags) error {
	// Scripts often add --all-groups, --all-topics or --execute where the action does that anyway.
	if err := f.checkAction(map[string]string{
		"list":           "state type all-groups all-topics",
		"describe":       "group all-groups all-topics members offsets state",
		"delete":         "group all-groups all-topics execute",
		"delete-offsets": "group topic execute",
		"validate-regex": "",
		"reset-offsets": "group all-groups topic all-topics execute dry-run export " +
			"to-earliest to-latest to-current to-offset shift-by to-datetime by-duration from-file",
	}); err != nil {
		return err
	}
	switch {
	case o.list || f.isGiven("validate-regex"):
		return nil
	case len(o.groups) > 0 && o.allGroups:
		return f.checkExclusive("all-groups", "group")
	case len(o.groups) == 0 && !o.allGroups:
		return cmdline.Usagef("this command needs --group or --all-groups")
	case cmdline.CountTrue(o.members, o.offsets, o.withState) > 1:
		return cmdline.Usagef("Option [describe] takes at most one of these options: [members], [offsets], [state]")
	case o.state != "":
		return cmdline.Usagef("Option [describe] does not take a value for [state]")
	case o.File != "" && len(o.topics) > 0:
		return f.checkExclusive("from-file", "topic")
	}
	return f.checkExclusive("execute", "dry-run")
}

func (e *env) kafkaDeleteGroups(ctx context.Context, a *admin, o *consumerGroupsOptions) error {
	results, err := ops.PlanGroupDeletion(ctx, a.AsClient(), o.groups...).Execute(ctx, a.AsClient(), ops.Confirmed)
	var deleted, lines []string
	var failure error // Apache Kafka's tool exits with 0 after a rejection
	for _, r := range results {
		code, isRejected := errors.AsType[*kerr.Error](r.Err)
		switch {
		case r.Err == nil:
			deleted = append(deleted, r.Subject)
		case isRejected && code != kerr.GroupAuthorizationFailed:
			lines = append(lines, fmt.Sprintf("* Group '%s' could not be deleted due to: %s", r.Subject, code.Description))
		default:
			failure = errors.Join(failure, r.Err)
		}
	}
	if err == nil {
		fmt.Fprintf(e.Stdout, "Deletion of requested consumer groups ('%s') was successful.\n", strings.Join(deleted, "', '"))
		return nil
	}
	if len(deleted)+len(lines) == 0 {
		return failure
	}
	if err := e.printGroupsError("Deletion of some consumer groups failed:"); err != nil {
		return err
	}
	fmt.Fprintln(e.Stdout, strings.Join(lines, "\n"))
	if len(deleted) > 0 {
		fmt.Fprintf(e.Stdout, "\nThese consumer groups were deleted successfully: '%s'\n", strings.Join(deleted, "', '"))
	}
	return failure
}

func (e *env) kafkaDeleteOffsets(ctx context.Context, a *admin, o *consumerGroupsOptions) error {
	if len(o.groups) != 1 || len(o.topics) == 0 {
		return &cmdline.UsageError{Message: "--delete-offsets needs --group and --topic"}
	}
	partitions, err := planning.SortedPartitionsOf(ctx, a.Admin, o.topics)
	if err != nil {
		return err
	}
	results, err := ops.PlanOffsetDeletion(o.groups[0], partitions).Execute(ctx, a.AsClient(), ops.Confirmed)
	if errors.Is(err, kerr.GroupIDNotFound) {
		return e.printGroupsError("'%s' does not exist.", o.groups[0])
	}
	if failed, ok := errors.AsType[*ops.Error](err); ok && failed.Topic == "" {
		return err
	}
	if err != nil {
		if err := e.printGroupsError("Encountered some partition-level error, see the follow-up details."); err != nil {
			return err
		}
	} else {
		fmt.Fprintf(e.Stdout, "Request succeeded for deleting offsets from group %s.\n", o.groups[0])
	}
	var rows [][]string
	for i, p := range partitions {
		status := "Successful"
		if cause := errors.Unwrap(results[i].Err); cause != nil {
			status = "Error: " + cause.Error()
		}
		rows = append(rows, []string{p.Topic, fmt.Sprint(p.Partition), status})
	}
	e.printTable([]string{"TOPIC", "PARTITION", "STATUS"}, rows)
	return nil
}

func (e *env) kafkaResetOffsets(a *admin, o *consumerGroupsOptions) error {
	if o.CountMethods() != 1 {
		return &cmdline.UsageError{Message: "Option '--reset-offsets' requires one of the following scenarios: " +
			"--to-offset, --to-datetime, --by-duration, --to-earliest, --to-latest, --shift-by, --from-file, --to-current"}
	}
	if o.File == "" && cmdline.CountTrue(len(o.topics) > 0, o.allTopics) != 1 {
		return &cmdline.UsageError{Message: "One of the reset scopes should be defined: --all-topics, --topic."}
	}
	plan := o.ResetOptions
	plan.MayLackGroup = true
	if err := plan.SetTime(time.Now().UTC()); err != nil {
		return &cmdline.UsageError{Message: err.Error()}
	}
	plan.HasGroups = o.allGroups || len(o.groups) > 1
	plan.OnlyCommitted = true
	groups, plans, err := e.planGroupResets(a, o.groups, o.topics, plan)
	if err == nil && o.execute {
		err = e.executeResets(a, plans)
	}
	if err != nil {
		return err
	}
	byGroup := map[string][]ops.OffsetChange{}
	for i, g := range groups {
		byGroup[g.ID] = plans[i].Changes
	}
	if o.export {
		err := writeOffsetsCSV(e.Stdout, o.groups, byGroup, plan.HasGroups)
		fmt.Fprintln(e.Stdout) // as Apache Kafka does
		return err
	}
	var rows [][]string
	for _, group := range o.groups {
		for _, m := range byGroup[group] {
			rows = append(rows, []string{group, m.Topic, fmt.Sprint(m.Partition), fmt.Sprint(m.Offset)})
		}
	}
	e.printTable([]string{"GROUP", "TOPIC", "PARTITION", "NEW-OFFSET"}, rows)
	return nil
}

// planGroupResets returns those of the named groups that have no members, each with its plan.
func (e *env) planGroupResets(a *admin, names, topics []string, o planning.ResetOptions) (groups []*ops.Group, plans []*ops.ResetPlan, _ error) {
	var ids []string
	for r := range a.DescribeGroups(e.Ctx, slices.Compact(slices.Sorted(slices.Values(names))), ops.OnlyMembers) {
		g, err := r.Group, r.Err
		switch {
		case errors.Is(err, kerr.GroupIDNotFound): // a commit creates it
			g = &ops.Group{ID: r.Name}
		case err != nil:
			return nil, nil, err
		case ops.RejectMembers(g) != nil:
			err := e.printGroupsError("Assignments can only be reset if the group '%s' is inactive, but the current state is %s.", g.ID, g.State)
			if err != nil {
				return nil, nil, err
			}
			continue
		}
		if err := ops.RejectShareGroup(g); err != nil {
			return nil, nil, err
		}
		groups, ids = append(groups, g), append(ids, g.ID)
	}
	if len(groups) == 0 {
		return nil, nil, nil
	}
	ctx, cancel := context.WithTimeout(e.Ctx, e.Timeout)
	resets, err := planning.ResetsOf(ctx, a.Admin, ids, topics, o, e.Stdin)
	cancel()
	for first := 0; err == nil && first < len(groups); first += ops.GroupsAtOnce {
		end := min(first+ops.GroupsAtOnce, len(groups))
		var some []*ops.ResetPlan
		ctx, cancel := context.WithTimeout(e.Ctx, e.Timeout)
		some, err = ops.PlanResets(ctx, a.AsClient(), groups[first:end], resets[first:end])
		cancel()
		plans = append(plans, some...)
	}
	return groups, plans, err
}

// executeResets commits the offsets of several groups at a time. If one fails, it says for all groups which offsets have moved.
func (e *env) executeResets(a *admin, plans []*ops.ResetPlan) error {
	results := make([]ops.Results, len(plans))
	errs := ops.Concurrently(plans, func(i int, plan *ops.ResetPlan) (err error) {
		ctx, cancel := context.WithTimeout(e.Ctx, e.Timeout)
		defer cancel()
		results[i], err = plan.Execute(ctx, a.AsClient(), ops.Confirmed)
		return err
	})
	all := slices.Concat(results...)
	for _, plan := range plans[len(errs):] {
		for _, effect := range plan.Effects() {
			all = append(all, ops.Result{Effect: effect, Outcome: ops.NotDone})
		}
	}
	for _, line := range all.Lines() {
		fmt.Fprintln(e.Stderr, session.EscapeControls(line))
	}
	return cmp.Or(errs...)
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
			_ = out.Write(line) // out.Error below reports any error
		}
	}
	out.Flush()
	return out.Error()
}

package cli

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/planning"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

func groupResetCommand() *command {
	var o struct {
		topics            []string
		allTopics, dryRun bool
		share, isSeek     bool
		planning.ResetOptions
	}
	return &command{
		name: "reset-offsets", args: "GROUP", minArgs: 1, maxArgs: 1, summary: "Move the offsets of a consumer group or a share group without members",
		detail:   "Without --execute it only shows what it would do. The output of a dry run with -o json can be passed to --from-file.",
		complete: []string{"group"}, previews: true,
		flags: func(f *cmdline.FlagSet) {
			f.Strings(&o.topics, "topic", 't', "TOPIC[:0,3]", "topic, or some of its partitions; may be repeated")
			f.SetCompletion("topic")
			f.Add("topics", 0, "TOPIC,...", "whole topics, as in rpk", func(s string) error {
				o.topics = append(o.topics, cmdline.SplitList(s)...)
				return nil
			})
			f.NotEmpty()
			f.Bool(&o.allTopics, "all-topics", 0, "all topics for which the group has committed offsets")
			f.Add("to", 0, "WHERE", "start, end or a Unix time, as in rpk; without topics it means --all-topics", func(s string) error {
				o.isSeek = true
				return seekTo(&o.ResetOptions, s)
			})
			f.Bool(&o.Earliest, "to-earliest", 0, "reset to the log start offset")
			f.Bool(&o.Latest, "to-latest", 0, "reset to the log end offset")
			f.Bool(&o.Current, "to-current", 0, "keep the current offset; useful to export a plan, or to keep an offset from expiring")
			f.Add("to-offset", 0, "OFFSET", "reset to this offset", cmdline.OptionalInt64(&o.Offset))
			f.Add("shift-by", 0, "N", "move the offset forward by N, or back if N is negative", cmdline.OptionalInt64(&o.Shift))
			f.String(&o.Datetime, "to-datetime", 0, "TIME", "reset to the first record at or after this time")
			f.String(&o.Duration, "by-duration", 0, "DURATION", "reset to the first record that is at most this old, such as 90m or PT1H30M")
			f.String(&o.File, "from-file", 0, "FILE", "read the new offsets from a file: topic,partition,offset lines, or a JSON plan")
			f.Bool(&o.share, "share", 0, "if the group does not exist, make it a share group instead of a consumer group")
			f.Bool(&o.dryRun, "dry-run", 0, "only show what would change (the default)")
		},
		run: func(e *env, args []string) error {
			if o.CountMethods() != 1 {
				return cmdline.Usagef("this command needs one of --to-earliest, --to-latest, --to-current, " +
					"--to-offset, --shift-by, --to-datetime, --by-duration and --from-file")
			}
			if e.execute && o.dryRun {
				return cmdline.Usagef("--execute and --dry-run exclude each other")
			}
			o.allTopics = o.allTopics || (o.isSeek && len(o.topics) == 0)
			if o.File == "" && cmdline.CountTrue(len(o.topics) > 0, o.allTopics) != 1 {
				return cmdline.Usagef("this command needs either --topic or --all-topics")
			}
			if err := o.SetTime(time.Now()); err != nil {
				return cmdline.Usagef("%v", err)
			}
			o.Group = args[0]
			return e.withAdmin(func(ctx context.Context, a *admin) error {
				g, err := a.GroupToReset(ctx, args[0])
				if err != nil {
					return err
				}
				if o.share && g.Type != "" && g.Type != ops.ShareGroup {
					return &session.Failure{What: "cannot reset the offsets of group " + g.ID, Why: "it is no share group",
						Advice: "Leave out --share, or delete the group first."}
				}
				if o.share {
					g.Type = ops.ShareGroup
				}
				return a.resetOffsets(g, o.topics, o.ResetOptions)
			})
		},
	}
}

// seekTo reads the value of rpk's --to. The number of digits of a time says whether it counts seconds, milliseconds or
// nanoseconds.
func seekTo(o *planning.ResetOptions, where string) error {
	_, err := strconv.ParseUint(where, 10, 63)
	switch {
	case where == "start":
		o.Earliest = true
	case where == "end":
		o.Latest = true
	case err == nil && len(where) == 10:
		o.Datetime = where + "000"
	case err == nil && (len(where) == 13 || len(where) == 19):
		o.Datetime = where[:13]
	default:
		return fmt.Errorf("%q is not start, end or a Unix time of 10, 13 or 19 digits; --to-offset takes an offset", where)
	}
	return nil
}

func (a *admin) resetOffsets(g *ops.Group, topics []string, o planning.ResetOptions) error {
	if err := ops.RejectMembers(g); err != nil {
		return err
	}
	ctx, cancel := a.stepContext()
	defer cancel()
	plan, err := planning.PlanReset(ctx, a.Admin, g, topics, o, a.Stdin)
	if err != nil {
		return err
	}
	if len(plan.Changes) == 0 {
		return &session.Failure{What: "nothing to reset", Why: "group " + g.ID + " has committed no offsets",
			Advice: "--topic names topics that the group has not read yet."}
	}
	a.printPlanWarnings(plan.Warnings)
	if !a.execute {
		return a.showChange(plan.Changes, offsetChangeTable(plan.Changes).writeTo, true)
	}
	// Thousands of offsets need several commits, and the client limits the time of each. One limit for all could leave the group half reset.
	// If only some offsets have moved, the output has those, because it is the only record of where they were.
	results, err := plan.Execute(a.Ctx, a.AsClient(), ops.Confirmed)
	var moved []ops.OffsetChange
	for i, r := range results {
		if r.Outcome == ops.Done {
			moved = append(moved, plan.Changes[i])
		}
	}
	a.printOutcomes(results.With(ops.Unknown))
	return a.showPartial(moved, offsetChangeTable(moved).writeTo, len(moved), err)
}

func offsetChangeTable(changes []ops.OffsetChange) *table {
	t := newTable("TOPIC", ">PARTITION", ">FROM", ">TO", "")
	for _, c := range changes {
		t.addRow(c.Topic, formatNumber(c.Partition), session.OrDash(c.From), formatNumber(c.Offset), c.Note)
	}
	return t
}

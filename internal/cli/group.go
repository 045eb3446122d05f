package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/planning"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

func groupCommand() *command {
	return &command{name: "group", summary: "list, describe and delete consumer groups, read and reset their offsets", sub: []*command{
		groupListCommand(), groupDescribeCommand(), groupOffsetsCommand(), groupResetCommand(), groupDeleteCommand(), groupDeleteOffsetsCommand(),
	}}
}

func groupListCommand() *command {
	var states, types []string
	return &command{
		name: "list", summary: "List groups, with their lag",
		flags: func(f *cmdline.FlagSet) {
			f.Strings(&states, "state", 's', "STATE", "only groups in this state; may be repeated")
			f.SetCompletion("Stable|Empty|PreparingRebalance|CompletingRebalance|Dead")
			f.Strings(&types, "type", 't', "TYPE", "only groups of this type: classic, consumer, share or streams; may be repeated")
			f.SetCompletion("classic|consumer")
		},
		runConnected: func(ctx context.Context, a *admin, _ []string) error {
			type row struct {
				Group        string `json:"group"`
				State        string `json:"state"`
				Type         string `json:"type,omitempty"`
				ProtocolType string `json:"protocolType"`
				Coordinator  int32  `json:"coordinator"`
				groupLag
			}
			listed, errs := ops.ListGroups(ctx, a.AsClient(), states, types)
			if len(errs) == 0 {
				if err := ops.CheckCoordinators(ctx, a.AsClient()); err != nil {
					errs = append(errs, err)
				}
			}
			rows := []row{}
			for i, lag := range a.groupLags(ctx, listed) {
				g := &listed[i]
				rows = append(rows, row{Group: g.ID, State: g.State, Type: g.Type, ProtocolType: g.ProtocolType, Coordinator: g.Coordinator.NodeID, groupLag: lag})
			}
			t := newTable("GROUP", "STATE", "TYPE", "PROTOCOL", ">COORDINATOR", ">LAG", ">LAG-TIME")
			for _, r := range rows {
				t.addRow(r.Group, session.TextOrDash(r.State), session.TextOrDash(r.Type), session.TextOrDash(r.ProtocolType), formatNumber(r.Coordinator),
					r.recordsText(), r.timeText())
			}
			return a.showPartial(rows, t.writeTo, len(rows), errors.Join(errs...))
		},
	}
}

func groupDeleteCommand() *command {
	return &command{
		name: "delete", destroys: true, args: "GROUP...", minArgs: 1, maxArgs: -1, summary: "Delete groups without members, and their offsets",
		detail: `
The output has the dropped offsets as group,topic,partition,offset. 'barnabas group reset-offsets GROUP --from-file' takes it.`,
		complete: []string{"group"},
		runConnected: func(ctx context.Context, a *admin, groups []string) error {
			plan := ops.PlanGroupDeletion(ctx, a.AsClient(), groups...)
			results, err := plan.Execute(ctx, a.AsClient(), ops.Confirmed)
			var deleted, lines []string
			dropped := map[string][]ops.OffsetChange{}
			for i, g := range plan.Groups {
				if results[i].Outcome == ops.Done {
					deleted, dropped[g.ID] = append(deleted, g.ID), g.Offsets
					lines = append(lines, formatDeletedGroup(g))
				}
			}
			a.printPlanWarnings(slices.DeleteFunc(plan.Warnings, func(w ops.Warning) bool { return dropped[w.Subject] == nil }))
			a.printOutcomes(results.With(ops.Unknown))
			return a.showPartial(map[string]any{"deleted": deleted, "offsets": dropped}, asLines(lines...), len(deleted), err)
		},
	}
}

// formatDeletedGroup returns lines for --from-file. The first is a comment.
func formatDeletedGroup(g ops.DeletedGroup) string {
	text := "# deleted group " + session.EscapeControls(g.ID) + textIf(g.IsShare, "; its reset needs --share")
	id := session.EscapeControls(g.ID)
	if strings.ContainsAny(id, `#," `) {
		id = `"` + strings.ReplaceAll(id, `"`, `""`) + `"`
	}
	lines := []string{text}
	for _, o := range g.Offsets {
		lines = append(lines, fmt.Sprintf("%s,%s,%d,%d", id, o.Topic, o.Partition, o.Offset))
	}
	return strings.Join(lines, "\n")
}

func groupDeleteOffsetsCommand() *command {
	var topics []string
	return &command{
		name: "delete-offsets", destroys: true, args: "GROUP", minArgs: 1, maxArgs: 1,
		summary:  "Delete a group's committed offsets of topics that it no longer reads",
		complete: []string{"group"},
		flags: func(f *cmdline.FlagSet) {
			f.Strings(&topics, "topic", 't', "TOPIC[:0,3]", "topic, or some of its partitions; may be repeated")
			f.SetCompletion("topic")
		},
		run: func(e *env, args []string) error {
			if len(topics) == 0 {
				return cmdline.Usagef("this command needs --topic")
			}
			return e.withAdmin(func(ctx context.Context, a *admin) error {
				partitions, err := planning.SortedPartitionsOf(ctx, a.Admin, topics)
				if err != nil {
					return err
				}
				results, err := ops.PlanOffsetDeletion(args[0], partitions).Execute(ctx, a.AsClient(), ops.Confirmed)
				type row struct {
					Topic     string `json:"topic"`
					Partition int32  `json:"partition"`
				}
				var rows []row
				var lines []string
				for i, p := range partitions {
					if results[i].Outcome == ops.Done {
						rows = append(rows, row{p.Topic, p.Partition})
						lines = append(lines, fmt.Sprintf("deleted the offset of group %s in %s", args[0], p))
					}
				}
				e.printOutcomes(results.With(ops.Unknown))
				return e.showPartial(map[string]any{"deleted": rows}, asLines(lines...), len(rows), err)
			})
		},
	}
}

package cli

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/planning"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	electPreferred int8 = 0
	electUnclean   int8 = 1
)

// election is a change of the leader of one partition.
type election struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	From      int32  `json:"from"` // the current leader, or -1 if there is none
	To        int32  `json:"to"`
	// Candidates are the replicas with records, if the controller chooses among several by the ends of their logs. To is one of them.
	Candidates []int32 `json:"candidates,omitempty"`

	reorder *ops.Move // puts To first among the replicas, if the controller would otherwise elect an empty one
}

func clusterElectCommand() *command {
	var unclean bool
	return &command{
		name: "elect", previews: true, args: "[TOPIC[:0,3]...]", maxArgs: -1, summary: "Elect preferred leaders, or out-of-sync leaders for offline partitions",
		detail: `
Without --execute it only shows what it would do. Use --unclean for partitions that are offline because all in-sync
replicas are permanently lost: an out-of-sync replica becomes the leader, and the records that it lacks are lost.
An empty replica is not elected while a running broker has records of the partition. Among several replicas with
records, the controllers of Barnabas elect the one whose log goes furthest.`,
		complete: []string{"topic"},
		flags: func(f *cmdline.FlagSet) {
			f.Bool(&unclean, "unclean", 0, "elect replicas that are not in sync, for partitions without a leader; loses records")
		},
		run: func(e *env, topics []string) error {
			if unclean && len(topics) == 0 {
				return cmdline.Usagef("--unclean needs the topics that may lose records")
			}
			return e.withAdmin(func(ctx context.Context, a *admin) error {
				s, err := a.Cluster().State(ctx)
				if err != nil {
					return err
				}
				chosen, err := planning.PartitionsNamed(s, topics)
				if err != nil {
					return err
				}
				elections, kind := planPreferredElections(s, chosen), electPreferred
				if unclean {
					kind = electUnclean
					if elections, err = readUncleanElections(ctx, a, s, chosen); err != nil {
						return err
					}
				}
				if e.execute {
					// Thousands of partitions need many requests, so each has its own time limit.
					if err := elect(a.Ctx, a.Cluster(), kind, elections); err != nil {
						return err
					}
					readChosenLeaders(a.Ctx, a.Cluster(), elections)
				}
				var warnings []string
				if unclean && !e.execute {
					warnings = append(warnings, "warning: the records that a new leader lacks are lost")
				}
				err = e.showChange(elections, func(w io.Writer) { writeElections(w, elections) }, len(elections) > 0, warnings...)
				if err == nil && unclean {
					err = checkAllGetLeaders(chosen, elections)
				}
				return err
			})
		},
	}
}

// planPreferredElections returns the leader changes for the chosen partitions whose preferred leader is in sync.
func planPreferredElections(s *ops.State, chosen []*ops.Partition) []election {
	found := []election{}
	for _, p := range chosen {
		to := p.Replicas[0]
		if p.Leader >= 0 && p.Leader != to && slices.Contains(p.ISR, to) && s.IsLive(to) {
			found = append(found, election{Topic: p.Topic, Partition: p.Partition, From: p.Leader, To: to})
		}
	}
	return found
}

// elect runs the elections. ElectLeaders cannot name a leader, so the replicas that need it are reordered first, and get their
// order back afterwards. Otherwise the broker with the records would stay the preferred leader of all these partitions.
func elect(ctx context.Context, c *ops.Cluster, kind int8, elections []election) error {
	var reorder, restore []ops.Move
	for _, e := range elections {
		if m := e.reorder; m != nil {
			reorder = append(reorder, *m)
			restore = append(restore, ops.Move{Topic: m.Topic, Partition: m.Partition, To: m.From})
		}
	}
	err := c.Reassign(ctx, reorder)
	if err == nil {
		err = c.Elect(ctx, kind, electedPartitions(elections))
	}
	return errors.Join(err, c.Reassign(ctx, restore))
}

func electedPartitions(elections []election) (names []protocol.TopicPartition) {
	for _, c := range elections {
		names = append(names, protocol.TopicPartition{Topic: c.Topic, Partition: c.Partition})
	}
	return names
}

func writeElections(w io.Writer, elections []election) {
	t := newTable("TOPIC", ">PARTITION", ">LEADER", ">NEW LEADER")
	for _, c := range elections {
		to := []string{formatNumber(c.To)}
		for _, id := range ops.Without(c.Candidates, []int32{c.To}) {
			to = append(to, formatNumber(id))
		}
		t.addRow(c.Topic, formatNumber(c.Partition), session.OrDash(int64(c.From)), strings.Join(to, " or "))
	}
	t.writeOr(w, "nothing to change")
}

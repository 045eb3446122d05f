package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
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
}

func clusterElectCommand() *command {
	var execute, unclean bool
	return &command{
		name: "elect", args: "[TOPIC[:0,3]...]", maxArgs: -1, summary: "Elect preferred leaders, or out-of-sync leaders for offline partitions",
		detail: `
Without --execute it only shows what it would do. Use --unclean for partitions that are offline because all in-sync
replicas are permanently lost: an out-of-sync replica becomes the leader, and the records that it lacks are lost.`,
		complete: []string{"topic"},
		flags: func(f *flagSet) {
			f.bool(&unclean, "unclean", 0, "elect replicas that are not in sync, for partitions without a leader; loses records")
			f.bool(&execute, "execute", 'x', "make the change; without it the command only shows what it would do")
		},
		run: func(e *env, topics []string) error {
			if unclean && len(topics) == 0 {
				return badUsage("--unclean needs the topics that may lose records")
			}
			return e.asking(func(ctx context.Context, a *admin) error {
				s, err := a.state(ctx)
				if err != nil {
					return err
				}
				chosen, err := s.partitionsNamed(topics)
				if err != nil {
					return err
				}
				elections := s.elections(chosen, unclean)
				if execute {
					kind := electPreferred
					if unclean {
						kind = electUnclean
					}
					var names []partitionName
					for _, c := range elections {
						names = append(names, partitionName{c.Topic, c.Partition})
					}
					if err := a.elect(ctx, kind, names); err != nil {
						return err
					}
				}
				err = e.show(elections, func(w io.Writer) error { return writeElections(w, elections) })
				if err == nil && !execute && len(elections) > 0 {
					fmt.Fprintln(e.stderr, "nothing was changed: add --execute to apply")
				}
				return err
			})
		},
	}
}

// elections returns the leader changes for the chosen partitions: to the preferred leader if it is in sync or, if unclean is
// set, to a live replica for each partition that has no leader.
func (s *clusterState) elections(chosen []*clusterPartition, unclean bool) []election {
	found := []election{}
	for _, p := range chosen {
		to := int32(-1)
		if i := slices.IndexFunc(p.Replicas, s.isLive); unclean && p.Leader < 0 && i >= 0 {
			to = p.Replicas[i] // the first live replica, even if another has more records
		} else if !unclean && p.Leader >= 0 && slices.Contains(p.ISR, p.Replicas[0]) && s.isLive(p.Replicas[0]) {
			to = p.Replicas[0]
		}
		if to >= 0 && to != p.Leader {
			found = append(found, election{p.Topic, p.Partition, p.Leader, to})
		}
	}
	return found
}

func writeElections(w io.Writer, elections []election) error {
	if len(elections) == 0 {
		_, err := fmt.Fprintln(w, "nothing to change")
		return err
	}
	t := newTable("TOPIC", ">PARTITION", ">LEADER", ">NEW LEADER")
	for _, c := range elections {
		t.row(c.Topic, number(c.Partition), orDash(int64(c.From)), number(c.To))
	}
	return t.writeTo(w)
}

// elect sends ElectLeaders requests for the partitions.
func (a *admin) elect(ctx context.Context, kind int8, partitions []partitionName) error {
	var errs []error
	for some := range slices.Chunk(partitions, reassignedAtOnce) {
		req := kmsg.NewPtrElectLeadersRequest()
		req.ElectionType, req.TimeoutMillis = kind, a.timeoutMs
		for _, p := range some {
			if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != p.topic {
				t := kmsg.NewElectLeadersRequestTopic()
				t.Topic = p.topic
				req.Topics = append(req.Topics, t)
			}
			t := &req.Topics[len(req.Topics)-1]
			t.Partitions = append(t.Partitions, p.partition)
		}
		resp, err := request[*kmsg.ElectLeadersResponse](ctx, a, req)
		if err == nil {
			err = kerr.ErrorForCode(resp.ErrorCode)
		}
		if err != nil {
			return failed(err, "cannot elect leaders")
		}
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				if p.ErrorCode != kerr.ElectionNotNeeded.Code {
					errs = append(errs, refused(p.ErrorCode, p.ErrorMessage, "cannot elect a leader of %s-%d", t.Topic, p.Partition))
				}
			}
		}
	}
	return errors.Join(errs...)
}

package cli

import (
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/barnabas-broker/barnabas/internal/base/textfile"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/planning"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/node/balance"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kerr"
)

func clusterReassignCommand() *command {
	var m reassigner
	var o reassignOptions
	return &command{
		name: "reassign", previews: true, args: "[TOPIC[:0,3]...]", maxArgs: -1, summary: "Change the replicas or the replication factor of partitions",
		detail: `
Without --execute it only shows what it would do. -o json prints a plan for --from-file and for
kafka-reassign-partitions.sh. New replicas go to the brokers that have the fewest, in different racks if possible.
Drained brokers get replicas only if you name them.`,
		complete: []string{"topic"},
		flags: func(f *cmdline.FlagSet) {
			f.Bool(&o.allTopics, "all-topics", 0, "reassign all topics, including internal ones")
			f.Int32(&o.replicas, "replicas", 'r', "N", "new number of replicas per partition")
			f.String(&o.brokers, "brokers", 0, "1,2,3", "place the replicas only on these brokers")
			f.NotEmpty()
			f.String(&o.assignment, "assignment", 0,
				"1:2,2:3", "broker ids: 1:2,2:3 puts one partition on brokers 1 and 2, the next on 2 and 3; the first of each is the preferred leader")
			f.String(&o.file, "from-file", 0, "FILE", "read the plan from this JSON file; - for standard input")
			f.Bool(&o.cancel, "cancel", 0, "cancel reassignments and restore the previous replicas (of all topics if none is named)")
			m.addFlags(f)
		},
		run: func(e *env, topics []string) error {
			if err := o.check(topics); err != nil {
				return err
			}
			task, err := o.task(e.Stdin, topics)
			if err != nil {
				return err
			}
			return m.run(e, task)
		},
	}
}

// reassignOptions are the options that describe the new replicas of partitions.
type reassignOptions struct {
	allTopics  bool
	replicas   int32
	brokers    string
	assignment string
	file       string
	cancel     bool
}

func (o *reassignOptions) check(topics []string) error {
	switch {
	case cmdline.CountTrue(o.replicas != 0 || o.brokers != "", o.assignment != "", o.file != "", o.cancel) != 1:
		return cmdline.Usagef("this command needs --replicas or --brokers or both, or one of --assignment, --from-file and --cancel")
	case o.file != "" && (len(topics) > 0 || o.allTopics):
		return cmdline.Usagef("--from-file already names the partitions: leave out the topics")
	case len(topics) > 0 && o.allTopics:
		return cmdline.Usagef("--all-topics and the name of a topic exclude each other")
	case len(topics) == 0 && !o.allTopics && o.file == "" && !o.cancel:
		return cmdline.Usagef("this command needs a topic, or --all-topics")
	case o.assignment != "" && len(topics) != 1:
		return cmdline.Usagef("--assignment is for the partitions of one topic")
	case o.replicas < 0:
		return cmdline.Usagef("a partition has at least one replica")
	}
	return nil
}

// task returns the task that the options describe. The task waits for the named partitions, even if an earlier run of the
// command started their reassignment.
func (o *reassignOptions) task(stdin io.Reader, topics []string) (replicaTask, error) {
	plan, err := o.planner(stdin, topics)
	named := map[protocol.TopicPartition]bool{}
	return replicaTask{
		plan: func(s *ops.State) ([]ops.Move, error) {
			moves, chosen, err := plan(s)
			for _, p := range chosen {
				named[p.Name()] = true
			}
			return moves, err
		},
		pending: func(p *ops.Partition) bool { return p.Moving && named[p.Name()] },
		isNamed: func(p *ops.Partition) bool { return named[p.Name()] },
	}, err
}

// planner returns a function that computes the moves from the state of the cluster. The function also returns the partitions that the
// options name.
func (o *reassignOptions) planner(stdin io.Reader, topics []string) (func(*ops.State) ([]ops.Move, []*ops.Partition, error), error) {
	assignment, err := cmdline.ParseAssignments(o.assignment)
	if err != nil {
		return nil, err
	}
	only, err := cmdline.ParseBrokerIDs(cmdline.SplitList(o.brokers))
	if err != nil {
		return nil, err
	}
	var file []ops.Move
	if o.file != "" {
		if file, err = readReassignment(o.file, stdin); err != nil {
			return nil, err
		}
	}
	return func(s *ops.State) ([]ops.Move, []*ops.Partition, error) {
		if o.file != "" {
			moves, err := checkMoves(s, file)
			return moves, planning.MovedPartitions(s, file), err
		}
		chosen, err := planning.PartitionsNamed(s, topics)
		switch {
		case err != nil:
			return nil, nil, err
		case o.cancel:
			return planning.CancellationMoves(chosen), nil, nil
		case assignment != nil:
			if len(assignment) != len(chosen) {
				return nil, nil, cmdline.Usagef("--assignment lists %s, but the command selects %d", ops.FormatCount(len(assignment), "partition"), len(chosen))
			}
			var moves []ops.Move
			for i, p := range chosen {
				moves = append(moves, ops.Move{Topic: p.Topic, Partition: p.Partition, To: assignment[i]})
			}
			moves, err = checkMoves(s, moves)
			return moves, chosen, err
		}
		moves, err := planning.PlanPlacement(s, chosen, int(o.replicas), only)
		return moves, chosen, err
	}, nil
}

// checkMoves validates the moves from --from-file or --assignment and fills in the current replicas of each partition. It drops
// moves that change nothing.
func checkMoves(s *ops.State, wanted []ops.Move) ([]ops.Move, error) {
	moves := []ops.Move{}
	for _, m := range wanted {
		i, known := s.Index(m.Name())
		if !known {
			return nil, session.WrapFailure(kerr.UnknownTopicOrPartition, "cannot reassign %s-%d", m.Topic, m.Partition)
		}
		m.From = s.Partitions[i].Replicas
		for n, id := range m.To {
			if slices.Contains(m.To[:n], id) {
				return nil, &session.Failure{What: fmt.Sprintf("%s-%d cannot have two replicas on broker %d", m.Topic, m.Partition, id)}
			}
			takesReplicas := s.IsLive(id) && !slices.Contains(s.Cordoned, id)
			if !slices.Contains(m.From, id) && !takesReplicas {
				return nil, planning.CannotGetReplicas(s, id)
			}
		}
		if len(m.To) == 0 {
			return nil, &session.Failure{What: fmt.Sprintf("%s-%d needs a replica", m.Topic, m.Partition)}
		}
		if !slices.Equal(m.From, m.To) {
			moves = append(moves, m)
		}
	}
	return moves, nil
}

// readReassignment reads a plan as -o json and kafka-reassign-partitions.sh --generate write it.
func readReassignment(name string, stdin io.Reader) ([]ops.Move, error) {
	content, err := textfile.ReadArgument(name, stdin, textfile.MaxListBytes)
	var plan planning.Reassignment
	if err == nil {
		err = cmdline.DecodeJSON(content, &plan)
	}
	if err == nil {
		err = planning.CheckReassignmentFields(content)
	}
	if err == nil && plan.Version != 1 {
		err = fmt.Errorf("its version is %d, not 1", plan.Version)
	}
	for _, m := range plan.Partitions {
		if slices.ContainsFunc(m.LogDirs, func(dir string) bool { return dir != "any" }) {
			err = fmt.Errorf("the plan sets directories for %s-%d, but this command supports only \"any\" in log_dirs", m.Topic, m.Partition)
		}
	}
	if err != nil {
		return nil, &session.Failure{What: "cannot read the plan " + name, Cause: err}
	}
	return plan.Partitions, nil
}

func clusterDrainCommand() *command {
	var m reassigner
	var leaders bool
	return &command{
		name: "drain", previews: true, args: "BROKER...", minArgs: 1, maxArgs: -1, summary: "Move all replicas of brokers to the others, before they are removed",
		detail: `
Without --execute it only shows what it would do. It also works for a broker that is permanently down, because data is
copied from the in-sync replicas. A drained broker gets no new replicas until a command names it, or until you run
"cluster balance --drained".`,
		flags: func(f *cmdline.FlagSet) {
			f.Bool(&leaders, "leaders", 0, "move only leadership, not replicas; `cluster balance --leaders` undoes this")
			m.addFlags(f)
		},
		run: func(e *env, args []string) error {
			ids, err := cmdline.ParseBrokerIDs(args)
			if err != nil {
				return err
			}
			if leaders {
				return m.run(e, replicaTask{
					plan:    func(s *ops.State) ([]ops.Move, error) { return planLeaderDrain(s, ids) },
					pending: func(*ops.Partition) bool { return false },
					elects:  func(p *ops.Partition) bool { return slices.Contains(ids, p.Leader) },
				})
			}
			return m.run(e, replicaTask{
				plan: func(s *ops.State) ([]ops.Move, error) { return planDrain(s, ids) },
				// Keep waiting: until the new replicas catch up, a draining broker may hold the only complete replica.
				pending: func(p *ops.Partition) bool { return intersects(p.Replicas, ids) || intersects(p.Origin, ids) },
				drains:  ids,
			})
		},
	}
}

func intersects(a, b []int32) bool {
	return slices.ContainsFunc(a, func(id int32) bool { return slices.Contains(b, id) })
}

// planDrain plans the moves that take all replicas off the given brokers.
func planDrain(s *ops.State, ids []int32) ([]ops.Move, error) {
	for _, id := range ids {
		if s.Broker(id) == nil {
			return nil, planning.UnknownBroker(s, id)
		}
	}
	p := balance.NewPlan(s.Brokers, s.Partitions, slices.Concat(ids, s.Excluded())...)
	if p.UsableBrokers() == 0 {
		return nil, &session.Failure{What: cannotDrainMessage(ids), Why: "no other broker is available", Advice: "Add a broker first."}
	}
	var left ops.PartitionTally
	for _, id := range ids {
		for _, t := range p.Drain(id) {
			left.Add(t)
		}
	}
	if left.Count > 0 {
		return nil, &session.Failure{What: cannotDrainMessage(ids), Why: left.AppendLine(nil, "no other broker can take a replica")[0],
			Advice: "Add a broker first, or reduce the number of replicas of these topics with `barnabas cluster reassign --replicas`."}
	}
	return p.Moves(), nil
}

func cannotDrainMessage(ids []int32) string {
	if len(ids) == 1 {
		return fmt.Sprintf("broker %d cannot be drained", ids[0])
	}
	return fmt.Sprintf("brokers %s cannot be drained", formatNumbers(ids))
}

// planLeaderDrain plans the replica reorderings that take leadership away from the given brokers.
func planLeaderDrain(s *ops.State, ids []int32) ([]ops.Move, error) {
	p := balance.NewPlan(s.Brokers, s.Partitions, ids...)
	for _, id := range ids {
		if s.Broker(id) == nil {
			return nil, planning.UnknownBroker(s, id)
		}
		var left ops.PartitionTally
		for _, t := range p.DrainLeaders(id) {
			left.Add(t)
		}
		if left.Count > 0 {
			return nil, &session.Failure{What: fmt.Sprintf("cannot move leadership away from broker %d", id),
				Why: left.AppendLine(nil, "no other replica is in sync")[0]}
		}
	}
	return p.Moves(), nil
}

func clusterBalanceCommand() *command {
	var m reassigner
	var leaders, drained bool
	return &command{
		name: "balance", previews: true, summary: "Spread replicas and leaders evenly over all brokers, including new ones",
		detail: "Without --execute it only shows what it would do. It balances each topic first, then disk usage, then replica counts,\n" +
			"then the load (what producers have written in the last hour).\nIt never reduces the number of racks that a partition spans.",
		flags: func(f *cmdline.FlagSet) {
			f.Bool(&leaders, "leaders", 0, "balance only the leaders; no data is copied")
			f.Bool(&drained, "drained", 0, "give replicas to drained brokers again")
			m.addFlags(f)
		},
		run: func(e *env, _ []string) error {
			return m.run(e, replicaTask{
				plan: func(s *ops.State) ([]ops.Move, error) {
					var excluded []int32
					if !drained {
						excluded = s.Drained
					}
					if len(excluded) > 0 && !leaders {
						fmt.Fprintf(e.Stderr, "skipping the drained brokers %s; add --drained to include them\n", formatNumbers(excluded))
					}
					p := balance.NewPlan(s.Brokers, s.Partitions, slices.Concat(excluded, s.Cordoned, s.Differing())...)
					before := p.LeaderLoad()
					if !leaders {
						p.BalanceReplicas()
					}
					p.BalanceLeaders()
					if line := describeLoadChange(before, p.LeaderLoad()); line != "" {
						fmt.Fprintln(e.Stderr, line)
					}
					return p.Moves(), nil
				},
				pending:    func(p *ops.Partition) bool { return !leaders && p.Moving },
				elects:     func(*ops.Partition) bool { return true },
				undrainAll: drained,
				byLoad:     true,
			})
		},
	}
}

// describeLoadChange returns a message that shows how a plan changes the busiest broker's share of the load. Its arguments are the
// results of Plan.LeaderLoad before and after the plan. It returns "" if there is no load.
func describeLoadChange(before, after map[int32]int64) string {
	var total int64
	for _, load := range before {
		total += load
	}
	if total == 0 {
		return ""
	}
	percent := func(load map[int32]int64) float64 {
		return 100 * float64(slices.Max(slices.Collect(maps.Values(load)))) / float64(total)
	}
	return fmt.Sprintf("load: about %s written in the last hour; largest share on one preferred leader: %.0f %% now, %.0f %% with this plan",
		formatSize(total), percent(before), percent(after))
}

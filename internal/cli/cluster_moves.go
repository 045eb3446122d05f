package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/planning"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// reassigner executes reassignment plans. Its fields are the flags that the reassigning commands share.
type reassigner struct {
	wait time.Duration
	rate *int64 // bytes per second; nil leaves the cluster's current limit unchanged
}

func (m *reassigner) addFlags(f *cmdline.FlagSet) {
	f.Duration(&m.wait, "wait", 'w', "DURATION", "with --execute: wait up to this long for the moves to finish; exit code 4 on timeout")
	f.Add("rate", 0, "SIZE", "with --execute: bytes per second that each broker may copy, such as 50MB; stays in effect; 0 for no limit", func(text string) error {
		rate, err := strconv.ParseInt(text, 10, 64)
		ok := err == nil
		if !ok {
			rate, ok = ops.ParseSize(text)
		}
		if !ok || rate < 0 {
			return fmt.Errorf("%q is not a size such as 50MB", text)
		}
		m.rate = &rate
		return nil
	})
}

// replicaTask describes how a command wants to change the replicas of a cluster.
type replicaTask struct {
	// plan returns the moves that have not been started yet.
	plan func(*ops.State) ([]ops.Move, error)
	// pending reports whether the task still has to wait for a partition, even if an earlier run of the command started its
	// move. Without this check, a repeated command would print "done" while the moves of the first run are still in
	// progress.
	pending func(*ops.Partition) bool
	// elects reports whether a partition that needs no move is to get its preferred leader back. It may be nil.
	elects func(*ops.Partition) bool
	// isNamed reports whether the command names the replicas of a partition, or their number. It may be nil.
	isNamed func(*ops.Partition) bool
	// drains lists the brokers that get no new replicas from now on.
	drains []int32
	// undrainAll is true if all drained brokers are to get replicas again.
	undrainAll bool
	// byLoad is true if the function plan needs each partition's load: the bytes recently written to it.
	byLoad bool
}

// run shows the moves that a task needs and, with --execute, makes them.
func (m *reassigner) run(e *env, task replicaTask) error {
	if m.wait > 0 && !e.execute {
		return cmdline.Usagef("--wait requires --execute")
	}
	if m.rate != nil && !e.execute {
		return cmdline.Usagef("--rate requires --execute")
	}
	var moves []ops.Move
	var elections []election
	waited := map[protocol.TopicPartition]bool{}
	err := e.withAdmin(func(ctx context.Context, a *admin) error {
		s, err := a.Cluster().State(ctx)
		if err != nil {
			return err
		}
		warnOfSettingsDrift(e.Stderr, s)
		ctx, cancel := a.stepContext()
		defer cancel()
		sizes, room, err := a.Cluster().PartitionSizes(ctx)
		if err != nil {
			return err
		}
		plan := func() ([]ops.Move, error) {
			s.SetSizes(sizes)
			if task.byLoad {
				if err := a.Cluster().SetLoads(a.Ctx, s, time.Now()); err != nil {
					fmt.Fprintln(e.Stderr, "barnabas: warning: the load of partitions is not known, so the plan ignores it:", session.EscapeControls(err.Error()))
				}
			}
			return task.plan(s)
		}
		if moves, err = plan(); err != nil {
			return err
		}
		if !s.DrainedKnown {
			fmt.Fprintln(e.Stderr, "barnabas: warning: cannot determine which brokers are drained: that requires DescribeConfigs on the cluster, and Barnabas brokers")
		}
		warnOfUncopyablePartitions(s, e.Stderr, moves)
		warnOfNoSpareReplica(s, e.Stderr, moves)
		rejection := checkDiskSpace(s, moves, room)
		if e.execute && rejection != nil {
			return rejection
		}
		ctx, cancel = a.stepContext()
		defer cancel()
		if m.rate != nil {
			if err := a.setReassignmentRateLimit(ctx, *m.rate); err != nil {
				return err
			}
		}
		if e.execute {
			changed, err := a.updateDrainedForTask(ctx, s, &task, moves)
			if err != nil {
				return err
			}
			if changed { // plan again: a topic may have been created on a broker just before it was marked as drained
				if s, err = a.Cluster().State(ctx); err != nil {
					return err
				}
				if moves, err = plan(); err != nil {
					return err
				}
			}
		}
		for _, p := range s.Partitions {
			if p.Moving && task.pending(&p) {
				waited[p.Name()] = true
			}
		}
		elections = task.elections(s, moves)
		if e.execute {
			// Each thousand partitions need a request, and the client limits the time of each. One limit for all could start only some moves.
			// The elections are for partitions that do not move, so they run even if a move is rejected.
			reassignErr := a.Cluster().Reassign(a.Ctx, slices.Concat(moves, task.confirmations(s, moves)))
			electErr := a.Cluster().Elect(a.Ctx, electPreferred, electedPartitions(elections))
			if err := errors.Join(reassignErr, electErr); err != nil {
				return err
			}
		}
		return errors.Join(e.showPlan(s, moves, elections, len(waited)), rejection)
	})
	if err != nil {
		return err
	}
	if !e.execute {
		if len(moves)+len(elections) > 0 {
			fmt.Fprintln(e.Stderr, PreviewNote)
		}
		return nil
	}
	for _, move := range moves {
		waited[move.Name()] = true
	}
	if len(waited) == 0 {
		return nil
	}
	return m.electPreferredLeaders(e, task, waited)
}

// elections returns the leader changes that the task needs besides its moves. A plan only chooses the preferred leaders, and
// after a restart these are not the leaders.
func (t *replicaTask) elections(s *ops.State, moves []ops.Move) []election {
	moved := map[protocol.TopicPartition]bool{}
	for i := range moves {
		moved[moves[i].Name()] = true
	}
	var chosen []*ops.Partition
	for i := range s.Partitions {
		if p := &s.Partitions[i]; t.elects != nil && t.elects(p) && !p.Moving && !moved[p.Name()] {
			chosen = append(chosen, p)
		}
	}
	return planPreferredElections(s, chosen)
}

// confirmations returns moves that change nothing. A named topic may already have the few replicas that the user asks for, and still be
// marked to get more; see [metadata.TopicMarks.Replicas]. Clients cannot see that mark, and only a reassignment ends it. Without one,
// the command would succeed, and the cluster would then add replicas against the user's choice.
func (t *replicaTask) confirmations(s *ops.State, moves []ops.Move) (kept []ops.Move) {
	if t.isNamed == nil {
		return nil
	}
	moved := map[string]bool{}
	for i := range moves {
		moved[moves[i].Topic] = true
	}
	for i := range s.Partitions {
		if p := &s.Partitions[i]; t.isNamed(p) && !moved[p.Topic] && mayGrow(p) {
			kept = append(kept, ops.Move{Topic: p.Topic, Partition: p.Partition, From: p.Replicas, To: p.Replicas})
		}
	}
	return kept
}

// mayGrow reports whether the cluster may add a replica to a partition, besides one that it is copying now.
func mayGrow(p *ops.Partition) bool {
	return len(p.Replicas) < metadata.SafeReplicas && (!p.Moving || len(p.Origin) < len(p.Replicas))
}

// showPlan prints moves and elections, and the number of partitions whose moves began earlier. With -o json the standard output
// has only the moves, as a plan for --from-file.
func (e *env) showPlan(s *ops.State, moves []ops.Move, elections []election, underWay int) error {
	err := e.show(planning.Reassignment{Version: 1, Partitions: moves}, func(w io.Writer) {
		if len(moves) > 0 {
			writeMoves(w, s, moves)
		} else if len(elections)+underWay == 0 {
			fmt.Fprintln(w, "nothing to change")
		}
	})
	if len(elections) > 0 {
		fmt.Fprintf(e.Stderr, "%s to go back to the preferred leader\n", ops.FormatCount(len(elections), "partition"))
	}
	if underWay > 0 {
		fmt.Fprintf(e.Stderr, "%s being copied already\n", ops.FormatCount(underWay, "partition"))
	}
	return err
}

// explainInterruption says that the cluster goes on with the moves, if the user has interrupted the wait for them.
func (e *env) explainInterruption(advice string) {
	if e.Ctx.Err() != nil {
		fmt.Fprintln(e.Stderr, "the moves go on in the cluster;", advice)
	}
}

// electPreferredLeaders elects the preferred leader of each partition whose move is complete. With --wait it first waits for all moves.
func (m *reassigner) electPreferredLeaders(e *env, task replicaTask, waited map[protocol.TopicPartition]bool) error {
	left := 0
	var copies progressEstimator
	err := e.pollWithAdmin(watchInterval, m.wait, func(ctx context.Context, a *admin) (bool, error) {
		s, err := a.Cluster().State(ctx)
		if err != nil {
			return false, err
		}
		var complete []protocol.TopicPartition
		var moving []*ops.Partition
		for i := range s.Partitions {
			p := &s.Partitions[i]
			name := p.Name()
			switch {
			case waited[name] && p.Moving, task.pending(p):
				waited[name] = true
				moving = append(moving, p)
			case waited[name]:
				complete = append(complete, name)
			}
		}
		if left = len(moving); left > 0 && m.wait > 0 {
			if copies.isDue(time.Now()) {
				bytes, err := a.Cluster().BytesLeft(ctx, moving)
				if err != nil {
					return false, err
				}
				if line := copies.line(time.Now(), left, bytes); line != "" {
					fmt.Fprintln(e.Stderr, line)
				}
			}
			return false, nil
		}
		if err := a.Cluster().Elect(a.Ctx, electPreferred, complete); err != nil && e.IsUnreachable(err) {
			return false, err
		}
		return true, nil // if a preferred leader is not in sync yet, the controller elects it later
	})
	switch {
	case err != nil:
		e.explainInterruption("the same command waits for them again, and `barnabas cluster reassign --cancel --execute` cancels them")
		return err
	case left == 0:
		fmt.Fprintln(e.Stderr, "done")
	case m.wait > 0:
		fmt.Fprintf(e.Stderr, "%s of %d still being copied; `barnabas cluster status` shows when they are done\n", ops.FormatCount(left, "partition"), len(waited))
		return session.ErrFound
	default:
		fmt.Fprintf(e.Stderr, "%s being copied; `barnabas cluster status` shows when they are done\n", ops.FormatCount(left, "partition"))
	}
	return nil
}

// copyTargets returns the brokers that have to copy the partition for a move, and its size. The original replicas of a
// partition that is being reassigned still have their data, so a cancellation copies nothing.
func copyTargets(s *ops.State, m *ops.Move) (brokers []int32, size int64) {
	p, _ := s.Find(m.Topic, m.Partition)
	return ops.Without(m.Added(), p.Origin), p.Size
}

func writeMoves(w io.Writer, s *ops.State, moves []ops.Move) {
	t := newTable("TOPIC", ">PARTITION", "FROM", "TO", ">COPIES")
	total := int64(0)
	for i := range moves {
		m := &moves[i]
		targets, size := copyTargets(s, m)
		copied := int64(len(targets)) * size
		total += copied
		t.addRow(m.Topic, formatNumber(m.Partition), formatNumbers(m.From), formatNumbers(m.To), formatSize(copied))
	}
	t.writeTo(w)
	fmt.Fprintf(w, "%s, %s to copy\n", ops.FormatCount(len(moves), "partition"), formatSize(total))
}

// warnOfUncopyablePartitions warns about partitions that cannot be copied now, because none of their in-sync replicas is live.
func warnOfUncopyablePartitions(s *ops.State, w io.Writer, moves []ops.Move) {
	var lost ops.PartitionTally
	for i := range moves {
		p, _ := s.Find(moves[i].Topic, moves[i].Partition)
		if targets, _ := copyTargets(s, &moves[i]); len(targets) > 0 && !slices.ContainsFunc(p.ISR, s.IsLive) {
			lost.Add(p)
		}
	}
	printEach(w, "barnabas: warning: ", lost.AppendLine(nil, "these partitions cannot be copied until a broker with an in-sync replica is back"))
}

// checkDiskSpace rejects moves that would fill a broker's disks.
func checkDiskSpace(s *ops.State, moves []ops.Move, room map[int32]int64) error {
	incoming := map[int32]int64{}
	for i := range moves {
		targets, size := copyTargets(s, &moves[i])
		for _, id := range targets {
			incoming[id] += size
		}
	}
	var errs []error
	for _, id := range slices.Sorted(maps.Keys(incoming)) {
		if free, known := room[id]; known && incoming[id] > free {
			errs = append(errs, &session.Failure{What: fmt.Sprintf("broker %d has too little disk space", id),
				Why: fmt.Sprintf("it would get %s and has %s free", formatSize(incoming[id]), formatSize(free))})
		}
	}
	return errors.Join(errs...)
}

// warnOfNoSpareReplica warns of the partitions that lose replicas, and then need all the remaining ones for writes with acks=all.
// A default minimum falls instead, which is worth a warning too.
func warnOfNoSpareReplica(s *ops.State, w io.Writer, moves []ops.Move) {
	var tight, weakened ops.PartitionTally
	for _, move := range moves {
		p, _ := s.Find(move.Topic, move.Partition)
		switch left := len(move.To); {
		case left <= 1 || left >= len(p.Replicas) || left > p.MinISR:
		case p.HasDefaultMinISR:
			weakened.Add(p)
		default:
			tight.Add(p)
		}
	}
	const problem = "unless you lower min.insync.replicas, these partitions will reject writes while one of their brokers is down"
	printEach(w, "barnabas: warning: ", tight.AppendLine(nil, problem))
	printEach(w, "barnabas: warning: ", weakened.AppendLine(nil, "the default of min.insync.replicas falls to 1 for the topics of these partitions"))
}

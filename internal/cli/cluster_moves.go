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

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// reassignment is a plan, in the format that kafka-reassign-partitions.sh also accepts.
type reassignment struct {
	Version    int           `json:"version"`
	Partitions []replicaMove `json:"partitions"`
}

// mover executes reassignment plans. Its fields are the flags that the reassigning commands share.
type mover struct {
	execute bool
	wait    time.Duration
	rate    *int64 // bytes per second; nil leaves the cluster's current limit unchanged
}

func (m *mover) flags(f *flagSet) {
	f.bool(&m.execute, "execute", 'x', "make the change; without it the command only shows what it would do")
	f.duration(&m.wait, "wait", 'w', "DURATION", "with --execute: wait up to this long for the moves to finish; exit code 4 on timeout")
	f.add("rate", 0, "SIZE", "with --execute: bytes per second that each broker may copy, such as 50MB; stays in effect; 0 for no limit", func(text string) error {
		rate, err := strconv.ParseInt(text, 10, 64)
		ok := err == nil
		if !ok {
			rate, ok = parseSize(text)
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
	plan func(*clusterState) ([]replicaMove, error)
	// pending reports whether the task still has to wait for a partition, even if an earlier run of the command started its
	// move. Without this check, a repeated command would print "done" while the moves of the first run are still in
	// progress.
	pending func(*clusterPartition) bool
	// drains lists the brokers that get no new replicas from now on.
	drains []int32
	// The returns field is true if all drained brokers are to get replicas again.
	returns bool
	// byLoad is true if the function plan needs each partition's load: the bytes recently written to it.
	byLoad bool
}

// run shows the moves that a task needs and, with --execute, makes them.
func (m *mover) run(e *env, task replicaTask) error {
	if m.wait > 0 && !m.execute {
		return badUsage("--wait requires --execute")
	}
	if m.rate != nil && !m.execute {
		return badUsage("--rate requires --execute")
	}
	var moves []replicaMove
	waited := map[partitionName]bool{}
	err := e.asking(func(ctx context.Context, a *admin) error {
		s, err := a.state(ctx)
		if err != nil {
			return err
		}
		s.warnOfSettings(e.stderr)
		sizes, room, err := a.replicaSizes(ctx)
		if err != nil {
			return err
		}
		plan := func() ([]replicaMove, error) {
			s.setSizes(sizes)
			if task.byLoad {
				if err := a.setLoads(ctx, s, time.Now()); err != nil {
					fmt.Fprintln(e.stderr, "barnabas: warning: the load of partitions is not known, so the plan ignores it:", printable(err.Error()))
				}
			}
			return task.plan(s)
		}
		if moves, err = plan(); err != nil {
			return err
		}
		if !s.DrainedKnown {
			fmt.Fprintln(e.stderr, "barnabas: warning: cannot tell which brokers are drained: that requires DescribeConfigs on the cluster, and Barnabas brokers")
		}
		s.warnOfLost(e.stderr, moves)
		refusal := checkRoom(moves, sizes, room)
		if m.execute && refusal != nil {
			return refusal
		}
		if m.rate != nil {
			if err := a.limitRate(ctx, *m.rate); err != nil {
				return err
			}
		}
		if m.execute {
			changed, err := a.updateDrained(ctx, s, &task, moves)
			if err != nil {
				return err
			}
			if changed { // plan again: a topic may have been created on a broker just before it was marked as drained
				if s, err = a.state(ctx); err != nil {
					return err
				}
				if moves, err = plan(); err != nil {
					return err
				}
			}
		}
		for _, p := range s.Partitions {
			if p.Moving && task.pending(&p) {
				waited[partitionName{p.Topic, p.Partition}] = true
			}
		}
		if m.execute {
			if err := a.reassign(ctx, moves); err != nil {
				return err
			}
		}
		return errors.Join(e.show(reassignment{1, moves}, func(w io.Writer) error { return writeMoves(w, moves, sizes) }), refusal)
	})
	if err != nil {
		return err
	}
	if !m.execute {
		if len(waited) > 0 {
			fmt.Fprintf(e.stderr, "%s being copied already\n", count(len(waited), "partition"))
		}
		if len(moves) > 0 {
			fmt.Fprintln(e.stderr, "nothing was changed: add --execute to apply")
		}
		return nil
	}
	for _, move := range moves {
		waited[partitionName{move.Topic, move.Partition}] = true
	}
	if len(waited) == 0 {
		return nil
	}
	return m.finish(e, task, waited)
}

// finish elects the preferred leader of each partition whose move is complete. With --wait it first waits for all moves.
func (m *mover) finish(e *env, task replicaTask, waited map[partitionName]bool) error {
	left := 0
	var copies progress
	err := e.watching(watchInterval, m.wait, func(ctx context.Context, a *admin) (bool, error) {
		s, err := a.state(ctx)
		if err != nil {
			return false, err
		}
		var complete []partitionName
		var moving []*clusterPartition
		for i := range s.Partitions {
			p := &s.Partitions[i]
			name := partitionName{p.Topic, p.Partition}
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
				bytes, err := a.bytesLeft(ctx, moving)
				if err != nil {
					return false, err
				}
				if line := copies.line(time.Now(), left, bytes); line != "" {
					fmt.Fprintln(e.stderr, line)
				}
			}
			return false, nil
		}
		if err := a.elect(ctx, electPreferred, complete); err != nil && e.isUnreachable(err) {
			return false, err
		}
		return true, nil // if a preferred leader is not in sync yet, the controller elects it later
	})
	switch {
	case err != nil:
		return err
	case left == 0:
		fmt.Fprintln(e.stderr, "done")
	case m.wait > 0:
		fmt.Fprintf(e.stderr, "%s of %d still being copied; `barnabas cluster status` shows when they are done\n", count(left, "partition"), len(waited))
		return errFound
	default:
		fmt.Fprintf(e.stderr, "%s being copied; `barnabas cluster status` shows when they are done\n", count(left, "partition"))
	}
	return nil
}

func writeMoves(w io.Writer, moves []replicaMove, sizes map[partitionName]int64) error {
	if len(moves) == 0 {
		_, err := fmt.Fprintln(w, "nothing to change")
		return err
	}
	t := newTable("TOPIC", ">PARTITION", "FROM", "TO", ">COPIES")
	total := int64(0)
	for i := range moves {
		m := &moves[i]
		copied := int64(len(m.added())) * sizes[partitionName{m.Topic, m.Partition}]
		total += copied
		t.row(m.Topic, number(m.Partition), numbers(m.From), numbers(m.To), size(copied))
	}
	if err := t.writeTo(w); err != nil {
		return err
	}
	_, err := fmt.Fprintf(w, "%s, %s to copy\n", count(len(moves), "partition"), size(total))
	return err
}

// warnOfLost warns about partitions that cannot be copied now, because none of their in-sync replicas is live.
func (s *clusterState) warnOfLost(w io.Writer, moves []replicaMove) {
	var lost examples
	for i := range moves {
		p := &s.Partitions[s.index[partitionName{moves[i].Topic, moves[i].Partition}]]
		if len(moves[i].added()) > 0 && !slices.ContainsFunc(p.ISR, s.isLive) {
			lost.add(p)
		}
	}
	for _, line := range lost.appendTo(nil, "these partitions cannot be copied until a broker with an in-sync replica is back") {
		fmt.Fprintln(w, "barnabas: warning: "+printable(line))
	}
}

// checkRoom refuses moves that would fill a broker's disks.
func checkRoom(moves []replicaMove, sizes map[partitionName]int64, room map[int32]int64) error {
	incoming := map[int32]int64{}
	for i := range moves {
		for _, id := range moves[i].added() {
			incoming[id] += sizes[partitionName{moves[i].Topic, moves[i].Partition}]
		}
	}
	var errs []error
	for _, id := range slices.Sorted(maps.Keys(incoming)) {
		if free, known := room[id]; known && incoming[id] > free {
			errs = append(errs, &failure{what: fmt.Sprintf("broker %d has too little disk space", id), why: fmt.Sprintf("it would get %s and has %s free", size(incoming[id]), size(free))})
		}
	}
	return errors.Join(errs...)
}

// setSizes records the size of each partition, for the plans that take sizes into account.
func (s *clusterState) setSizes(sizes map[partitionName]int64) {
	for i := range s.Partitions {
		p := &s.Partitions[i]
		p.Size = sizes[partitionName{p.Topic, p.Partition}]
	}
}

// replicaSizes returns the size of each partition and the free disk space of each broker. Brokers that do not answer are
// left out.
func (a *admin) replicaSizes(ctx context.Context) (sizes map[partitionName]int64, room map[int32]int64, err error) {
	replicas, dirs, err := a.sizesByBroker(ctx)
	room = map[int32]int64{}
	for id := range dirs {
		for _, free := range dirs[id] {
			room[id] += free
		}
	}
	return largestReplicas(replicas), room, err
}

func largestReplicas(replicas map[partitionName]map[int32]int64) map[partitionName]int64 {
	sizes := map[partitionName]int64{}
	for name, byBroker := range replicas {
		sizes[name] = largest(byBroker)
	}
	return sizes
}

// sizesByBroker is like replicaSizes, but returns the size of each replica and the free space of each data directory.
func (a *admin) sizesByBroker(ctx context.Context) (sizes map[partitionName]map[int32]int64, room map[int32][]int64, err error) {
	ctx, cancel := context.WithTimeout(ctx, answerPatience)
	defer cancel()
	sizes, room = map[partitionName]map[int32]int64{}, map[int32][]int64{}
	for _, shard := range a.raw.RequestSharded(ctx, kmsg.NewPtrDescribeLogDirsRequest()) {
		if shard.Err != nil {
			continue // the broker is unreachable
		}
		resp := shard.Resp.(*kmsg.DescribeLogDirsResponse)
		if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
			return nil, nil, failed(err, "cannot read log directories")
		}
		for _, dir := range resp.Dirs {
			if dir.ErrorCode == 0 && dir.UsableBytes >= 0 {
				room[shard.Meta.NodeID] = append(room[shard.Meta.NodeID], dir.UsableBytes)
			}
			for _, t := range dir.Topics {
				for _, p := range t.Partitions {
					name := partitionName{t.Topic, p.Partition}
					if sizes[name] == nil {
						sizes[name] = map[int32]int64{}
					}
					sizes[name][shard.Meta.NodeID] = max(sizes[name][shard.Meta.NodeID], p.Size)
				}
			}
		}
	}
	return sizes, room, nil
}

// reassignedAtOnce is the maximum number of partitions per request. Apache Kafka's controller accepts at most 10,000 changes
// at a time.
const reassignedAtOnce = 1000

// reassign starts the moves with AlterPartitionReassignments requests.
func (a *admin) reassign(ctx context.Context, moves []replicaMove) error {
	var errs []error
	for some := range slices.Chunk(moves, reassignedAtOnce) {
		req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
		req.TimeoutMillis = a.timeoutMs
		for _, m := range some {
			p := kmsg.NewAlterPartitionAssignmentsRequestTopicPartition()
			p.Partition, p.Replicas = m.Partition, m.To
			if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != m.Topic {
				t := kmsg.NewAlterPartitionAssignmentsRequestTopic()
				t.Topic = m.Topic
				req.Topics = append(req.Topics, t)
			}
			t := &req.Topics[len(req.Topics)-1]
			t.Partitions = append(t.Partitions, p)
		}
		resp, err := request[*kmsg.AlterPartitionAssignmentsResponse](ctx, a, req)
		if err != nil {
			return failed(err, "cannot reassign partitions")
		}
		if err := refused(resp.ErrorCode, resp.ErrorMessage, "cannot reassign partitions"); err != nil {
			return err
		}
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				errs = append(errs, refused(p.ErrorCode, p.ErrorMessage, "cannot reassign %s-%d", t.Topic, p.Partition))
			}
		}
	}
	return errors.Join(errs...)
}

package apply

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/metadata/tenant"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ReplicaCount is the number of replicas of a partition. A reassignment that only moves replicas changes neither number.
type ReplicaCount struct {
	Now, Target int16 // before and after a running reassignment
	// MayBeLess is true if the numbers may include a replica that is only being moved.
	MayBeLess bool
}

// countReplicas takes nil for moves if the cluster does not report them. Then only a partition whose replicas are all in sync is
// known not to move: a reassignment ends when the new replicas are in sync.
func countReplicas(topic string, p *kmsg.MetadataResponseTopicPartition, moves map[protocol.TopicPartition]ops.Reassignment) ReplicaCount {
	if move, isMoving := moves[protocol.TopicPartition{Topic: topic, Partition: p.Partition}]; isMoving {
		return ReplicaCount{Now: int16(len(move.Origin())), Target: int16(len(move.Target()))}
	}
	n := int16(len(p.Replicas))
	return ReplicaCount{Now: n, Target: n, MayBeLess: moves == nil && len(p.ISR) < len(p.Replicas)}
}

// replicationFactor returns the number of replicas that all partitions have. It returns 0 if they differ, or if it is not known.
func (t *TopicState) replicationFactor() (factor int16) {
	for _, r := range t.Replicas {
		if r.MayBeLess {
			continue
		}
		if factor != 0 && r.Target != factor {
			return 0
		}
		factor = r.Target
	}
	return factor
}

// planReplicas also has a change for a reassignment to the declared number that still runs, so that a run waits for it.
func (p *planner) planReplicas(t *Topic, present *TopicState) {
	if t.Replicas == 0 {
		return
	}
	fewest, most, isUnsure := t.Replicas, t.Replicas, false
	for _, r := range present.Replicas {
		fewest = min(fewest, r.Now, r.Target)
		if r.MayBeLess {
			isUnsure = isUnsure || r.Now > t.Replicas
		} else {
			most = max(most, r.Now, r.Target)
		}
	}
	c := Change{Action: Update, Kind: "topic", Name: t.Name, at: t.At, topic: t}
	if fewest < t.Replicas {
		c.step, c.Details = addReplicas, []string{fmt.Sprintf("replicas: %d -> %d (the command waits until the records are copied)", fewest, t.Replicas)}
		p.add(c)
	}
	if most > t.Replicas {
		c.step, c.Details = removeReplicas, []string{fmt.Sprintf("replicas: %d -> %d", most, t.Replicas)}
		p.add(c)
	} else if isUnsure {
		p.Notes = append(p.Notes, "not all replicas of topic "+t.Name+" are compared: some may be moving, and the cluster does not list reassignments for this user")
		p.IsIncomplete = true
	}
}

// needsMove reports whether a step has to change the target of a partition.
func (c *Change) needsMove(p *ops.Partition) bool {
	if c.step == addReplicas {
		return len(p.Replicas) < int(c.topic.Replicas)
	}
	return len(p.Replicas) > int(c.topic.Replicas)
}

// planMoves returns the moves for a batch of addReplicas or removeReplicas.
func (r *run) planMoves(s *ops.State, batch []Change) (moves []ops.Move) {
	changes, chosen := byName(batch), map[int16][]*ops.Partition{}
	for i := range s.Partitions {
		if p := &s.Partitions[i]; changes[p.Topic] != nil && changes[p.Topic].needsMove(p) {
			count := changes[p.Topic].topic.Replicas
			chosen[count] = append(chosen[count], p)
		}
	}
	for _, count := range slices.Sorted(maps.Keys(chosen)) {
		some, err := r.Place(s, chosen[count], int(count))
		if err != nil {
			r.problems.Add(changes[chosen[count][0].Topic].at, "%v", err)
		}
		moves = append(moves, some...)
	}
	return moves
}

// validateReplicas stands in for the dry run that reassignments lack.
func (r *run) validateReplicas(ctx context.Context, batch []Change) error {
	s, err := r.Admin.Cluster().State(ctx)
	if errors.Is(err, kerr.ClusterAuthorizationFailed) || ops.LacksAlterOnCluster(ctx, r.Admin.Raw) {
		r.lacksPermissions.Add(batch[0].at, "cannot change the replicas of topic %s: the user lacks Alter on the cluster", batch[0].Name)
		return nil
	}
	if err != nil {
		return err
	}
	r.planMoves(s, batch)
	for i := range batch {
		c := &batch[i]
		for _, t := range r.tenants.Of(c.Name) {
			least := max(t.Limits[tenant.MinReplicas], t.Limits[tenant.MinInSyncReplicas])
			if c.step == removeReplicas && int64(c.topic.Replicas) < least {
				r.problems.Add(c.at, "topic %s needs %d replicas, by a rule for the prefix %s", c.Name, least, t.Prefix)
			}
		}
	}
	return nil
}

// changeReplicas starts the reassignments of a batch, and returns when they have ended.
func (r *run) changeReplicas(ctx context.Context, batch []Change) error {
	changes := byName(batch)
	s, err := r.awaitState(ctx, func(s *ops.State) (bool, error) {
		for _, c := range changes {
			if _, known := s.Find(c.Name, max(c.topic.Partitions-1, 0)); !known { // the run may just have added partitions
				return false, Problem{c.at, "the brokers do not show all partitions of topic " + c.Name}
			}
		}
		return true, nil
	})
	if err != nil {
		return err
	}
	moves := r.planMoves(s, batch)
	if len(r.problems) > 0 {
		return nil
	}
	if err := r.Admin.Cluster().Reassign(ctx, moves); err != nil {
		return err
	}
	_, err = r.awaitState(ctx, func(s *ops.State) (bool, error) {
		isDone := true
		for i := range s.Partitions {
			switch p, c := &s.Partitions[i], changes[s.Partitions[i].Topic]; {
			case c == nil:
			case c.needsMove(p):
				return false, Problem{c.at, fmt.Sprintf("the reassignment of %s-%d was cancelled or replaced", p.Topic, p.Partition)}
			case p.Moving && len(p.Origin) != len(p.Replicas):
				isDone = false
			}
		}
		return isDone, nil
	})
	return err
}

// awaitState returns the first state for which isDone is true; see [Cluster.poll].
func (r *run) awaitState(ctx context.Context, isDone func(*ops.State) (bool, error)) (s *ops.State, _ error) {
	err := r.poll(ctx, 2*time.Second, func() (_ bool, err error) {
		if s, err = r.Admin.Cluster().State(ctx); err != nil {
			return false, err
		}
		return isDone(s)
	})
	return s, err
}

func byName(batch []Change) map[string]*Change {
	changes := make(map[string]*Change, len(batch))
	for i := range batch {
		changes[batch[i].Name] = &batch[i]
	}
	return changes
}

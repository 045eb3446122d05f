package ops

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
)

// LossPlan says which damaged records would be given up.
type LossPlan struct {
	Losses []PlannedLoss `json:"losses"` // sorted by topic, partition and offset
	// Obstacles say why the plan may be incomplete, or why some damage may still be repaired. A plan with obstacles is not executed.
	Obstacles []string `json:"obstacles"`
}

// PlannedLoss is a range of offsets that neither a replica nor the object store has.
type PlannedLoss struct {
	adminapi.Loss
	Brokers  []int32 `json:"brokers"` // whose replicas stop there
	Accepted bool    `json:"accepted"`
}

// replicaDamage is damage that one broker has reported.
type replicaDamage struct {
	adminapi.Damage
	broker int32
}

func (c *Cluster) brokerWithID(id int32) kmsg.Requestor {
	return Timed(AtBroker(c.client, id), time.Duration(c.timeoutMs)*time.Millisecond)
}

// PlanLoss asks the replicas of the partitions for their damage. It changes nothing.
func (c *Cluster) PlanLoss(ctx context.Context, partitions kadm.TopicsSet) (*LossPlan, error) {
	s, err := c.StateToShow(ctx)
	if err != nil {
		return nil, err
	}
	plan := &LossPlan{Losses: []PlannedLoss{}, Obstacles: []string{}}
	var brokers []int32
	for _, p := range s.Partitions {
		if partitions.Lookup(p.Topic, p.Partition) {
			brokers = slices.Compact(slices.Sorted(slices.Values(slices.Concat(brokers, p.Replicas, p.Origin))))
		}
	}
	down := slices.DeleteFunc(slices.Clone(brokers), s.IsLive)
	for _, id := range down {
		plan.Obstacles = append(plan.Obstacles, fmt.Sprintf("broker %d is down, and its replicas may have good copies, or damage of their own", id))
	}
	live := Without(brokers, down)
	damage, err := c.listDamage(ctx, live, partitions)
	if err != nil {
		return nil, err
	}
	type replica struct {
		adminapi.DamagedPartition
		broker int32
	}
	isInspected := map[replica]bool{}
	for _, d := range damage {
		if r := (replica{d.DamagedPartition, d.broker}); d.State == adminapi.DamageIsLost && !isInspected[r] {
			isInspected[r] = true
			losses, err := adminapi.InspectLoss.Call(ctx, c.brokerWithID(d.broker), d.DamagedPartition)
			if err != nil {
				return nil, wrapCallError(err, fmt.Sprintf("cannot inspect %s-%d on broker %d", d.Topic, d.Partition, d.broker))
			}
			for _, l := range losses {
				plan.Losses = append(plan.Losses, PlannedLoss{Loss: l, Brokers: []int32{d.broker}})
			}
		}
	}
	plan.Losses = mergeLosses(plan.Losses)
	// An inspection makes the broker ask its sources again, so the states may have changed.
	if len(isInspected) > 0 {
		if damage, err = c.listDamage(ctx, live, partitions); err != nil {
			return nil, err
		}
	}
	plan.Obstacles = append(plan.Obstacles, findObstacles(damage, plan.Losses)...)
	return plan, nil
}

// findObstacles describes the damage that may still be repaired. A blocked repair is no obstacle to the losses of its partition, because
// it may be waiting until they are given up.
func findObstacles(damage []replicaDamage, losses []PlannedLoss) (obstacles []string) {
	for _, d := range damage {
		isOfPartition := func(l PlannedLoss) bool { return l.DamagedPartition == d.DamagedPartition }
		overlaps := func(l PlannedLoss) bool { return isOfPartition(l) && l.From < d.To && d.From < l.To }
		mayWaitForLoss := d.State == adminapi.DamageIsBlocked && slices.ContainsFunc(losses, isOfPartition) && !slices.ContainsFunc(losses, overlaps)
		if d.State != adminapi.DamageIsLost && !mayWaitForLoss {
			obstacles = append(obstacles, d.describeRepair())
		}
	}
	return obstacles
}

func (d replicaDamage) describeRepair() string {
	text := fmt.Sprintf("offsets %d to %d of %s-%d on broker %d ", d.From, d.To-1, d.Topic, d.Partition, d.broker)
	switch {
	case d.State == adminapi.DamageIsWaiting && len(d.WaitingFor) > 0:
		return text + "are not known to be lost: " + incident.NameBrokers(d.WaitingFor) + " may have them"
	case d.State == adminapi.DamageIsWaiting:
		return text + "are not known to be lost: the object store may have them, but cannot be read: " + d.Problem
	case d.State == adminapi.DamageIsBlocked:
		return text + "are not lost, but their copy cannot be used yet: " + d.Problem
	case d.Problem != "":
		return text + "are being repaired, but the last attempt has failed: " + d.Problem
	}
	return text + "are being repaired"
}

// listDamage asks brokers for their damage in the partitions. Brokers of Apache Kafka know of none, but not all may be such brokers.
func (c *Cluster) listDamage(ctx context.Context, brokers []int32, partitions kadm.TopicsSet) (all []replicaDamage, _ error) {
	lists, errs := AskEach(brokers, func(id int32) (found []adminapi.Damage, failure error) {
		for topics := range slices.Chunk(partitions.Topics(), adminapi.MaxTopics) {
			list, err := adminapi.ListDamage.All(ctx, c.brokerWithID(id), adminapi.Topics{Names: topics})
			found, failure = append(found, list...), cmp.Or(failure, err)
		}
		return found, failure
	})
	for i, id := range brokers {
		if isApache := errors.Is(errs[i], adminapi.ErrNotSupported); errs[i] != nil && !(isApache && slices.Contains(errs, nil)) {
			return nil, wrapCallError(errs[i], fmt.Sprintf("cannot ask broker %d for its damage", id))
		}
		for _, d := range lists[i] {
			if partitions.Lookup(d.Topic, d.Partition) {
				all = append(all, replicaDamage{d, id})
			}
		}
	}
	return all, nil
}

// mergeLosses makes one loss of those that several replicas have in common. All of them must get the same markers, or consumers would
// get other records after a change of the leader. The replica that knows most provides them.
func mergeLosses(losses []PlannedLoss) []PlannedLoss {
	unknown := func(l PlannedLoss) (count int) {
		for _, m := range l.Markers {
			if m.Outcome == "unknown" {
				count++
			}
		}
		return count
	}
	byRange := func(a, b PlannedLoss) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.From, b.From), cmp.Compare(a.To, b.To))
	}
	slices.SortStableFunc(losses, func(a, b PlannedLoss) int {
		return cmp.Or(byRange(a, b), cmp.Compare(unknown(a), unknown(b)), cmp.Compare(len(b.Markers), len(a.Markers)))
	})
	merged := []PlannedLoss{}
	for _, l := range losses {
		if n := len(merged) - 1; n >= 0 && byRange(merged[n], l) == 0 {
			merged[n].Brokers = slices.Sorted(slices.Values(append(merged[n].Brokers, l.Brokers...)))
			merged[n].MayHoldMarker = merged[n].MayHoldMarker || l.MayHoldMarker
		} else {
			merged = append(merged, l)
		}
	}
	return merged
}

// AcceptLoss executes a plan on all replicas, and marks the losses that are done. It stops at the first error; a new plan then has
// the rest. It changes nothing if the plan has obstacles.
func (c *Cluster) AcceptLoss(ctx context.Context, plan *LossPlan) error {
	if len(plan.Obstacles) > 0 {
		return &Error{Op: "cannot give up records", Reason: plan.Obstacles[0]}
	}
	for i := range plan.Losses {
		l := &plan.Losses[i]
		for _, id := range l.Brokers {
			if _, err := adminapi.AcceptLoss.Call(ctx, c.brokerWithID(id), l.Loss); err != nil {
				return wrapCallError(err, fmt.Sprintf("cannot give up offsets %d to %d of %s-%d on broker %d", l.From, l.To-1, l.Topic, l.Partition, id))
			}
		}
		l.Accepted = true
	}
	return nil
}

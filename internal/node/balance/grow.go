package balance

import (
	"slices"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/metadata"
)

// Grow returns the moves that add one replica to those partitions of a topic that have the fewest, if that is less than wanted.
// It moves no existing replica, and returns nothing while a replica of the topic is not in sync.
func Grow(image *metadata.Image, t *metadata.Topic, wanted int) []ops.Move {
	var brokers []ops.Broker
	for _, b := range image.Brokers() {
		brokers = append(brokers, ops.Broker{ID: b.ID, Rack: b.Rack, Live: !b.Fenced && !b.InControlledShutdown && b.Demotion == nil && !image.IsCordoned(b)})
	}
	var partitions []ops.Partition
	fewest, drained := wanted, image.DrainedBrokers()
	for i, p := range t.Partitions {
		isSettled := p.Leader >= 0 && !p.IsReassigning() && len(p.ISR) == len(p.Replicas)
		isDraining := slices.ContainsFunc(drained, p.HasReplica)
		if !isSettled || isDraining {
			return nil
		}
		partitions = append(partitions, ops.Partition{Topic: t.Name, Partition: int32(i), Replicas: p.Replicas})
		fewest = min(fewest, len(p.Replicas))
	}
	if fewest == wanted {
		return nil
	}
	plan := NewPlan(brokers, partitions, drained...)
	for i := range partitions {
		p := plan.Partition(i)
		if id, ok := plan.bestBrokerFor(p, -1); ok && len(p.Replicas) == fewest {
			plan.add(p, id)
		}
	}
	return plan.Moves()
}

package brokertest

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// metadataStore returns the metadata store of a running broker.
func (c *cluster) metadataStore() metadata.Store { return inspect.Store(c.runningBrokers()[0]) }

func (c *cluster) moveLeaderForEvent(ctx context.Context, e Event) (int32, error) {
	return c.moveLeader(ctx, protocol.TopicPartition{Topic: e.Topic, Partition: e.Partition}, e.Broker)
}

// moveLeader moves the leadership of a partition to the given broker, or to any other in-sync replica if the id is 0.
func (c *cluster) moveLeader(ctx context.Context, tp protocol.TopicPartition, to int32) (int32, error) {
	if len(c.brokers) == 1 {
		return noBroker, errAlone
	}
	p := c.metadataStore().Image().Partition(tp)
	if p == nil {
		return noBroker, fmt.Errorf("there is no partition %v", tp)
	}
	candidates := c.leaderCandidates(p)
	switch {
	case len(candidates) == 0:
		return noBroker, fmt.Errorf("%v has no in-sync replica but its leader", tp)
	case to == 0:
		to = candidates[0]
	case !slices.Contains(candidates, to):
		return noBroker, fmt.Errorf("broker %d cannot become the leader of %v: the leader is %d, and the other in-sync replicas are %v", to, tp, p.Leader, candidates)
	}
	return to, c.electAsPreferredLeaders(ctx, map[protocol.TopicPartition]int32{tp: to})
}

// leaderCandidates returns the replicas that can take over a partition from its leader.
func (c *cluster) leaderCandidates(p *metadata.Partition) []int32 {
	return slices.DeleteFunc(slices.Clone(p.Replicas), func(id int32) bool {
		b := c.broker(id)
		return id == p.Leader || !p.InISR(id) || b == nil || b.stopped.Load() || b.lagging.Load()
	})
}

// electAsPreferredLeaders makes brokers the preferred leaders of partitions and elects them, as an administrator would. It waits until all
// brokers know.
func (c *cluster) electAsPreferredLeaders(ctx context.Context, leaders map[protocol.TopicPartition]int32) error {
	err := retryUntilOK(ctx, func() error {
		var reorder metadata.AlterReassignments
		var election metadata.ElectLeaders
		for tp, to := range leaders {
			if p := c.metadataStore().Image().Partition(tp); p != nil && p.Leader != to {
				others := slices.DeleteFunc(slices.Clone(p.Replicas), func(id int32) bool { return id == to })
				reorder.Reassignments = append(reorder.Reassignments, metadata.Reassignment{TopicPartition: tp, Replicas: append([]int32{to}, others...)})
				election.Partitions = append(election.Partitions, tp)
			}
		}
		if len(election.Partitions) == 0 {
			return nil
		}
		if err := firstError(c.metadataStore().AlterPartitionReassignments(ctx, reorder)); err != nil {
			return err
		}
		return firstError(c.metadataStore().ElectLeaders(ctx, election))
	})
	if err != nil {
		return err
	}
	return awaitMetadata(ctx, c.runningBrokers())
}

func firstError(results []metadata.PartitionResult, err error) error {
	for _, r := range results {
		if err == nil && r.Err != nil {
			err = fmt.Errorf("%v: %w", r.TopicPartition, r.Err)
		}
	}
	return err
}

// pauseFollowers stops the followers on a broker. Their leaders would wait for replica.lag.time.max.ms before they shrink the
// ISR, so pauseFollowers sends the ISR changes to the controller on the leaders' behalf.
func (b *Broker) pauseFollowers(ctx context.Context) error {
	if len(b.brokers) == 1 {
		return errAlone
	}
	b.lagging.Store(true)
	return retryUntilOK(ctx, func() error {
		leaders, changes := map[protocol.TopicPartition]int32{}, map[int32][]metadata.ISRChange{}
		image := b.metadataStore().Image()
		for t := range image.Topics() {
			for i, p := range t.Partitions {
				switch successors := b.leaderCandidates(p); {
				case !p.InISR(b.id()) || p.Leader == metadata.NoLeader:
				case p.Leader != b.id():
					change := metadata.ISRChange{TopicID: t.ID, Partition: int32(i), LeaderEpoch: p.LeaderEpoch, PartitionEpoch: p.PartitionEpoch, Recovery: p.Recovery}
					for _, id := range p.ISR {
						if id != b.id() {
							change.ISR = append(change.ISR, metadata.ISRMember{Broker: id, Epoch: -1})
						}
					}
					changes[p.Leader] = append(changes[p.Leader], change)
				case len(successors) > 0:
					leaders[protocol.TopicPartition{Topic: t.Name, Partition: int32(i)}] = successors[0]
				}
			}
		}
		if len(leaders)+len(changes) == 0 {
			return nil
		}
		errs := []error{errors.New("the broker is still in sync")}
		for id, partitions := range changes {
			_, err := inspect.Store(b.broker(id)).AlterPartition(ctx, metadata.AlterPartition{Broker: id, Epoch: image.Broker(id).Epoch, Partitions: partitions})
			errs = append(errs, err)
		}
		return errors.Join(append(errs, b.electAsPreferredLeaders(ctx, leaders))...)
	})
}

func (b *Broker) resumeFollowers(ctx context.Context) error {
	if b.stopped.Load() {
		return errStopped
	}
	b.lagging.Store(false)
	return b.awaitInSync(ctx)
}

// awaitInSync waits until the broker is in the ISR of all its partitions that have a leader.
func (b *Broker) awaitInSync(ctx context.Context) error {
	return retryUntilOK(ctx, func() error {
		for t := range inspect.Store(b).Image().Topics() {
			for i, p := range t.Partitions {
				if p.Leader != metadata.NoLeader && p.HasReplica(b.id()) && !p.InISR(b.id()) {
					return fmt.Errorf("broker %d is not in sync in %s-%d", b.id(), t.Name, i)
				}
			}
		}
		return nil
	})
}

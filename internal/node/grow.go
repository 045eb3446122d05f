package node

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/barnabas-broker/barnabas/broker/admin"
	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/internal/node/balance"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	growInterval = time.Second
	// growTimeout limits one step, and is the pause after one that has failed.
	growTimeout = 30 * time.Second
)

// growInternalTopics adds replicas to the [admin.GrowingTopics] as brokers arrive, until ctx ends. One broker of the cluster acts.
func (n *Node) growInternalTopics(ctx context.Context) {
	topics := admin.GrowingTopics(n.opts.Config)
	for pause := growInterval; len(topics) > 0 && pace.Sleep(ctx, pause) == nil; {
		pause = growInterval
		for _, t := range topics {
			if err := n.growTopic(ctx, t); err != nil && ctx.Err() == nil {
				n.logger.Warn("cannot add replicas to an internal topic; it is tried again later", "topic", t.Name, "err", err)
				pause = growTimeout
			}
		}
	}
}

// growTopic adds at most one replica to each partition. Before the last one it raises min.insync.replicas, which the topic's
// creation has capped. Two replicas are in sync by then, so writes continue, and a crash between both steps loses neither.
func (n *Node) growTopic(ctx context.Context, t admin.GrowingTopic) error {
	image := n.store.Image()
	if image.Topic(t.Name) == nil || len(image.Brokers()) < 2 || !n.hasLowestLiveID() {
		return nil
	}
	moves := balance.Grow(image, image.Topic(t.Name), t.Replicas)
	if len(moves) == 0 {
		return nil
	}
	var command metadata.AlterReassignments
	for _, m := range moves {
		name := protocol.TopicPartition{Topic: m.Topic, Partition: m.Partition}
		command.Reassignments = append(command.Reassignments, metadata.Reassignment{TopicPartition: name, Replicas: m.To})
	}
	replicas := len(moves[0].To)
	minISR, _ := strconv.Atoi(image.Config(metadata.TopicResource, t.Name)[minISRKey])
	if t.MinISR == 0 && minISR == 0 && t.Replicas >= 3 && !n.broker.Config().IsChosen(minISRKey) {
		t.MinISR = 2 // the controller would have given it this value if all brokers had been there at its creation
	}
	raisesMinISR := replicas == t.Replicas && minISR < t.MinISR
	change := audit.Change{Resource: "Topic:" + t.Name, What: fmt.Sprintf("grow to %d replicas", replicas)}
	if raisesMinISR {
		change.What += fmt.Sprintf(", set %s=%d", minISRKey, t.MinISR)
	}
	n.logger.Info("adding replicas to an internal topic whose replication factor is not set", "topic", t.Name, "replicas", replicas)
	ctx, cancel := context.WithTimeout(ctx, growTimeout)
	defer cancel()
	return n.broker.Audit.Administer(audit.OwnChange{API: "AlterPartitionReassignments", Changes: []audit.Change{change}}, func() error {
		if raisesMinISR {
			if err := n.setMinISR(ctx, t.Name, t.MinISR); err != nil {
				return err
			}
		}
		results, err := n.store.AlterPartitionReassignments(ctx, command)
		for _, r := range results {
			if r.Err != nil {
				return r.Err
			}
		}
		return err
	})
}

const minISRKey = "min.insync.replicas"

func (n *Node) setMinISR(ctx context.Context, topic string, count int) error {
	results, err := n.store.IncrementalAlterConfigs(ctx, metadata.IncrementalAlterConfigs{Alterations: []metadata.ConfigAlteration{{
		Resource: metadata.ConfigResource{Type: metadata.TopicResource, Name: topic},
		Changes:  []metadata.ConfigChange{{Name: minISRKey, Op: metadata.ConfigSet, Value: new(strconv.Itoa(count))}},
	}}})
	if err != nil {
		return err
	}
	return results[0].Err
}

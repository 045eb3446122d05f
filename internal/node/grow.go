package node

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/barnabas-broker/barnabas/broker/admin"
	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node/balance"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/tenant"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	growInterval = time.Second
	growTimeout  = 30 * time.Second // of one step
)

// growPauses follow the steps that have added nothing, although brokers are there: a step has failed, or there is no room.
var growPauses = pace.Backoff{First: 2 * time.Second, Max: time.Minute}

// growTopics adds replicas to topics as brokers arrive, until ctx ends: to those with [metadata.TopicMarks.Replicas], and to the
// [admin.GrowingTopics] of containers. One broker of the cluster acts. While no topic can grow, it waits for the metadata to change.
func (n *Node) growTopics(ctx context.Context) {
	changed := make(chan struct{}, 1)
	cancel := n.store.Subscribe(func(_ *metadata.Delta, image *metadata.Image) {
		if image.HasSeveralBrokers() {
			select {
			case changed <- struct{}{}:
			default:
			}
		}
	})
	defer cancel()
	for stalls, lastError := 0, ""; ; {
		pause := growInterval
		if stalls > 0 {
			pause = growPauses.After(stalls)
		} else {
			select {
			case <-changed:
			case <-ctx.Done():
			}
		}
		if pace.Sleep(ctx, pause) != nil {
			return
		}
		isStalled, err := n.growOnce(ctx)
		if err != nil && ctx.Err() == nil && err.Error() != lastError {
			lastError = err.Error()
			n.logger.Warn("cannot add replicas to topics whose replication factor is not set; it is tried again later", "err", err)
		}
		stalls++
		if !isStalled {
			stalls = 0
		}
	}
}

// isInChargeOfGrowth reports whether this broker adds the replicas. On ZooKeeper, only the controller can reassign partitions.
func (n *Node) isInChargeOfGrowth() bool {
	if _, onZooKeeper := metadata.Serving(n.store).(metadata.ZooKeeperStore); onZooKeeper {
		return n.store.Image().ControllerID() == n.NodeID()
	}
	return n.hasLowestLiveID()
}

// growOnce adds at most one replica to each partition. It reports whether brokers could have got replicas, and none has.
func (n *Node) growOnce(ctx context.Context) (isStalled bool, err error) {
	if !n.isInChargeOfGrowth() {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, growTimeout)
	defer cancel()
	image := n.store.Image()
	ofContainer, marked := n.growingTopics(image)
	// The internal topics of a container come first. They are small, and they have no marks, because they may be older than marks are.
	if moves := balance.Grow(image, ofContainer, nil); len(moves) > 0 {
		return n.addReplicas(ctx, image, moves, false)
	}
	if len(balance.Grow(image, marked, nil)) == 0 {
		return false, nil
	}
	room, err := n.roomForGrowth(ctx)
	if err != nil {
		return true, err
	}
	moves := balance.Grow(image, marked, room)
	if len(moves) == 0 {
		return true, nil
	}
	return n.addReplicas(ctx, image, moves, true)
}

// growingTopics returns the topics that may lack replicas.
func (n *Node) growingTopics(image *metadata.Image) (ofContainer, marked []balance.Growth) {
	for _, g := range admin.GrowingTopics(n.opts.Config) {
		if t := image.Topic(g.Name); t != nil {
			ofContainer = append(ofContainer, balance.Growth{Topic: t, Replicas: g.Replicas})
		}
	}
	for t, marks := range image.MarkedTopics() {
		if marks.Replicas > 0 {
			marked = append(marked, balance.Growth{Topic: t, Replicas: n.wantedReplicas(t, marks)})
		}
	}
	return ofContainer, marked
}

// wantedReplicas returns the replicas to which a topic grows, or 0. A factor that the operator has set since its creation limits them.
func (n *Node) wantedReplicas(t *metadata.Topic, marks metadata.TopicMarks) int {
	return min(marks.Replicas, cmp.Or(admin.ChosenReplicationFactor(n.opts.Config, t.Name), marks.Replicas))
}

// roomForGrowth asks the brokers for their disks. A tenant keeps a fifth of its limit, because its producers fail once it is full.
func (n *Node) roomForGrowth(ctx context.Context) (*balance.Room, error) {
	cluster, closeCluster, err := balance.Connect(n.opts.Env.Network, n.broker.Config(), n.interBrokerAddress())
	if err != nil {
		return nil, err
	}
	defer closeCluster()
	var room balance.Room
	room.Sizes, room.Free, err = cluster.ReplicaSizes(ctx)
	if err != nil {
		return nil, err
	}
	rules, err := tenant.Parse(tenant.Stored(n.store.Image()), config.TenantSettings{Current: n.broker.Config})
	if err != nil {
		return nil, err
	}
	for _, t := range n.broker.MeasureTenants(ctx) {
		if limit, ok := t.Limits[tenant.MaxStoredBytes]; ok {
			owns := func(topic string) bool {
				return slices.ContainsFunc(rules.Of(topic), func(owner *tenant.Tenant) bool { return owner.Prefix == t.Prefix })
			}
			room.Limits = append(room.Limits, balance.TenantRoom{Owns: owns, Bytes: limit - limit/5 - t.StoredBytes})
		}
	}
	return &room, nil
}

// addReplicas starts moves, and returns the results of growOnce.
//
// Before the last replica of an internal topic, it raises the min.insync.replicas that the topic's creation has capped. Two replicas
// are in sync by then, so writes continue, and a crash between both steps loses neither.
func (n *Node) addReplicas(ctx context.Context, image *metadata.Image, moves []ops.Move, areMarked bool) (isStalled bool, err error) {
	command := metadata.AlterReassignments{IsGrowth: areMarked}
	var changes []audit.Change
	var raises metadata.IncrementalAlterConfigs
	for i, m := range moves {
		name := protocol.TopicPartition{Topic: m.Topic, Partition: m.Partition}
		command.Reassignments = append(command.Reassignments, metadata.Reassignment{TopicPartition: name, Replicas: m.To})
		if i > 0 && moves[i-1].Topic == m.Topic {
			continue
		}
		change := audit.Change{Resource: "Topic:" + m.Topic, What: fmt.Sprintf("grow to %d replicas", len(m.To))}
		present, _ := strconv.Atoi(image.Config(metadata.TopicResource, m.Topic)[metadata.MinISRKey])
		if full := admin.FullGrown(n.opts.Config, m.Topic); len(m.To) == full.Replicas && present < full.MinISR {
			change.What += fmt.Sprintf(", set %s=%d", metadata.MinISRKey, full.MinISR)
			raises.Alterations = append(raises.Alterations, metadata.ConfigAlteration{
				Resource: metadata.ConfigResource{Type: metadata.TopicResource, Name: m.Topic},
				Changes:  []metadata.ConfigChange{{Name: metadata.MinISRKey, Op: metadata.ConfigSet, Value: new(strconv.Itoa(full.MinISR))}},
			})
		}
		changes = append(changes, change)
	}
	n.logger.Info("adding replicas to topics whose replication factor is not set", "topic", moves[0].Topic, "topics", len(changes), "partitions", len(moves))
	isStalled = true
	err = n.broker.Audit.Administer(audit.OwnChange{API: "AlterPartitionReassignments", Changes: changes}, func() error {
		if err := n.alterSettings(ctx, raises); err != nil {
			return err
		}
		results, err := n.store.AlterPartitionReassignments(ctx, command)
		isStalled = !slices.ContainsFunc(results, func(r metadata.PartitionResult) bool { return r.Err == nil })
		for _, r := range results {
			err = cmp.Or(err, r.Err)
		}
		return err
	})
	return isStalled, err
}

func (n *Node) alterSettings(ctx context.Context, command metadata.IncrementalAlterConfigs) error {
	if len(command.Alterations) == 0 {
		return nil
	}
	results, err := n.store.IncrementalAlterConfigs(ctx, command)
	for _, r := range results {
		err = cmp.Or(err, r.Err)
	}
	return err
}

// isGrowing reports whether a topic is still to get replicas.
func (n *Node) isGrowing(topic string) bool {
	image := n.store.Image()
	t := image.Topic(topic)
	return t != nil && t.FewestReplicas() < n.wantedReplicas(t, image.Marks(t.ID))
}

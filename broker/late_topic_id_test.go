package broker_test

import (
	"errors"
	"testing"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// A controller with an inter.broker.protocol.version below 2.8 sends no topic ids. The next controller sends the same states with ids.
func TestReplicasKeepServingWhenTheirTopicGetsAnID(t *testing.T) {
	t.Parallel()
	b, id := inspect.Broker(brokertest.Start(t)), protocol.NewUUID()
	send := func(id protocol.UUID, partition, leaderEpoch int32) error {
		return b.FollowController(b.Image(), []metadata.ReplicaCommand{{
			TopicPartition: protocol.TopicPartition{Topic: "old", Partition: partition}, TopicID: id, ControllerEpoch: b.Image().ControllerEpoch(),
			State: &metadata.Partition{Replicas: []int32{1}, ISR: []int32{1}, Leader: 1, LeaderEpoch: leaderEpoch, PartitionEpoch: leaderEpoch}}})[0]
	}
	if err := errors.Join(send(protocol.UUID{}, 0, 0), send(protocol.UUID{}, 1, 0)); err != nil {
		t.Fatal(err)
	}
	unchanged := b.Replicas.Get("old", 1)
	if err := send(id, 1, 0); err != nil || b.Replicas.GetByID(id, 1) != unchanged {
		t.Errorf("a replica stream does not find the partition by its id, error %v", err)
	}
	if err := send(id, 0, 1); err != nil {
		t.Fatal(err)
	}
	l, _, err := unchanged.Leader(0)
	if err != nil || b.Replicas.Get("old", 1) != unchanged {
		t.Fatalf("an election in another partition has stopped the leader: %v", err)
	}
	if l.TopicID() != id {
		t.Errorf("the log has the topic id %v", l.TopicID())
	}
}

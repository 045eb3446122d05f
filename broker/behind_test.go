package broker

import (
	"testing"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

func TestBrokerMustCatchUpAfterItMayHaveLeftItsISRs(t *testing.T) {
	active := &metadata.Broker{Epoch: 1}
	for name, now := range map[string]*metadata.Broker{"unregistered": nil, "fenced": {Epoch: 1, Fenced: true}, "registered again": {Epoch: 2},
		"demoted": {Epoch: 1, Demotion: &metadata.Fault{}}} {
		if !mustCatchUp(active, now) {
			t.Errorf("a broker that is %s need not catch up", name)
		}
	}
	if mustCatchUp(active, active) {
		t.Error("an active broker must catch up")
	}
}

func TestReplicasBehind(t *testing.T) {
	draft := metadata.NewDraft(metadata.EmptyImage())
	id := protocol.UUID{1}
	replicas := []int32{1, 2}
	for _, r := range []metadata.Record{
		&metadata.TopicRecord{Name: "t", ID: id},
		&metadata.PartitionsRecord{TopicID: id, Partitions: []*metadata.Partition{
			{Replicas: replicas, ISR: []int32{1}, Leader: 1},
			{Replicas: replicas, ISR: replicas, Leader: 1},
			{Replicas: replicas, ISR: []int32{1}, Leader: metadata.NoLeader}, // there is no leader to copy from
			{Replicas: []int32{1, 3}, ISR: []int32{1}, Leader: 1},
		}},
	} {
		if err := draft.Apply(r); err != nil {
			t.Fatal(err)
		}
	}
	image, _ := draft.Finish(1)
	for broker, want := range map[int32]int{1: 0, 2: 1, 3: 1, 4: 0} {
		if n := countOutOfSyncReplicas(image, broker); n != want {
			t.Errorf("broker %d: %d behind, not %d", broker, n, want)
		}
	}
}

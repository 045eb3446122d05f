package controller

import (
	"slices"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// A stored boolean counts however it is written, as in Kafka's parser.
func TestSwitchesAreReadInAnyCase(t *testing.T) {
	for value, want := range map[string]bool{"true": true, "TRUE": true, " True": true, "false": false, "FALSE": false} {
		d := metadata.NewDraft(metadata.EmptyImage())
		err := d.Apply(&metadata.ConfigRecord{Resource: metadata.ConfigResource{Type: metadata.TopicResource, Name: "t"},
			Name: "unclean.leader.election.enable", Value: &value})
		if err != nil {
			t.Fatal(err)
		}
		image, _ := d.Finish(1)
		if got := new(Controller).allowsUncleanElection(image, "t"); got != want {
			t.Errorf("%q is %v", value, got)
		}
	}
}

func TestTheBrokerOfALostControllerIsFencedInTime(t *testing.T) {
	now := time.Unix(1000, 0)
	c := New(Options{LocalBroker: 1, SessionTimeout: 9 * time.Second, Now: func() time.Time { return now }})
	draft := metadata.NewDraft(metadata.EmptyImage())
	for id := int32(1); id <= 3; id++ {
		if err := draft.Apply(&metadata.BrokerRecord{Broker: metadata.Broker{ID: id, Epoch: int64(id)}}); err != nil {
			t.Fatal(err)
		}
	}
	image, _ := draft.Finish(1)
	c.Activate(image)
	c.SilentSince(2, now.Add(-2*time.Second))
	now = now.Add(7 * time.Second)
	records := c.FenceStale(image)
	if len(records) != 1 || records[0].(*metadata.BrokerChangeRecord).ID != 2 {
		t.Errorf("%+v", records)
	}
}

func TestPartitionsAddedDuringAReassignmentGetTheIntendedReplicas(t *testing.T) {
	id := protocol.NewUUID()
	moving := &metadata.Partition{Replicas: []int32{1, 3, 2}, ISR: []int32{1, 2}, Adding: []int32{3}, Removing: []int32{2}, Leader: 1}
	records := []metadata.Record{&metadata.TopicRecord{Name: "t", ID: id}, &metadata.PartitionsRecord{TopicID: id, Partitions: []*metadata.Partition{moving}}}
	for broker := int32(1); broker <= 3; broker++ {
		records = append(records, &metadata.BrokerRecord{Broker: metadata.Broker{ID: broker, Epoch: 1}})
	}
	image := imageAfter(metadata.EmptyImage(), records)
	for _, tt := range []struct {
		assignments [][]int32
		want        int // replicas; 0 if the request is rejected
	}{
		{nil, 2},
		{[][]int32{{2, 3}, {3, 1}}, 2},
		{[][]int32{{1, 2, 3}, {2, 3, 1}}, 3}, // what Apache Kafka demands
		{[][]int32{{1, 2, 3}, {2, 3}}, 0},
		{[][]int32{{1}, {2}}, 0},
	} {
		grow := metadata.CreatePartitions{Topics: []metadata.NewPartitions{{Topic: "t", Count: 3, Assignments: tt.assignments}}}
		records, results := New(Options{}).CreatePartitions(image, grow)
		got := 0
		if results[0].Err == nil {
			got = len(imageAfter(image, records).Topic("t").Partitions[2].Replicas)
		}
		if got != tt.want {
			t.Errorf("%v: %d replicas, %v", tt.assignments, got, results[0].Err)
		}
	}
}

// A broker that stops sends heartbeats from two places, so one that does not ask for the shutdown may come last.
func TestABrokerThatMayStopIsNotLetInAgain(t *testing.T) {
	for _, fenced := range []bool{false, true} {
		c := New(Options{LocalBroker: 1})
		image := metadata.EmptyImage()
		apply := func(records ...metadata.Record) {
			draft := metadata.NewDraft(image)
			for _, r := range records {
				if err := draft.Apply(r); err != nil {
					t.Fatal(err)
				}
			}
			image, _ = draft.Finish(image.Version() + 1)
		}
		apply(&metadata.BrokerRecord{Broker: metadata.Broker{ID: 1, Epoch: 1}}, &metadata.BrokerRecord{Broker: metadata.Broker{ID: 2, Epoch: 1, Fenced: fenced}})
		c.Activate(image)
		records, result, err := c.Heartbeat(image, metadata.BrokerHeartbeat{ID: 2, Epoch: 1, ImageVersion: 1, WantShutDown: true})
		if err != nil || !result.ShouldShutDown {
			t.Fatalf("%+v, %v", result, err)
		}
		apply(records...)
		records, result, err = c.Heartbeat(image, metadata.BrokerHeartbeat{ID: 2, Epoch: 1, ImageVersion: 2})
		if err != nil || !result.IsFenced || len(records) > 0 {
			t.Errorf("fenced before: %v: %+v, %+v, %v", fenced, records, result, err)
		}
		records, _, err = c.RegisterBroker(image, metadata.BrokerRegistration{ID: 2, Incarnation: protocol.UUID{2}, Fenced: true, PreviousEpoch: 1}, 3)
		if err != nil {
			t.Fatal(err)
		}
		apply(records...)
		if records, result, err = c.Heartbeat(image, metadata.BrokerHeartbeat{ID: 2, Epoch: 3, ImageVersion: 3}); err != nil || result.IsFenced || len(records) == 0 {
			t.Errorf("its next life: %+v, %+v, %v", records, result, err)
		}
	}
}

func TestReplicaLeadsFromReportedDirectory(t *testing.T) {
	gone, online := protocol.UUID{1}, protocol.UUID{2}
	draft := metadata.NewDraft(metadata.EmptyImage())
	for _, r := range []metadata.Record{
		&metadata.BrokerRecord{Broker: metadata.Broker{ID: 1, Epoch: 1, LogDirs: []protocol.UUID{online}}},
		&metadata.TopicRecord{Name: "t", ID: protocol.UUID{3}},
		&metadata.PartitionsRecord{TopicID: protocol.UUID{3}, Partitions: []*metadata.Partition{
			{Replicas: []int32{1}, ISR: []int32{1}, Leader: metadata.NoLeader, Directories: []protocol.UUID{gone}}}},
	} {
		if err := draft.Apply(r); err != nil {
			t.Fatal(err)
		}
	}
	image, _ := draft.Finish(1)
	records, _, err := New(Options{LocalBroker: 1}).AssignReplicasToDirs(image, metadata.AssignReplicasToDirs{Broker: 1, Epoch: 1,
		Assignments: []metadata.DirAssignment{{Directory: online, TopicID: protocol.UUID{3}}}})
	if err != nil || len(records) != 1 {
		t.Fatalf("%+v, %v", records, err)
	}
	if r := records[0].(*metadata.PartitionChangeRecord); r.Leader == nil || *r.Leader != 1 {
		t.Errorf("%+v", r)
	}
}

// A broker that reports a failed replica loses the leadership of that partition, and can get it back only after it has
// stopped reporting the failure.
func TestFailedReplicaDoesNotLead(t *testing.T) {
	disk := protocol.UUID{9}
	image := metadata.EmptyImage()
	apply := func(records ...metadata.Record) {
		t.Helper()
		draft := metadata.NewDraft(image)
		for _, r := range records {
			if err := draft.Apply(r); err != nil {
				t.Fatal(err)
			}
		}
		image, _ = draft.Finish(image.Version() + 1)
	}
	for id := int32(1); id <= 3; id++ {
		apply(&metadata.BrokerRecord{Broker: metadata.Broker{ID: id, Epoch: 1, LogDirs: []protocol.UUID{{byte(id)}}}})
	}
	apply(&metadata.TopicRecord{Name: "t", ID: protocol.UUID{3}}, &metadata.PartitionsRecord{TopicID: protocol.UUID{3}, Partitions: []*metadata.Partition{
		{Replicas: []int32{1, 2}, ISR: []int32{1, 2}, Leader: 1, Directories: []protocol.UUID{{1}, disk}},
		{Replicas: []int32{1, 2}, ISR: []int32{1}, Leader: 1},
	}})
	c := New(Options{LocalBroker: 3})
	c.Activate(image)
	is := func(what string, partition int32, leader int32, isr ...int32) {
		t.Helper()
		if p := image.Topic("t").Partitions[partition]; p.Leader != leader || !slices.Equal(p.ISR, isr) {
			t.Fatalf("%s: %+v", what, p)
		}
	}
	heartbeat := func(failed ...protocol.TopicPartition) {
		t.Helper()
		records, _, err := c.Heartbeat(image, metadata.BrokerHeartbeat{ID: 1, Epoch: 1, ImageVersion: image.Version(), FailedReplicas: failed})
		if err != nil {
			t.Fatal(err)
		}
		apply(records...)
	}
	join := func(broker, member int32) error {
		t.Helper()
		p := image.Topic("t").Partitions[0]
		records, results, err := c.AlterPartition(image,
			metadata.AlterPartition{Broker: broker, Epoch: 1, Partitions: []metadata.ISRChange{{TopicID: protocol.UUID{3},
				LeaderEpoch: p.LeaderEpoch, PartitionEpoch: p.PartitionEpoch, ISR: []metadata.ISRMember{{Broker: broker, Epoch: 1}, {Broker: member, Epoch: 1}}}}})
		if err != nil {
			t.Fatal(err)
		}
		apply(records...)
		return results[0].Err
	}
	apply(&metadata.BrokerChangeRecord{ID: 2, Epoch: 1, LogDirs: &[]protocol.UUID{{2}, disk}})
	both := []protocol.TopicPartition{{Topic: "t"}, {Topic: "t", Partition: 1}}
	heartbeat(both...)
	is("with another in sync", 0, 2, 2)
	is("alone in sync", 1, metadata.NoLeader, 1)
	if err := join(2, 1); err != protocol.ErrIneligibleReplica {
		t.Errorf("it comes back into the ISR: %v", err)
	}
	for range 2 {
		records, _ := c.BalanceLeaders(image)
		apply(records...)
		apply(c.electLeaderless(image, image.Broker(2))...)
		heartbeat(both...)
	}
	is("elected again", 1, metadata.NoLeader, 1)
	if image.Topic("t").Partitions[1].LeaderEpoch != 1 {
		t.Errorf("it was elected in between: %+v", image.Topic("t").Partitions[1])
	}
	heartbeat()
	if err := join(2, 1); err != nil {
		t.Errorf("a repaired replica: %v", err)
	}
	is("repaired", 0, 2, 2, 1)

	// A replica in a directory that is gone.
	records, _, err := c.Heartbeat(image, metadata.BrokerHeartbeat{ID: 2, Epoch: 1, ImageVersion: image.Version(), OfflineDirs: []protocol.UUID{disk}})
	if err != nil {
		t.Fatal(err)
	}
	apply(records...)
	is("without a disk", 0, 1, 1)
	if err := join(1, 2); err != protocol.ErrIneligibleReplica {
		t.Errorf("it comes back into the ISR without its disk: %v", err)
	}
}

func TestTopicsAreCreatedWhileABrokerStops(t *testing.T) {
	draft := metadata.NewDraft(metadata.EmptyImage())
	for id := range int32(3) {
		if err := draft.Apply(&metadata.BrokerRecord{Broker: metadata.Broker{ID: id, Epoch: 1, InControlledShutdown: id == 1}}); err != nil {
			t.Fatal(err)
		}
	}
	image, _ := draft.Finish(1)
	c := New(Options{LocalBroker: 0})
	for replicas := int16(1); replicas <= 3; replicas++ {
		_, results := c.CreateTopics(image, metadata.CreateTopics{Topics: []metadata.NewTopic{{Name: "t", Partitions: 20, ReplicationFactor: replicas}}})
		if results[0].Err != nil {
			t.Errorf("%d replicas: %v", replicas, results[0].Err)
		}
	}
}

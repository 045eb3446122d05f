package internaltopic

import (
	"errors"
	"sync/atomic"
	"testing"

	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// A follower goes while a record is being replicated, and the leader stays the same in the next leader epoch. The record is in its
// log, so a coordinator must not get an error that leaves this open. That is not certain if another broker has led the partition in between.
func TestAppendGoesOnInTheNextLeaderEpoch(t *testing.T) {
	logs, err := log.OpenManager(t.Context(), log.ManagerOptions{Dirs: []string{t.TempDir()}, NodeID: 1, NoBackground: true})
	if err != nil {
		t.Fatal(err)
	}
	defer logs.Close(t.Context())
	var isOutdated atomic.Bool
	replicas := replication.NewManager(replication.Options{BrokerID: 1, Logs: logs, IsOutdated: func(string) bool { return isOutdated.Load() }})
	defer replicas.Close()
	s := Storage{Context: &request.Context{NodeID: 1, Replicas: replicas}, Topic: "state"}
	lead := func(epoch int32, isr ...int32) {
		state := &metadata.Partition{Replicas: []int32{1, 2}, ISR: isr, Leader: 1, LeaderEpoch: epoch, PartitionEpoch: epoch}
		asked := []metadata.ReplicaCommand{{TopicPartition: protocol.TopicPartition{Topic: "state"}, TopicID: protocol.UUID{1}, State: state}}
		replicas.Apply(replication.CommandsFor(asked, 1), func(string) replication.TopicSettings {
			return replication.TopicSettings{Log: log.DefaultConfig(), MinInSyncReplicas: 1}
		})
	}
	for _, epochs := range [][2]int32{{0, 1}, {10, 12}} {
		first, next := epochs[0], epochs[1]
		lead(first, 1, 2)
		batch, err := protocol.AppendBatch(nil, protocol.BatchOptions{LeaderEpoch: first}, protocol.Record{Key: []byte("key"), Value: []byte("value")})
		if err != nil {
			t.Fatal(err)
		}
		outcome := make(chan error, 1)
		s.Append(coordinator.Append{LeaderEpoch: first, Batch: batch}, func(_ int64, err error) { outcome <- err })
		if len(outcome) > 0 {
			t.Fatalf("before the record is replicated the append ends with %v", <-outcome)
		}
		isOutdated.Store(true) // as while a change that a hanging disk has held up is applied
		lead(next, 1)
		isOutdated.Store(false)
		if err := <-outcome; (err == nil) != (next == first+1) {
			t.Errorf("the leader epoch has become %d after %d: %v", next, first, err)
		}
	}
}

// storeWithImage is a store that has only an image.
type storeWithImage struct {
	metadata.Store
	image *metadata.Image
}

func (s storeWithImage) Image() *metadata.Image { return s.image }

// A hanging disk holds up a change that leaves partition 0 here, moves partition 1, and leaves partition 2 without a leader.
func TestHeldUpChangeMovesOnlyPartitionsWithAnotherLeader(t *testing.T) {
	draft, id := metadata.NewDraft(metadata.EmptyImage()), protocol.UUID{1}
	var partitions []*metadata.Partition
	for _, leader := range []int32{1, 2, metadata.NoLeader} {
		partitions = append(partitions, &metadata.Partition{Replicas: []int32{1, 2}, ISR: []int32{1, 2}, Leader: leader})
	}
	if err := errors.Join(draft.Apply(&metadata.TopicRecord{Name: "state", ID: id}),
		draft.Apply(&metadata.PartitionsRecord{TopicID: id, Partitions: partitions})); err != nil {
		t.Fatal(err)
	}
	image, _ := draft.Finish(1)
	logs, err := log.OpenManager(t.Context(), log.ManagerOptions{Dirs: []string{t.TempDir()}, NodeID: 1, NoBackground: true})
	if err != nil {
		t.Fatal(err)
	}
	defer logs.Close(t.Context())
	for _, isOutdated := range []bool{false, true} { // without such a change, the coordinator learns of its role before the image has it
		replicas := replication.NewManager(replication.Options{BrokerID: 1, Logs: logs, IsOutdated: func(string) bool { return isOutdated }})
		defer replicas.Close()
		s := Storage{Context: &request.Context{NodeID: 1, Replicas: replicas, Metadata: storeWithImage{image: image}}, Topic: "state"}
		for partition, want := range []bool{false, isOutdated, isOutdated} {
			if got := s.HasMoved(int32(partition)); got != want {
				t.Errorf("outdated %v: partition %d has moved: %v", isOutdated, partition, got)
			}
		}
	}
}

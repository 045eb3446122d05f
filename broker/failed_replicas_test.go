package broker_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/twmb/franz-go/pkg/kadm"
)

// createMoving creates the topic "moving" with one partition on the brokers named. Its segments have room for a few records of produceKB.
func createMoving(t *testing.T, b *brokertest.Broker, brokers ...int32) {
	t.Helper()
	size := "5000"
	_, err := inspect.Store(b).CreateTopics(t.Context(), metadata.CreateTopics{Topics: []metadata.NewTopic{{Name: "moving", Partitions: -1, ReplicationFactor: -1,
		Assignments: []metadata.ReplicaAssignment{{Brokers: brokers}}, Configs: []metadata.ConfigEntry{{Name: "segment.bytes", Value: &size}}}}})
	if err != nil {
		t.Fatal(err)
	}
}

// waitForMoving waits until the metadata of one broker shows the expected state of the partition.
func waitForMoving(t *testing.T, b *brokertest.Broker, what string, holds func(*metadata.Partition) bool) {
	t.Helper()
	testkit.Eventually(t, "the state of the partition", func() error {
		p := inspect.Store(b).Image().Topic("moving").Partitions[0]
		if !holds(p) {
			return fmt.Errorf("%s: %+v", what, p)
		}
		return nil
	})
}

// The leader's log fails, then a follower's, for a reason that does not affect the whole disk. The other replicas continue
// to serve the partition.
func TestReplicaWhoseLogFailedIsReplaced(t *testing.T) {
	brokers := brokertest.StartCluster(t, 3, "broker.heartbeat.interval.ms=50", "min.insync.replicas=1")
	createMoving(t, brokers[0], 1, 2, 3)
	brokertest.AwaitMetadata(t, brokers...)
	produceKB(t, brokers[1], "before", 2, 1)
	fail := func(b *brokertest.Broker) {
		t.Helper()
		dir := filepath.Join(dirOf(t, b, "moving"), "moving-0")
		testkit.Eventually(t, "the directory to be removed", func() bool { return os.RemoveAll(dir) == nil }) // the broker may make a file there at that moment
		produceKB(t, brokers[1], "after", 10, 1)                                                              // the next segment cannot be made
	}
	fail(brokers[0])
	waitForMoving(t, brokers[1], "the leader's log has failed", func(p *metadata.Partition) bool {
		return p.Leader == 2 && slices.Equal(p.ISR, []int32{2, 3})
	})
	fail(brokers[2])
	waitForMoving(t, brokers[1], "a follower's log has failed", func(p *metadata.Partition) bool { return slices.Equal(p.ISR, []int32{2}) })
	ends, err := kadm.NewClient(newClient(t, brokers[1])).ListEndOffsets(t.Context(), "moving")
	if end, ok := ends.Lookup("moving", 0); !ok || end.Offset < 22 {
		t.Errorf("%+v, %v", ends, err)
	}
}

// One of the two data directories of a follower fails while no records are written. The follower has to stay out of the
// ISR. Otherwise the partition would wait for it after a restart of the leader.
func TestFollowerWhoseDiskFailedStaysOutOfTheISR(t *testing.T) {
	brokers := brokertest.StartCluster(t, 3, "broker.heartbeat.interval.ms=50", "min.insync.replicas=1", "log.dirs=first,second",
		"replica.lag.time.max.ms=200", "replica.fetch.wait.max.ms=50") // the leader looks after its followers every 50 ms
	createMoving(t, brokers[2], 1, 2)
	brokertest.AwaitMetadata(t, brokers...)
	produceKB(t, brokers[0], "acknowledged", 10, 1)
	waitForMoving(t, brokers[2], "the directories are not known", func(p *metadata.Partition) bool {
		return !p.Directory(1).IsZero() && !p.Directory(2).IsZero() && len(p.ISR) == 2
	})
	inspect.Broker(brokers[1]).FailDir(dirOf(t, brokers[1], "moving"), syscall.EIO)
	waitForMoving(t, brokers[2], "a follower has no disk", func(p *metadata.Partition) bool { return slices.Equal(p.ISR, []int32{1}) })
	epoch := inspect.Store(brokers[2]).Image().Topic("moving").Partitions[0].PartitionEpoch
	time.Sleep(500 * time.Millisecond) // ten looks of the leader
	if p := inspect.Store(brokers[2]).Image().Topic("moving").Partitions[0]; p.PartitionEpoch != epoch {
		t.Fatalf("the ISR has changed again: %+v", p)
	}
	topics, err := kadm.NewClient(newClient(t, brokers[2])).ListTopics(t.Context(), "moving")
	if err != nil || !slices.Equal(topics["moving"].Partitions[0].OfflineReplicas, []int32{2}) {
		t.Errorf("the metadata for clients is %+v, %v", topics, err)
	}
	brokers[0].Restart()
	waitForMoving(t, brokers[2], "the only replica is back", func(p *metadata.Partition) bool { return p.Leader == 1 })
}

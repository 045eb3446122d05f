package integration

import (
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/twmb/franz-go/pkg/kadm"
)

// The leader's log fails, then a follower's, for a reason that does not affect the whole disk. The other replicas continue
// to serve the partition.
func TestReplicaWhoseLogFailedIsReplaced(t *testing.T) {
	t.Parallel()
	brokers := brokertest.StartCluster(t, 3, "broker.heartbeat.interval.ms=50", "min.insync.replicas=1")
	fixture.CreateMoving(t, brokers[0], 1, 2, 3)
	brokertest.AwaitMetadata(t, brokers...)
	fixture.ProduceKB(t, brokers[1], "before", 2, 1)
	fail := func(b *brokertest.Broker) {
		t.Helper()
		dir := filepath.Join(fixture.DirOf(t, b, "moving"), "moving-0")
		testkit.Eventually(t, "the directory to be removed", func() bool { return os.RemoveAll(dir) == nil }) // the broker may make a file there at that moment
		fixture.ProduceKB(t, brokers[1], "after", 10, 1)                                                      // the next segment cannot be made
	}
	fail(brokers[0])
	fixture.WaitForMoving(t, brokers[1], "the leader's log has failed", func(p *metadata.Partition) bool {
		return p.Leader == 2 && slices.Equal(p.ISR, []int32{2, 3})
	})
	fail(brokers[2])
	fixture.WaitForMoving(t, brokers[1], "a follower's log has failed", func(p *metadata.Partition) bool { return slices.Equal(p.ISR, []int32{2}) })
	ends, err := kadm.NewClient(fixture.NewClient(t, brokers[1])).ListEndOffsets(t.Context(), "moving")
	if end, ok := ends.Lookup("moving", 0); !ok || end.Offset < 22 {
		t.Errorf("%+v, %v", ends, err)
	}
}

// One of the two data directories of a follower fails while no records are written. The follower has to stay out of the
// ISR. Otherwise the partition would wait for it after a restart of the leader.
func TestFollowerWhoseDiskFailedStaysOutOfTheISR(t *testing.T) {
	brokers := brokertest.StartCluster(t, 3, "broker.heartbeat.interval.ms=50", "min.insync.replicas=1", "log.dirs=first,second",
		"replica.lag.time.max.ms=200", "replica.fetch.wait.max.ms=50") // the leader looks after its followers every 50 ms
	fixture.CreateMoving(t, brokers[2], 1, 2)
	brokertest.AwaitMetadata(t, brokers...)
	fixture.ProduceKB(t, brokers[0], "acknowledged", 10, 1)
	fixture.WaitForMoving(t, brokers[2], "the directories are not known", func(p *metadata.Partition) bool {
		return !p.Directory(1).IsZero() && !p.Directory(2).IsZero() && len(p.ISR) == 2
	})
	inspect.Broker(brokers[1]).Parts().Logs.FailDir(fixture.DirOf(t, brokers[1], "moving"), syscall.EIO)
	fixture.WaitForMoving(t, brokers[2], "a follower has no disk", func(p *metadata.Partition) bool { return slices.Equal(p.ISR, []int32{1}) })
	epoch := inspect.Store(brokers[2]).Image().Topic("moving").Partitions[0].PartitionEpoch
	time.Sleep(500 * time.Millisecond) // ten looks of the leader
	if p := inspect.Store(brokers[2]).Image().Topic("moving").Partitions[0]; p.PartitionEpoch != epoch {
		t.Fatalf("the ISR has changed again: %+v", p)
	}
	topics, err := kadm.NewClient(fixture.NewClient(t, brokers[2])).ListTopics(t.Context(), "moving")
	if err != nil || !slices.Equal(topics["moving"].Partitions[0].OfflineReplicas, []int32{2}) {
		t.Errorf("the metadata for clients is %+v, %v", topics, err)
	}
	brokers[0].Restart()
	fixture.WaitForMoving(t, brokers[2], "the only replica is back", func(p *metadata.Partition) bool { return p.Leader == 1 })
}

package integration

import (
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/metadata"
)

// The disk with the only in-sync replica fails and is removed from log.dirs. The partition must stay offline and not start
// again with an empty log.
func TestPartitionOfADirectoryThatFailedAndWasTakenOutStaysOffline(t *testing.T) {
	voters := []string{peers.HoldAddress(t), peers.HoldAddress(t)}
	meta, dirs := [2]string{t.TempDir(), t.TempDir()}, []string{t.TempDir(), t.TempDir()}
	start := func(i int, logDirs string) *brokertest.Broker {
		b, err := brokertest.Open(testkit.QuorumNode(i+1, "broker,controller", voters,
			"broker.heartbeat.interval.ms=50", "metadata.log.dir="+meta[i], "log.dirs="+logDirs)...)
		if err != nil {
			t.Error(err)
			return nil
		}
		t.Cleanup(func() { b.Close() })
		return b
	}
	var other, b *brokertest.Broker
	var starting sync.WaitGroup
	starting.Go(func() { other = start(0, t.TempDir()) })
	starting.Go(func() { b = start(1, strings.Join(dirs, ",")) })
	starting.Wait()
	if t.Failed() {
		t.FailNow()
	}
	partition := func() *metadata.Partition { return inspect.Store(other).Image().Topic("moving").Partitions[0] }
	_, err := inspect.Store(b).CreateTopics(t.Context(), metadata.CreateTopics{Topics: []metadata.NewTopic{{Name: "moving", Partitions: -1, ReplicationFactor: -1,
		Assignments: []metadata.ReplicaAssignment{{Brokers: []int32{2}}}}}})
	if err != nil {
		t.Fatal(err)
	}
	brokertest.AwaitMetadata(t, other, b)
	fixture.ProduceKB(t, b, "old", 3, 1)
	failed, left := fixture.DirOf(t, b, "moving"), dirs[0]
	if failed == left {
		left = dirs[1]
	}
	testkit.Eventually(t, "the directory to be known", func() bool { return !partition().Directory(2).IsZero() })
	inspect.Broker(b).Parts().Logs.FailDir(failed, syscall.EIO)
	testkit.Eventually(t, "the partition to lose its leader", func() bool { return partition().Leader < 0 })
	b.Stop()
	b = start(1, left)
	if b == nil {
		t.FailNow()
	}
	ends, err := fixture.NewAdmin(t, b).ListEndOffsets(t.Context(), "moving")
	if end, ok := ends.Lookup("moving", 0); ok && end.Err == nil {
		t.Errorf("the partition is served from offset %d on: %+v, %v", end.Offset, partition(), err)
	}
}

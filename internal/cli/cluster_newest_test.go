package cli_test

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
)

// A busy broker gets changes of the metadata late. The commands see the changes all the same, even if
// that broker is their bootstrap server.
func TestNewestMetadata(t *testing.T) {
	t.Parallel()
	brokers := brokertest.StartCluster(t, 3)
	o := newOperator(t, brokers)
	o.run(0, "cluster", "status", "--wait", "1m")
	leader := inspect.Store(brokers[0]).(metadata.QuorumStore).Quorum().LeaderID
	late := brokers[leader%3]
	release := make(chan struct{})
	var held atomic.Bool
	t.Cleanup(inspect.Store(late).Subscribe(func(*metadata.Delta, *metadata.Image) {
		if held.Load() {
			<-release
		}
	}))
	held.Store(true)
	t.Cleanup(func() { close(release) })

	// Not by a command, which might ask the late broker to create it.
	if out, err := inspect.Store(brokers[leader-1]).CreateTopics(t.Context(),
		metadata.CreateTopics{Topics: []metadata.NewTopic{{Name: "orders", Partitions: -1, ReplicationFactor: -1, Assignments: []metadata.ReplicaAssignment{
			{Partition: 0, Brokers: []int32{1, 2}}, {Partition: 1, Brokers: []int32{2, 3}}, {Partition: 2, Brokers: []int32{3, 1}}}}}}); err != nil ||
		out[0].Err != nil {
		t.Fatal(err, out)
	}
	beginsLate := newOperator(t, []*brokertest.Broker{late})
	for range 5 {
		beginsLate.expect("3 partitions", beginsLate.run(0, "cluster", "status"))
		beginsLate.expect(`"partitions": 3`, beginsLate.run(0, "cluster", "info", "-o", "json"))
		if out := beginsLate.run(0, "cluster", "brokers", "-o", "json"); strings.Count(out, `"replicas": 2`) != 3 {
			t.Errorf("not the newest:\n%s", out)
		}
	}
}

//go:build long

package faults

import (
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// A consumer can have an offset from the next leader, and metadata from a broker that no longer reaches the controllers.
func TestLeaderWithoutQuorumResetsNoConsumer(t *testing.T) {
	c := cluster.Start(t, cluster.Options{Brokers: 3})
	leader, others := c.Nodes()[0], c.Nodes()[1:]
	if err := leader.CreateTopic("orders", []*cluster.Node{leader}); err != nil {
		t.Fatal(err)
	}
	conn, err := peers.Dial(leader.Addr, "test")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	waitForCode := func(want protocol.ErrorCode) {
		t.Helper()
		testkit.Eventually(t, want.Error(), func() bool {
			_, code, _ := conn.Fetch(protocol.TopicPartition{Topic: "orders"}, 10)
			return code == want
		}, testkit.Within(time.Minute), testkit.Every(200*time.Millisecond))
	}
	waitForCode(protocol.ErrOffsetOutOfRange)
	for _, n := range others {
		n.Kill()
	}
	waitForCode(protocol.ErrNotLeaderOrFollower)
	if err := c.StartNodes(others...); err != nil {
		t.Fatal(err)
	}
	waitForCode(protocol.ErrOffsetOutOfRange)
}

//go:build long

package faults

import (
	"syscall"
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
	if err := leader.CreateTopic("orders", c.Nodes()); err != nil {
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

func TestCommandsWorkWhileABootstrapServerHangs(t *testing.T) {
	c := cluster.Start(t, cluster.Options{Brokers: 3})
	paused := c.Nodes()[0]
	if err := paused.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "the others to fence the broker", func() bool {
		ids, _ := peers.BrokersAt(c.Nodes()[1].Addr)
		return len(ids) == 2
	}, testkit.Within(cluster.WaitTimeout), testkit.Every(time.Second))
	for range 6 {
		if err := c.Command(t.Context(), "cluster", "status"); err != nil {
			t.Fatal(err)
		}
	}
}

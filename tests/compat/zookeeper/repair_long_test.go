//go:build long

package zookeeper_test

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// The only good copy is on a follower, and that follower is Apache Kafka.
func TestLeaderIsRepairedFromAFollowerOfApache(t *testing.T) {
	c := startCluster(t, nil, peers.Apache39OverZK, peers.Barnabas)
	c.CreateTopic("orders", []int32{2, 1})
	c.WaitForLeader("orders", 0, func(id int32) bool { return id == 2 })
	for _, word := range []string{"first", "second", "third"} {
		c.Produce("orders", 1, word)
	}
	if err := c.Brokers[2].Stop(time.Minute); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(c.Brokers[2].DataDir, "orders-0", "00000000000000000000.log")
	original, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	damaged := bytes.Clone(original)
	damaged[65] ^= 1 // in the first record
	if err := os.WriteFile(path, damaged, 0o640); err != nil {
		t.Fatal(err)
	}
	if err := c.Brokers[2].Start(); err != nil {
		t.Fatal(err)
	}
	c.WaitForISR("orders", 1, 1, 2)
	testkit.Eventually(t, "ours to lead again", func() bool {
		c.Admin.ElectLeaders(t.Context(), kadm.ElectPreferredReplica, kadm.TopicsSet{"orders": {0: {}}})
		p, ok := c.Partition("orders", 0)
		return ok && p.Leader == 2
	}, testkit.Within(cluster.WaitTimeout))
	c.CheckRecords("orders")
	if repaired, _ := os.ReadFile(path); !bytes.Equal(repaired, original) {
		t.Error("the segment is not as it was")
	}
}

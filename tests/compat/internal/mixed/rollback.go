package mixed

import (
	"os"
	"os/exec"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// CheckRollbackAfterPowerCut replaces the cluster's only broker, a Barnabas, with Apache Kafka: after a power cut, and after a clean stop.
// With one replica, no other broker can make up for records that Apache Kafka does not find.
func (c *Checker) CheckRollbackAfterPowerCut(apache peers.Kind) {
	n := c.Brokers[1]
	_, err := c.Admin.CreateTopic(c.Context(), 1, 1, nil, "orders")
	c.must(err)
	c.produceUntilPowerCut(n)

	if err := n.Replace(apache, false); err == nil && !n.EndsWithin(cluster.WaitTimeout) {
		c.Fatal("Apache Kafka runs on a directory with a journal")
	}
	// The tests run Apache Kafka 4 without a logger. Its start after the command shows that the journal was the reason.
	if text, err := os.ReadFile(n.LogPath); !apache.IsApache4() && !strings.Contains(string(text), log.JournalDirName+"' is not in the form of") {
		c.Fatalf("Apache Kafka has not named the journal (%v):\n%s", err, text)
	}
	out, err := exec.Command(c.Cluster.Program, "cluster", "apply-journal", n.Disks[0].Dir).CombinedOutput()
	if err != nil || !strings.Contains(string(out), "records restored: 50") {
		c.Fatalf("apply-journal: %v\n%s", err, out)
	}
	// On ZooKeeper, Apache Kafka gives up if the session of the killed broker has not expired yet.
	testkit.Eventually(c.T, "Apache Kafka to start", func() error { return n.Replace(apache, false) }, testkit.Within(cluster.WaitTimeout))
	c.CheckRecords("orders")

	c.must(n.Replace(peers.Barnabas, false))
	c.Produce("orders", 1, "before the clean stop")
	c.must(n.Replace(apache, false))
	c.CheckRecords("orders")
}

// produceUntilPowerCut kills the broker, and takes the last records from the segment of orders. Only the journal has them then.
func (c *Checker) produceUntilPowerCut(n *cluster.Node) {
	c.Produce("orders", 1, "in the segment")
	segment := n.Partitions("orders-0/*.log")[0]
	before, err := os.Stat(segment)
	c.must(err)
	c.Produce("orders", 1, "in the journal")
	n.Kill()
	c.must(os.Truncate(segment, before.Size()))
	c.must(os.RemoveAll(n.Disks[0].Dir + "/.barnabas-progress")) // a reboot makes its notes invalid
}

func (c *Checker) must(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

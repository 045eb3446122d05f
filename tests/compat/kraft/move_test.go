//go:build peers

package kraft_test

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
	"github.com/barnabas-broker/barnabas/tests/compat/internal/mixed"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// Barnabas replaces the controller of a dynamic quorum, whose listener has TLS, passwords and an authorizer. Brokers 1 and 2 run
// all the time and keep their leaderships. Broker 3 is down during the move.
func TestMetadataMovesWhileBrokersRun(t *testing.T) {
	tools.Need(t, "java", "mvn")
	settings := protect(t)
	maps.Copy(settings, map[string]string{"broker.session.timeout.ms": "120000", "broker.heartbeat.interval.ms": "200",
		"auto.leader.rebalance.enable": "false"})
	nodes := cluster.NewForTest(t, cluster.Options{Brokers: 3, Controllers: 1, ControllerKind: peers.Kind(*apache), DynamicQuorum: true,
		Config: settings, JVM: peers.ToolJVM, Configure: func(_ *cluster.Node, o *peers.BrokerOptions) error {
			o.Format = []string{"--standalone"}
			return nil
		}})
	if err := nodes.StartInOrder(); err != nil {
		t.Fatal(err)
	}
	c := &mixedCluster{Checker: mixed.NewChecker(t, nodes), committed: map[string]int64{}}
	c.CreateTopic("orders", []int32{1, 2, 3}, []int32{2, 1, 3})
	if err := c.Brokers[3].Stop(time.Minute); err != nil {
		t.Fatal(err)
	}
	c.WaitForISR("orders", 2, 1, 2)
	c.Produce("orders", 2, "under Apache Kafka")
	c.commitAndTransact("under Apache Kafka")
	open, err := kgo.NewClient(kgo.SeedBrokers(c.Brokers[1].Addr), kgo.TransactionalID("across the move"),
		kgo.TransactionTimeout(10*time.Minute), kgo.DefaultProduceTopic("orders"))
	if err != nil {
		t.Fatal(err)
	}
	defer open.Close()
	if err := open.BeginTransaction(); err != nil {
		t.Fatal(err)
	}
	if err := open.ProduceSync(t.Context(), kgo.StringRecord("across the move")).FirstErr(); err != nil {
		t.Fatal(err)
	}
	before := c.describeLeaders("orders", 2)

	controller := nodes.ControllerNodes()[0]
	controller.Kill()
	c.Produce("orders", 2, "without a controller")
	testkit.Eventually(c.T, "cluster status to show that there is no controller", func() bool {
		out, err := exec.Command(c.Cluster.Program, "cluster", "status", "--bootstrap-server", c.Brokers[1].Addr).CombinedOutput()
		return err == nil && strings.Contains(string(out), "the metadata quorum has no leader")
	}, testkit.Within(cluster.WaitTimeout))
	if err := nodes.StartAs(peers.Barnabas, controller); err != nil {
		t.Fatal(err)
	}
	for id := int32(1); id <= 2; id++ {
		testkit.Eventually(c.T, fmt.Sprintf("broker %d to move", id), func() bool {
			return strings.Contains(c.log(id), "the metadata has moved")
		}, testkit.Within(cluster.WaitTimeout))
	}
	if after := c.describeLeaders("orders", 2); after != before {
		t.Errorf("the leaders were %sand are %s", before, after)
	}
	if err := open.EndTransaction(t.Context(), kgo.TryCommit); err != nil {
		t.Fatal(err)
	}
	c.Sent["across the move"] = true
	c.administrate()
	c.checkGroups(c.Brokers[2].Addr)

	if err := c.Brokers[3].Start(); err != nil {
		t.Fatal(err)
	}
	c.WaitForISR("orders", 2, 1, 2, 3)
	c.checkMirror()
	c.Brokers[2].Kill()
	if err := c.Brokers[2].Start(); err != nil {
		t.Fatal(err)
	}
	c.WaitForLeader("orders", 1, func(id int32) bool { return id != 2 })
	c.WaitForISR("orders", 2, 1, 2, 3)
	c.Produce("orders", 2, "under Barnabas")
	c.CheckRecords("orders")
	if log := c.log(1); strings.Contains(log, "does not follow") || strings.Contains(log, "registered again") {
		t.Errorf("broker 1:\n%s", log)
	}
}

// checkMirror mirrors a topic into brokers that were started under Apache Kafka's controllers. They have the capabilities of the
// store that serves now.
func (c *mixedCluster) checkMirror() {
	source := cluster.Start(c.T, cluster.Options{Brokers: 1, Standalone: true, Program: c.Cluster.Program}).Nodes()[0]
	run := func(address string, args ...string) {
		c.Helper()
		out, err := exec.Command(c.Cluster.Program, append(args, "--bootstrap-server", address)...).CombinedOutput()
		if err != nil {
			c.Fatalf("%v: %v\n%s", args, err, out)
		}
	}
	run(source.Addr, "topic", "create", "mirrored")
	run(c.Brokers[1].Addr, "mirror", "create", "east", "mirrored", "--from", source.Addr, "--execute", "--wait", "2m")
	run(c.Brokers[1].Addr, "mirror", "promote", "east", "--execute", "--wait", "2m")
	run(c.Brokers[1].Addr, "mirror", "delete", "east")
}

// describeLeaders returns the leader and the leader epoch of the first count partitions of a topic.
func (c *mixedCluster) describeLeaders(topic string, count int32) (text string) {
	for n := range count {
		testkit.Eventually(c.T, "the partition to be described", func() bool {
			p, ok := c.Partition(topic, n)
			if ok {
				text += fmt.Sprintf("broker %d in epoch %d; ", p.Leader, p.LeaderEpoch)
			}
			return ok
		}, testkit.Within(cluster.WaitTimeout))
	}
	return text
}

// log returns the log of a broker.
func (c *mixedCluster) log(id int32) string {
	text, err := os.ReadFile(c.Brokers[id].LogPath)
	if err != nil {
		c.Fatal(err)
	}
	return string(text)
}

//go:build peers

package kraft_test

import (
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
	"github.com/barnabas-broker/barnabas/tests/compat/internal/mixed"
)

// Barnabas replaces the controller of a dynamic quorum, whose listener has TLS, passwords and an authorizer. Brokers 1 and 2 run
// all the time and keep their leaderships. Broker 3 is down during the move.
func TestMetadataMovesWhileBrokersRun(t *testing.T) {
	tools.Need(t, "java", "mvn")
	cache, err := peers.OpenCache(io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	ports, err := peers.FreePorts(4)
	if err != nil {
		t.Fatal(err)
	}
	const controller = 4
	c, dir, common := &cluster{mixed.New(t), map[string]int64{}}, t.TempDir(), protect(t)
	maps.Copy(common, map[string]string{"controller.quorum.bootstrap.servers": fmt.Sprint("127.0.0.1:", ports[controller-1]),
		"broker.session.timeout.ms": "120000", "broker.heartbeat.interval.ms": "200", "auto.leader.rebalance.enable": "false"})
	start := func(id int, kind peers.Kind) *peers.Broker {
		t.Helper()
		o := peers.BrokerOptions{Dir: filepath.Join(dir, fmt.Sprint("node-", id)), Port: ports[id-1], Config: peers.BrokerNode(id, ports[id-1], ""),
			Unset: []string{"controller.quorum.voters"}, JVM: peers.ToolJVM}
		if id == controller {
			o.Config, o.Unset, o.Format, o.Import = peers.ControllerNode(id, o.Port, ""), append(o.Unset, "advertised.listeners"), []string{"--standalone"}, true
		}
		delete(o.Config, "controller.quorum.voters")
		maps.Copy(o.Config, common)
		if !kind.IsApache() {
			o.Config["barnabas.admin.listener"] = ""
		}
		node, err := cache.StartBroker(kind, o)
		if err != nil {
			t.Fatal(err, c.Logs())
		}
		t.Cleanup(func() { node.Kill(); node.Close() })
		return node
	}
	old := start(controller, peers.Kind(*apache))
	for id := 1; id <= 3; id++ {
		c.Brokers[int32(id)] = start(id, peers.Barnabas)
	}
	c.Connect(c.Brokers[1].Addr, c.Brokers[2].Addr, c.Brokers[3].Addr)
	c.CreateTopic("orders", []int32{1, 2, 3}, []int32{2, 1, 3})
	if err := c.Brokers[3].Close(); err != nil {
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
		t.Fatal(err, c.Logs())
	}
	if err := open.ProduceSync(t.Context(), kgo.StringRecord("across the move")).FirstErr(); err != nil {
		t.Fatal(err, c.Logs())
	}
	before := c.describeLeaders("orders", 2)

	old.Kill()
	old.Close()
	c.Produce("orders", 2, "without a controller")
	program, err := cache.Barnabas()
	if err != nil {
		t.Fatal(err)
	}
	c.WaitUntil("cluster status to show that there is no controller", func() bool {
		out, err := exec.Command(program, "cluster", "status", "--bootstrap-server", c.Brokers[1].Addr).CombinedOutput()
		return err == nil && strings.Contains(string(out), "the metadata quorum has no leader")
	})
	start(controller, peers.Barnabas)
	for id := int32(1); id <= 2; id++ {
		c.WaitUntil(fmt.Sprintf("broker %d to move", id), func() bool { return strings.Contains(c.log(id), "the metadata has moved") })
	}
	if after := c.describeLeaders("orders", 2); after != before {
		t.Errorf("the leaders were %sand are %s", before, after)
	}
	if err := open.EndTransaction(t.Context(), kgo.TryCommit); err != nil {
		t.Fatal(err, c.Logs())
	}
	c.Sent["across the move"] = true
	c.administrate()
	c.checkGroups(c.Brokers[2].Addr)

	c.Brokers[3] = start(3, peers.Barnabas)
	c.WaitForISR("orders", 2, 1, 2, 3)
	c.checkMirror(cache, program)
	c.Brokers[2].Kill()
	if err := c.Brokers[2].Start(); err != nil {
		t.Fatal(err, c.Logs())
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
func (c *cluster) checkMirror(cache *peers.Cache, program string) {
	source, err := cache.StartBroker(peers.Barnabas, peers.BrokerOptions{Dir: c.TempDir()})
	if err != nil {
		c.Fatal(err)
	}
	defer source.Close()
	run := func(address string, args ...string) {
		c.Helper()
		out, err := exec.Command(program, append(args, "--bootstrap-server", address)...).CombinedOutput()
		if err != nil {
			c.Fatalf("%v: %v\n%s%s", args, err, out, c.Logs())
		}
	}
	run(source.Addr, "topic", "create", "mirrored")
	run(c.Brokers[1].Addr, "mirror", "create", "east", "mirrored", "--from", source.Addr, "--execute", "--wait", "2m")
	run(c.Brokers[1].Addr, "mirror", "promote", "east", "--execute", "--wait", "2m")
	run(c.Brokers[1].Addr, "mirror", "delete", "east")
}

// describeLeaders returns the leader and the leader epoch of the first count partitions of a topic.
func (c *cluster) describeLeaders(topic string, count int32) (text string) {
	for n := range count {
		c.WaitUntil("the partition to be described", func() bool {
			p, ok := c.Partition(topic, n)
			if ok {
				text += fmt.Sprintf("broker %d in epoch %d; ", p.Leader, p.LeaderEpoch)
			}
			return ok
		})
	}
	return text
}

// log returns the log of a broker.
func (c *cluster) log(id int32) string {
	text, err := os.ReadFile(c.Brokers[id].LogPath)
	if err != nil {
		c.Fatal(err)
	}
	return string(text)
}

//go:build peers

package zookeeper_test

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/tests/compat/internal/mixed"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// startCluster starts brokers on one ZooKeeper, in the order of their ids.
func startCluster(t *testing.T, config map[string]string, kinds ...peers.Kind) *mixed.Checker {
	t.Helper()
	tools.Need(t, "java", "mvn")
	settings := map[string]string{"zookeeper.session.timeout.ms": "6000", "offsets.topic.replication.factor": fmt.Sprint(min(3, len(kinds))),
		"auto.leader.rebalance.enable": "false", "replica.lag.time.max.ms": "10000"}
	maps.Copy(settings, config)
	nodes := cluster.NewForTest(t, cluster.Options{Kinds: kinds, Brokers: len(kinds), ZooKeeper: true, ZooKeeperRoot: "/kafka",
		Config: settings, JVM: mixed.JVM})
	if err := nodes.StartInOrder(); err != nil {
		t.Fatal(err)
	}
	return mixed.NewChecker(t, nodes)
}

// A Barnabas serves among Apache's brokers, whose controller directs it: it leads and follows, its partitions move
// away when it dies or stops, and it follows another controller.
func TestBrokerAmongApacheBrokers(t *testing.T) {
	c := startCluster(t, nil, peers.Apache39OverZK, peers.Barnabas, peers.Apache39OverZK)
	c.CreateTopic("orders", []int32{2, 1, 3}, []int32{1, 2, 3}, []int32{3, 2, 1})
	for n, leader := range []int32{2, 1, 3} {
		c.WaitForLeader("orders", int32(n), func(id int32) bool { return id == leader })
	}
	c.Produce("orders", 3, "at first")
	c.CheckRecords("orders")
	c.CheckDescriptionIsAccepted(2, "orders")

	// A topic that is deleted and created again is another one.
	for range 2 {
		c.CreateTopic("temporary", []int32{2, 1}, []int32{3, 2})
		err := c.Client.ProduceSync(context.Background(), &kgo.Record{Topic: "temporary", Value: []byte("v")},
			&kgo.Record{Topic: "temporary", Partition: 1, Value: []byte("v")}).FirstErr()
		if err != nil {
			t.Fatal(err)
		}
		c.Client.PurgeTopicsFromClient("temporary")
		if _, err := c.Admin.DeleteTopics(context.Background(), "temporary"); err != nil {
			t.Fatal(err)
		}
		testkit.Eventually(c.T, "the logs of ours to be deleted", func() bool {
			left, err := filepath.Glob(filepath.Join(c.Brokers[2].DataDir, "temporary-[01]"))
			return err == nil && len(left) == 0
		}, testkit.Within(cluster.WaitTimeout))
	}

	c.Brokers[2].Kill()
	c.WaitForLeader("orders", 0, func(id int32) bool { return id != 2 })
	c.Produce("orders", 3, "without ours")
	if err := c.Brokers[2].Start(); err != nil {
		t.Fatal(err)
	}
	c.WaitForISR("orders", 3, 1, 2, 3)

	c.Brokers[1].Kill() // the controller
	c.WaitForLeader("orders", 1, func(id int32) bool { return id != 1 })
	c.Produce("orders", 3, "without the controller")
	if err := c.Brokers[1].Start(); err != nil {
		t.Fatal(err)
	}
	c.WaitForISR("orders", 3, 1, 2, 3)
	c.CheckRecords("orders")

	if err := c.Brokers[2].Stop(time.Minute); err != nil {
		t.Fatal(err)
	}
	c.WaitForISR("orders", 3, 1, 3)
	c.Produce("orders", 3, "after ours stopped")
	c.CheckRecords("orders")
	log, err := os.ReadFile(c.Brokers[2].LogPath)
	if err != nil || strings.Contains(string(log), " ERROR ") || strings.Contains(string(log), "without having handed over") {
		t.Errorf("the log of ours has errors, %v:\n%s", err, log)
	}
}

// Three Barnabas brokers on one ZooKeeper choose a controller among themselves, and another when it dies.
func TestBrokersOfOursOnZooKeeper(t *testing.T) {
	t.Parallel()
	c := startCluster(t, nil, peers.Barnabas, peers.Barnabas, peers.Barnabas)
	c.CreateTopic("orders", []int32{1, 2, 3}, []int32{2, 3, 1}, []int32{3, 1, 2})
	c.Produce("orders", 3, "at first")
	for id := range c.Brokers {
		if described := c.CheckDescriptionIsAccepted(id, "orders"); described["barnabas.durable"] == nil {
			t.Errorf("broker %d hides barnabas.durable", id)
		}
	}
	for id := int32(1); id <= 3; id++ { // the first is the controller
		c.Brokers[id].Kill()
		c.WaitForLeader("orders", id-1, func(leader int32) bool { return leader != id })
		c.Produce("orders", 3, fmt.Sprint("without ", id))
		if err := c.Brokers[id].Start(); err != nil {
			t.Fatal(err)
		}
		c.WaitForISR("orders", 3, 1, 2, 3)
	}
	c.CheckRecords("orders")
	for id := int32(1); id <= 2; id++ {
		if err := c.Brokers[id].Stop(time.Minute); err != nil {
			t.Fatal(err)
		}
		if id == 1 {
			c.Produce("orders", 3, "after a stop")
		}
	}
	c.CheckRecords("orders")
	for id, b := range c.Brokers {
		log, err := os.ReadFile(b.LogPath)
		if err != nil || strings.Contains(string(log), " ERROR ") || strings.Contains(string(log), "without having handed over") {
			t.Errorf("the log of broker %d has errors, %v:\n%s", id, err, log)
		}
	}
}

// Producing and consuming go on while ZooKeeper is offline for longer than the sessions last, and a broker can stop. When it is back
// everything goes on.
func TestZooKeeperAway(t *testing.T) {
	t.Parallel()
	c := startCluster(t, map[string]string{"zookeeper.session.timeout.ms": "4000"}, peers.Barnabas, peers.Barnabas, peers.Barnabas)
	c.CreateTopic("orders", []int32{1, 2, 3}, []int32{2, 3, 1}, []int32{3, 1, 2})
	c.Produce("orders", 3, "at first")
	c.Cluster.KillZooKeeper()
	for began := time.Now(); time.Since(began) < 10*time.Second; {
		c.Produce("orders", 3, fmt.Sprint("without ZooKeeper, after ", time.Since(began)))
		time.Sleep(500 * time.Millisecond)
	}
	if err := c.Brokers[3].Stop(time.Minute); err != nil {
		t.Fatal(err)
	}
	if err := c.Cluster.StartZooKeeper(); err != nil {
		t.Fatal(err)
	}
	if err := c.Brokers[3].Start(); err != nil {
		t.Fatal(err)
	}
	c.CreateTopic("later", []int32{1, 2, 3})
	c.WaitForISR("orders", 3, 1, 2, 3)
	c.Produce("orders", 3, "at last")
	c.CheckRecords("orders")
}

// A leader that is paused for longer than its ZooKeeper session, and so is replaced, acknowledges nothing when it wakes up. It is the controller
// too, and does not disturb the next one.
func TestPausedLeaderAcknowledgesNothing(t *testing.T) {
	t.Parallel()
	c := startCluster(t, map[string]string{"zookeeper.session.timeout.ms": "4000"}, peers.Barnabas, peers.Barnabas, peers.Barnabas)
	c.CreateTopic("orders", []int32{1, 2, 3})
	c.Produce("orders", 1, "at first")
	conn, err := peers.Dial(c.Brokers[1].Addr, "late")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	syscall.Kill(c.Brokers[1].Pid, syscall.SIGSTOP)
	testkit.Eventually(c.T, "the broker to be paused", func() bool {
		state, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", c.Brokers[1].Pid))
		return err == nil && strings.Contains(string(state), ") T ")
	}, testkit.Within(cluster.WaitTimeout))
	batch, err := protocol.AppendBatch(nil, protocol.BatchOptions{}, protocol.Record{Timestamp: time.Now().UnixMilli(), Value: []byte("to the paused leader")})
	if err != nil {
		t.Fatal(err)
	}
	request := kmsg.NewPtrProduceRequest()
	request.Version, request.Acks, request.TimeoutMillis = 7, 1, 20_000
	request.Topics = []kmsg.ProduceRequestTopic{{Topic: "orders", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}}}
	if err := conn.Send(request); err != nil {
		t.Fatal(err)
	}
	c.WaitForLeader("orders", 0, func(id int32) bool { return id != 1 })
	c.Produce("orders", 1, "to its successor")
	syscall.Kill(c.Brokers[1].Pid, syscall.SIGCONT)
	response := kmsg.NewPtrProduceResponse()
	response.SetVersion(7)
	if err := conn.Receive(response); err == nil && response.Topics[0].Partitions[0].ErrorCode == 0 {
		t.Error("a leader that has been replaced has acknowledged a record")
	}
	c.WaitForISR("orders", 1, 1, 2, 3)
	c.Produce("orders", 1, "together again")
	c.CheckRecords("orders")
}

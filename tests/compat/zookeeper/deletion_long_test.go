//go:build long

package zookeeper_test

import (
	"bytes"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// A topic is deleted while two of its brokers are away: broker 2 is stopped, and broker 3 is paused. Both are removed, and return
// after all when the name has a new topic.
func TestDeletionThatWaitsForABrokerIsReportedAndEnded(t *testing.T) {
	t.Parallel()
	c := startCluster(t, map[string]string{"zookeeper.session.timeout.ms": "4000"}, peers.Barnabas, peers.Barnabas, peers.Barnabas)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	waitForOutput := func(line string, wanted ...string) {
		t.Helper()
		var out []byte
		defer func() { t.Logf("%s:\n%s", line, out) }()
		testkit.Eventually(t, line+" to print "+strings.Join(wanted, ", "), func() bool {
			out, _ = exec.Command(c.Cluster.Program, strings.Fields(line+" -b "+c.Brokers[1].Addr)...).CombinedOutput()
			for _, want := range wanted {
				if !strings.Contains(string(out), want) {
					return false
				}
			}
			return true
		}, testkit.Within(cluster.WaitTimeout), testkit.Every(200*time.Millisecond))
	}
	c.CreateTopic("orders", []int32{2}, []int32{3})
	c.Produce("orders", 2, "old record")
	must(c.Brokers[2].Stop(time.Minute))
	must(c.Brokers[3].Signal(syscall.SIGSTOP))
	testkit.Eventually(t, "the session of broker 3 to expire", func() bool {
		return len(askNode[*kmsg.MetadataResponse](t, c.Brokers[1], &kmsg.MetadataRequest{Version: 4}).Brokers) == 1
	}, testkit.Within(cluster.WaitTimeout))
	deletion := &kmsg.DeleteTopicsRequest{Version: 4, TopicNames: []string{"orders"}, TimeoutMillis: 30_000}
	if code := askNode[*kmsg.DeleteTopicsResponse](t, c.Brokers[1], deletion).Topics[0].ErrorCode; code != 0 {
		t.Fatalf("the deletion gives error %d", code)
	}

	waitForOutput("topic create orders", "'orders' is marked for deletion", "waits for broker 2", "waits for broker 3")
	waitForOutput("cluster status", "waits for broker 2", "orders", "barnabas cluster remove 3 --execute")
	expectOutput(c, "the deletion of 1 topic would no longer wait for broker 2", "", "cluster", "remove", "2")
	expectOutput(c, "the deletion of 1 topic no longer waits for broker 2", "", "cluster", "remove", "2", "3", "--execute")
	expectOutput(c, "orders", "", "topic", "create", "orders", "--partitions", "2")
	waitForOutput("cluster status", "healthy")

	must(c.Brokers[2].Start())
	must(c.Brokers[3].Signal(syscall.SIGCONT))
	testkit.Eventually(t, "both brokers to return", func() bool {
		return len(askNode[*kmsg.MetadataResponse](t, c.Brokers[1], &kmsg.MetadataRequest{Version: 4}).Brokers) == 3
	}, testkit.Within(cluster.WaitTimeout))
	for partition, b := range []*cluster.Node{c.Brokers[2], c.Brokers[3]} {
		fetch := kmsg.NewPtrFetchRequest()
		asked := kmsg.NewFetchRequestTopicPartition()
		asked.Partition, asked.PartitionMaxBytes = int32(partition), 1<<20
		fetch.Version, fetch.ReplicaID = 11, -1
		fetch.Topics = []kmsg.FetchRequestTopic{{Topic: "orders", Partitions: []kmsg.FetchRequestTopicPartition{asked}}}
		if got := askNode[*kmsg.FetchResponse](t, b, fetch).Topics[0].Partitions[0]; got.ErrorCode == 0 || len(got.RecordBatches) > 0 {
			t.Errorf("broker %d responds with error %d and %d bytes of the deleted topic", b.ID, got.ErrorCode, len(got.RecordBatches))
		}
	}

	// The new topic moves to the two brokers. Each keeps its old log beside the new one.
	clear(c.Sent)
	c.Client.PurgeTopicsFromClient("orders")
	c.Produce("orders", 2, "new record")
	_, err := c.Admin.AlterPartitionAssignments(t.Context(), map[string]map[int32][]int32{"orders": {0: {2}, 1: {3}}})
	must(err)
	for partition, id := range []int32{2, 3} {
		c.WaitForLeader("orders", int32(partition), func(leader int32) bool { return leader == id })
		if strays, _ := filepath.Glob(filepath.Join(c.Brokers[id].DataDir, "orders-*-stray")); len(strays) != 1 {
			t.Errorf("broker %d has the stray logs %q", id, strays)
		}
	}
	c.CheckRecords("orders")
	out, err := exec.Command(c.Cluster.Program, "consume", "orders", "--from-beginning", "--exit", "-b", c.Brokers[1].Addr).CombinedOutput()
	if err != nil || bytes.Contains(out, []byte("old record")) {
		t.Errorf("%v: %s", err, out)
	}
}

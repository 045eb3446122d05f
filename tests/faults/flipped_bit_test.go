//go:build peers

package faults

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

func TestFlippedBitOnTheLeaderReachesNoConsumer(t *testing.T) {
	// librdkafka is the client that checks no checksums.
	flipBitsOnTheLeader(t, cluster.Options{}, "librdkafka")
}

func TestEmptiedReplicaCatchesUpBehindAFlippedBitOnTheLeader(t *testing.T) {
	const topic = "payments"
	c := startWithFlippedBits(t, cluster.Options{}, topic)
	follower := c.Nodes()[1]
	must(t, follower.Stop(cluster.WaitTimeout))
	must(t, os.RemoveAll(follower.Partitions(topic + "-0")[0]))
	must(t, follower.Start())
	must(t, c.WaitForReplicas())
	must(t, c.StopNodes(c.Nodes()...))
	must(t, c.CompareReplicas(map[string]int{topic: 1}))
	if _, segment := firstSegment(t, follower, topic); !bytes.Contains(segment, payment(flippedPayment)) {
		t.Error("the emptied replica lacks the payment")
	}
}

const (
	paymentCount   = 2000
	flippedPayment = 700
	intactTopic    = "intact"
)

func payment(i int) []byte { return fmt.Appendf(nil, "payment %06d amount 1000 %0200d", i, 0) }

// flipBitsOnTheLeader gives each client a topic in which one bit of an old record has changed on the leader, broker 1. Each client must
// read all records as they were written, and the replicas must end up equal. The test logs how much longer that takes than the same read
// of an intact topic.
func flipBitsOnTheLeader(t *testing.T, options cluster.Options, clients ...string) {
	c := startWithFlippedBits(t, options, clients...)
	topics := map[string]int{}
	for _, name := range clients {
		client := openPeer(t, c, name)
		readPayments(t, client, intactTopic) // the first read also loads the client's code
		usual := readPayments(t, client, intactTopic)
		if !hasFlippedBit(t, c.Nodes()[0], name) {
			t.Fatalf("the topic of %s was repaired before the client came", name)
		}
		took := readPayments(t, client, name)
		t.Logf("%s is delayed by %v: it reads the damaged topic in %v, and an intact one in %v", name, took-usual, took, usual)
		topics[name] = 1
	}
	must(t, c.StopNodes(c.Nodes()...))
	must(t, c.CompareReplicas(topics))
}

// startWithFlippedBits starts three brokers, fills the topics and intactTopic, and flips a bit of each of the topics on broker 1,
// which leads them.
func startWithFlippedBits(t *testing.T, options cluster.Options, topics ...string) *cluster.Cluster {
	options.Brokers = 3
	options.Config = map[string]string{"barnabas.log.check.bytes.per.second": "0"} // the consumer is to find the damage
	c := cluster.Start(t, options)
	producer, err := kgo.NewClient(c.ClientOptions("payments", kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(12<<10))...)
	must(t, err)
	defer producer.Close()
	creator := c.Nodes()[0]
	if c.ZooKeeper { // only the controller creates topics there, if it is Apache Kafka
		creator, err = c.Controller()
		must(t, err)
	}
	for _, topic := range append([]string{intactTopic}, topics...) {
		must(t, creator.CreateTopic(topic, c.Nodes()))
		var records []*kgo.Record
		for i := range paymentCount {
			records = append(records, &kgo.Record{Topic: topic, Value: payment(i)})
		}
		must(t, producer.ProduceSync(t.Context(), records...).FirstErr())
	}
	// A broker trusts what it has written in the last minutes, so the bit changes while it is stopped.
	leader := c.Nodes()[0]
	must(t, c.WaitForReplicas())
	must(t, leader.Stop(cluster.WaitTimeout))
	for _, topic := range topics {
		path, segment := firstSegment(t, leader, topic)
		segment[bytes.Index(segment, payment(flippedPayment))+len("payment 000700 amount ")] ^= 8
		must(t, os.WriteFile(path, segment, 0o600))
	}
	must(t, leader.Start())
	must(t, c.WaitForReplicas())
	must(t, c.ReturnLeaderships())
	return c
}

func firstSegment(t *testing.T, n *cluster.Node, topic string) (path string, content []byte) {
	path = filepath.Join(n.Partitions(topic + "-0")[0], "00000000000000000000.log")
	content, err := os.ReadFile(path)
	must(t, err)
	return path, content
}

func hasFlippedBit(t *testing.T, n *cluster.Node, topic string) bool {
	_, segment := firstSegment(t, n, topic)
	return bytes.Contains(segment, []byte("amount 9000"))
}

func openPeer(t *testing.T, c *cluster.Cluster, name string) peers.Client {
	all := peers.All()
	peer := all[slices.IndexFunc(all, func(p *peers.Peer) bool { return p.Name == name })]
	client, err := peer.Open(peers.CacheFor(t), c.Addresses()[0], filepath.Join(c.Dir, name+".log"))
	must(t, err)
	t.Cleanup(client.Close)
	return client
}

// readPayments checks that a client with its default settings gets each record once, unchanged and in order. It returns how long that took.
func readPayments(t *testing.T, client peers.Client, topic string) time.Duration {
	began := time.Now()
	records, err := client.Consume("", []string{topic}, paymentCount, cluster.WaitTimeout, "fetch=defaults")
	took := time.Since(began).Round(time.Millisecond)
	if err != nil || len(records) != paymentCount {
		t.Fatalf("%s: %d of %d records: %v", topic, len(records), paymentCount, err)
	}
	for i, r := range records {
		if r.Offset != int64(i) || !bytes.Equal(r.Value, payment(i)) {
			t.Fatalf("%s: record %d is %.30q at offset %d", topic, i, r.Value, r.Offset)
		}
	}
	return took
}

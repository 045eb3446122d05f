// Package mixed has what tests of clusters with brokers of both Barnabas and Apache Kafka share.
package mixed

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// Cluster is brokers of both kinds, by id, and clients that check what is acknowledged.
type Cluster struct {
	*testing.T
	Brokers map[int32]*peers.Broker
	Client  *kgo.Client
	Admin   *kadm.Client
	Sent    map[string]bool // values of records that were acknowledged
}

// New returns a cluster without brokers.
func New(t *testing.T) *Cluster {
	return &Cluster{T: t, Brokers: map[int32]*peers.Broker{}, Sent: map[string]bool{}}
}

// Connect waits until all brokers know each other, and makes the clients.
func (c *Cluster) Connect(addresses ...string) {
	c.Helper()
	WaitForBrokers(c.T, len(addresses), addresses)
	var err error
	c.Client, err = kgo.NewClient(kgo.SeedBrokers(addresses...), kgo.RequiredAcks(kgo.AllISRAcks()), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MetadataMinAge(100*time.Millisecond), kgo.RecordDeliveryTimeout(2*time.Minute))
	if err != nil {
		c.Fatal(err)
	}
	c.Cleanup(c.Client.Close)
	c.Admin = kadm.NewClient(c.Client)
}

// WaitForBrokers waits until the broker at each address knows that there are so many. The last one to start is known to the others a moment after
// it serves, and a client asks any of them and keeps the brokers of its first response.
func WaitForBrokers(t *testing.T, count int, addresses []string, options ...kgo.Opt) {
	t.Helper()
	for _, address := range addresses {
		testkit.Eventually(t, fmt.Sprintf("%d brokers", count), func() error {
			if known, err := brokersAt(t.Context(), address, options); known != count {
				return errors.Join(fmt.Errorf("%s knows %d brokers", address, known), err)
			}
			return nil
		}, testkit.Within(2*time.Minute), testkit.Every(100*time.Millisecond))
	}
}

// brokersAt asks the broker at an address how many there are, by a new client: a client keeps the brokers of its first response.
func brokersAt(ctx context.Context, address string, options []kgo.Opt) (int, error) {
	client, err := kgo.NewClient(slices.Concat(options, []kgo.Opt{kgo.SeedBrokers(address), kgo.RetryTimeout(5 * time.Second)})...)
	if err != nil {
		return 0, err
	}
	defer client.Close()
	cluster, err := kadm.NewClient(client).BrokerMetadata(ctx)
	return len(cluster.Brokers), err
}

// CreateTopic creates a topic with the replicas given, by partition, and waits until all brokers know it.
func (c *Cluster) CreateTopic(name string, replicas ...[]int32) {
	c.Helper()
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic, topic.NumPartitions, topic.ReplicationFactor = name, -1, -1
	for i, r := range replicas {
		topic.ReplicaAssignment = append(topic.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(i), Replicas: r})
	}
	topic.Configs = []kmsg.CreateTopicsRequestTopicConfig{{Name: "min.insync.replicas", Value: kadm.StringPtr("2")}}
	lostResponse := false
	c.WaitUntil("topic "+name+" to be created", func() bool {
		request := kmsg.NewPtrCreateTopicsRequest()
		request.Topics = append(request.Topics, topic)
		response, err := request.RequestWith(context.Background(), c.Client)
		if err != nil {
			lostResponse = true
			return false
		}
		err = kerr.ErrorForCode(response.Topics[0].ErrorCode)
		return err == nil || (lostResponse && err == kerr.TopicAlreadyExists)
	})
	metadata := kmsg.NewPtrMetadataRequest()
	metadata.Version, metadata.Topics = 5, []kmsg.MetadataRequestTopic{{Topic: &name}}
	for id, broker := range c.Brokers {
		c.WaitUntil(fmt.Sprintf("broker %d to know topic %s", id, name), func() bool {
			conn, err := peers.Dial(broker.Addr, "test")
			if err != nil {
				return false
			}
			defer conn.Close()
			response := kmsg.NewPtrMetadataResponse()
			return conn.Call(metadata, response) == nil && len(response.Topics) == 1 &&
				response.Topics[0].ErrorCode == 0 && len(response.Topics[0].Partitions) == len(replicas)
		})
	}
}

// Produce writes records to each partition and waits until all in-sync replicas have them.
func (c *Cluster) Produce(topic string, partitions int32, what string) {
	c.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	var records []*kgo.Record
	for p := range partitions {
		for i := range 50 {
			records = append(records, &kgo.Record{Topic: topic, Partition: p, Value: fmt.Appendf(nil, "%s %d %d", what, p, i)})
		}
	}
	if err := c.Client.ProduceSync(ctx, records...).FirstErr(); err != nil {
		c.Fatalf("produce %s: %v\n%s", what, err, c.Logs())
	}
	for _, r := range records {
		c.Sent[string(r.Value)] = true
	}
}

// CheckRecords reads a topic from the beginning: every acknowledged record must be there once. Records of aborted transactions
// do not count.
func (c *Cluster) CheckRecords(topic string) {
	c.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	reader, err := kgo.NewClient(kgo.SeedBrokers(c.Client.OptValue(kgo.SeedBrokers).([]string)...),
		kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	if err != nil {
		c.Fatal(err)
	}
	defer reader.Close()
	read := map[string]int{}
	for len(read) < len(c.Sent) && ctx.Err() == nil {
		reader.PollFetches(ctx).EachRecord(func(r *kgo.Record) { read[string(r.Value)]++ })
	}
	for value := range c.Sent {
		if read[value] != 1 {
			c.Errorf("%q was read %d times", value, read[value])
		}
	}
	if c.Failed() {
		c.Fatal(c.Logs())
	}
}

// Partition describes one partition; ok is false while no broker responds.
func (c *Cluster) Partition(topic string, partition int32) (p kadm.PartitionDetail, ok bool) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	details, err := c.Admin.ListTopics(ctx, topic)
	if err != nil {
		return p, false
	}
	p, ok = details[topic].Partitions[partition]
	return p, ok
}

// WaitForISR waits until partitions have exactly these replicas in sync.
func (c *Cluster) WaitForISR(topic string, partitions int32, isr ...int32) {
	c.Helper()
	for n := range partitions {
		err := testkit.Poll(context.Background(), fmt.Sprint("the ISR ", isr), func() error {
			p, ok := c.Partition(topic, n)
			slices.Sort(p.ISR)
			if !ok || !slices.Equal(p.ISR, isr) {
				return fmt.Errorf("partition %d has %+v", n, p)
			}
			return nil
		}, testkit.Within(3*time.Minute), testkit.Every(200*time.Millisecond))
		if err != nil {
			c.Fatalf("%v\n%s", err, c.Logs())
		}
	}
}

// WaitForLeader waits until a partition has such a leader.
func (c *Cluster) WaitForLeader(topic string, partition int32, isLeader func(int32) bool) {
	c.Helper()
	c.WaitUntil(fmt.Sprintf("a leader of partition %d", partition), func() bool {
		p, ok := c.Partition(topic, partition)
		return ok && p.Leader >= 0 && isLeader(p.Leader)
	})
}

// WaitUntil is [testkit.Eventually] with the logs of the brokers in the failure message.
func (c *Cluster) WaitUntil(what string, f func() bool) {
	c.Helper()
	if err := testkit.Poll(context.Background(), what, f, testkit.Within(3*time.Minute), testkit.Every(100*time.Millisecond)); err != nil {
		c.Fatalf("%v\n%s", err, c.Logs())
	}
}

// Logs returns the end of each broker's log.
func (c *Cluster) Logs() string {
	var all strings.Builder
	for id, b := range c.Brokers {
		text, _ := os.ReadFile(b.LogPath)
		fmt.Fprintf(&all, "--- broker %d\n%s\n", id, text[max(0, len(text)-6000):])
	}
	return all.String()
}

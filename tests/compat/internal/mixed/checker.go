// Package mixed has the checks that tests of clusters with brokers of both Barnabas and Apache Kafka share.
package mixed

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// JVM are the options of a small broker of Apache Kafka that starts soon.
var JVM = []string{"-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xshare:auto"}

// Checker writes to a cluster, and checks that what was acknowledged stays.
type Checker struct {
	*testing.T
	Cluster *cluster.Cluster
	Brokers map[int32]*cluster.Node // by id
	Client  *kgo.Client
	Admin   *kadm.Client
	Sent    map[string]bool // values of records that were acknowledged
}

// NewChecker waits until all brokers of a running cluster know each other, and creates the clients.
func NewChecker(t *testing.T, running *cluster.Cluster) *Checker {
	t.Helper()
	c := &Checker{T: t, Cluster: running, Brokers: map[int32]*cluster.Node{}, Sent: map[string]bool{}}
	for _, n := range running.Nodes() {
		c.Brokers[n.ID] = n
	}
	addresses := running.Addresses()
	WaitForBrokers(c.T, len(addresses), addresses)
	var err error
	c.Client, err = kgo.NewClient(kgo.SeedBrokers(addresses...), kgo.RequiredAcks(kgo.AllISRAcks()), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MetadataMinAge(100*time.Millisecond), kgo.RecordDeliveryTimeout(2*time.Minute))
	if err != nil {
		c.Fatal(err)
	}
	c.Cleanup(c.Client.Close)
	c.Admin = kadm.NewClient(c.Client)
	return c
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
func (c *Checker) CreateTopic(name string, replicas ...[]int32) {
	c.Helper()
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic, topic.NumPartitions, topic.ReplicationFactor = name, -1, -1
	for i, r := range replicas {
		topic.ReplicaAssignment = append(topic.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(i), Replicas: r})
	}
	topic.Configs = []kmsg.CreateTopicsRequestTopicConfig{{Name: "min.insync.replicas", Value: kadm.StringPtr("2")}}
	lostResponse := false
	testkit.Eventually(c.T, "topic "+name+" to be created", func() bool {
		request := kmsg.NewPtrCreateTopicsRequest()
		request.Topics = append(request.Topics, topic)
		response, err := request.RequestWith(context.Background(), c.Client)
		if err != nil {
			lostResponse = true
			return false
		}
		err = kerr.ErrorForCode(response.Topics[0].ErrorCode)
		return err == nil || (lostResponse && err == kerr.TopicAlreadyExists)
	}, testkit.Within(cluster.WaitTimeout))
	metadata := kmsg.NewPtrMetadataRequest()
	metadata.Version, metadata.Topics = 5, []kmsg.MetadataRequestTopic{{Topic: &name}}
	for id, broker := range c.Brokers {
		testkit.Eventually(c.T, fmt.Sprintf("broker %d to know topic %s", id, name), func() bool {
			conn, err := peers.Dial(broker.Addr, "test")
			if err != nil {
				return false
			}
			defer conn.Close()
			response := kmsg.NewPtrMetadataResponse()
			return conn.Call(metadata, response) == nil && len(response.Topics) == 1 &&
				response.Topics[0].ErrorCode == 0 && len(response.Topics[0].Partitions) == len(replicas)
		}, testkit.Within(cluster.WaitTimeout))
	}
}

// Produce writes records to each partition and waits until all in-sync replicas have them.
func (c *Checker) Produce(topic string, partitions int32, what string) {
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
		c.Fatalf("produce %s: %v", what, err)
	}
	for _, r := range records {
		c.Sent[string(r.Value)] = true
	}
}

// CheckRecords reads a topic from the beginning: every acknowledged record must be there once. Records of aborted transactions
// do not count.
func (c *Checker) CheckRecords(topic string) {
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
		c.FailNow()
	}
}

// Partition describes one partition; ok is false while no broker responds.
func (c *Checker) Partition(topic string, partition int32) (p kadm.PartitionDetail, ok bool) {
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
func (c *Checker) WaitForISR(topic string, partitions int32, isr ...int32) {
	c.Helper()
	for n := range partitions {
		testkit.Eventually(c.T, fmt.Sprint("the ISR ", isr), func() error {
			p, ok := c.Partition(topic, n)
			slices.Sort(p.ISR)
			if !ok || !slices.Equal(p.ISR, isr) {
				return fmt.Errorf("partition %d has %+v", n, p)
			}
			return nil
		}, testkit.Within(3*time.Minute), testkit.Every(200*time.Millisecond))
	}
}

// WaitForLeader waits until a partition has such a leader.
func (c *Checker) WaitForLeader(topic string, partition int32, isLeader func(int32) bool) {
	c.Helper()
	testkit.Eventually(c.T, fmt.Sprintf("a leader of partition %d", partition), func() bool {
		p, ok := c.Partition(topic, partition)
		return ok && p.Leader >= 0 && isLeader(p.Leader)
	}, testkit.Within(cluster.WaitTimeout))
}

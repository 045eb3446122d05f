package integration

import (
	"context"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A broker without a replica of a partition responds that it is not the leader, as Apache Kafka 3.9.2 does. If it responded
// that the partition does not exist, clients would discard the records after a few retries.
func TestBrokerWithoutReplicaReturnsNotLeader(t *testing.T) {
	t.Parallel()
	brokers := brokertest.StartCluster(t, 3)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	admin := kadm.NewClient(fixture.NewClient(t, brokers[0]))
	if _, err := admin.CreateTopic(ctx, 1, 1, nil, "orders"); err != nil {
		t.Fatal(err)
	}
	brokertest.AwaitMetadata(t, brokers...)
	topics, err := admin.ListTopics(ctx, "orders")
	if err != nil {
		t.Fatal(err)
	}
	w := fixture.Dial(t, brokers[topics["orders"].Partitions[0].Leader%3]) // brokers are counted from 1: the next one
	offsets := kmsg.NewListOffsetsRequestTopicPartition()
	offsets.Timestamp = -1
	for partition, want := range []protocol.ErrorCode{protocol.ErrNotLeaderOrFollower, protocol.ErrUnknownTopicOrPartition} {
		n := int32(partition)
		produce, fetch := fixture.ProduceOf("orders", 1, fixture.OneRecord(t, "k", "v")), fixture.FetchOf("orders", 0, 1000)
		produce.Topics[0].Partitions[0].Partition, fetch.Topics[0].Partitions[0].Partition, offsets.Partition = n, n, n
		produce.Version = 10
		produced := w.Call(produce).(*kmsg.ProduceResponse).Topics[0].Partitions[0]
		if n == 0 && produced.CurrentLeader.LeaderID != topics["orders"].Partitions[0].Leader {
			t.Errorf("the response to a produce names %+v as the leader", produced.CurrentLeader)
		}
		for name, code := range map[string]int16{
			"Produce": produced.ErrorCode,
			"Fetch":   w.Call(fetch).(*kmsg.FetchResponse).Topics[0].Partitions[0].ErrorCode,
			"ListOffsets": w.Call(&kmsg.ListOffsetsRequest{Version: 5, ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{{Topic: "orders",
				Partitions: []kmsg.ListOffsetsRequestTopicPartition{offsets}}}}).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0].ErrorCode,
			"OffsetForLeaderEpoch": w.Call(&kmsg.OffsetForLeaderEpochRequest{Version: 3, ReplicaID: -1, Topics: []kmsg.OffsetForLeaderEpochRequestTopic{{Topic: "orders",
				Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{Partition: n}}}}}).(*kmsg.OffsetForLeaderEpochResponse).Topics[0].Partitions[0].ErrorCode,
			"DeleteRecords": w.Call(&kmsg.DeleteRecordsRequest{Version: 1, TimeoutMillis: 1000, Topics: []kmsg.DeleteRecordsRequestTopic{{Topic: "orders",
				Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Partition: n}}}}}).(*kmsg.DeleteRecordsResponse).Topics[0].Partitions[0].ErrorCode,
			"DescribeProducers": w.Call(&kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{{Topic: "orders",
				Partitions: []int32{n}}}}).(*kmsg.DescribeProducersResponse).Topics[0].Partitions[0].ErrorCode,
		} {
			if protocol.ErrorCode(code) != want {
				t.Errorf("%s of partition %d returned %v, want %v", name, n, protocol.ErrorCode(code), want)
			}
		}
	}
}

// If a topic is deleted while a fetch waits for its records, the response says so, as in Apache Kafka. The replica
// disappears shortly before the topic leaves the metadata.
func TestFetchThatWaitsHearsOfTheDeletion(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	client, err := kgo.NewClient(kgo.SeedBrokers(b.Address()))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	admin := kadm.NewClient(client)
	for range 10 {
		if _, err := admin.CreateTopic(t.Context(), 1, 1, nil, "orders"); err != nil {
			t.Fatal(err)
		}
		w := fixture.Dial(t, b)
		fetch := fixture.FetchOf("orders", 0, 1000)
		fetch.MaxWaitMillis = 60_000
		reads := &inspect.Broker(b).Metrics.Fetches
		before := reads.Load()
		w.Send(fetch)
		testkit.Eventually(t, "the fetch to read the partition", func() bool { return reads.Load() > before })
		if _, err := admin.DeleteTopic(t.Context(), "orders"); err != nil {
			t.Fatal(err)
		}
		response := w.ResponseTo(fetch, w.CorrelationID).(*kmsg.FetchResponse)
		if code := protocol.ErrorCode(response.Topics[0].Partitions[0].ErrorCode); code != protocol.ErrUnknownTopicOrPartition {
			t.Fatalf("got %v", code)
		}
	}
}

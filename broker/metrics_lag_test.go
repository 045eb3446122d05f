package broker_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/base/exposition/prom"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A scrape with the committed offsets of 1,000 groups in 100 partitions each. Prometheus scrapes every 15 s to every
// minute, so 150 ms of CPU time are at most one hundredth of a core.
func BenchmarkScrapeOfConsumerLag(b *testing.B) {
	broker := brokertest.Start(b, "offsets.topic.num.partitions=5")
	cl, err := kgo.NewClient(kgo.SeedBrokers(broker.Address()))
	if err != nil {
		b.Fatal(err)
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	adm := kadm.NewClient(cl)
	if _, err := adm.CreateTopic(ctx, 100, 1, nil, "orders"); err != nil {
		b.Fatal(err)
	}
	offsets := kadm.Offsets{}
	for p := range int32(100) {
		offsets.Add(kadm.Offset{Topic: "orders", Partition: p, At: 0, LeaderEpoch: -1})
	}
	for group := range 1000 {
		if err := adm.CommitAllOffsets(ctx, fmt.Sprintf("billing-%d", group), offsets); err != nil {
			b.Fatal(err)
		}
	}
	size, began := 0, cpuTime(b)
	for b.Loop() {
		var out prom.Samples
		inspect.Broker(broker).WriteMetrics(out.Writer(), true)
		size = len(out.Bytes())
	}
	b.ReportMetric((cpuTime(b)-began)/1e6/float64(b.N), "cpu-ms/op")
	b.ReportMetric(float64(size)/1e6, "MB")
}

// Each partition with a committed offset has a lag, which comes from the high watermark of its leader. This also holds if
// the broker that coordinates the group has no replica of the partition.
func TestConsumerLagComesFromLeaders(t *testing.T) {
	brokers := brokertest.StartCluster(t, 3, "share.coordinator.state.topic.num.partitions=3")
	cl, err := kgo.NewClient(kgo.SeedBrokers(brokers[0].Address()), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	adm := kadm.NewClient(cl)
	if _, err := adm.CreateTopic(t.Context(), 6, 1, nil, "orders"); err != nil {
		t.Fatal(err)
	}
	brokertest.AwaitMetadata(t, brokers...)
	offsets := kadm.Offsets{}
	for p := range int32(6) {
		offsets.Add(kadm.Offset{Topic: "orders", Partition: p, At: 1, LeaderEpoch: -1})
		for range p + 1 {
			if err := cl.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Partition: p, Value: []byte("v")}).FirstErr(); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := adm.CommitAllOffsets(t.Context(), "billing", offsets); err != nil {
		t.Fatal(err)
	}
	checkLagOfShareGroup(t, brokers, cl)
	var out prom.Samples
	for _, b := range brokers {
		inspect.Broker(b).WriteMetrics(out.Writer(), false)
	}
	for p := range 6 {
		want := fmt.Sprintf(`kafka_consumergroup_lag{consumergroup="billing",partition="%d",topic="orders"} %d`+"\n", p, p)
		if !strings.Contains(string(out.Bytes()), want) {
			t.Errorf("there is no %s", want)
		}
	}
}

// checkLagOfShareGroup sets a share group to offset 1 of each partition. Its states are spread over the brokers.
func checkLagOfShareGroup(t *testing.T, brokers []*brokertest.Broker, cl *kgo.Client) {
	set := &kmsg.AlterShareGroupOffsetsRequest{GroupID: "workers", Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{{Topic: "orders"}}}
	for p := range int32(6) {
		set.Topics[0].Partitions = append(set.Topics[0].Partitions, kmsg.AlterShareGroupOffsetsRequestTopicPartition{Partition: p, StartOffset: 1})
	}
	testkit.Eventually(t, "the lag of the share group", func() error {
		if _, err := set.RequestWith(t.Context(), cl); err != nil {
			return err
		}
		var out prom.Samples
		for _, b := range brokers {
			inspect.Broker(b).WriteMetrics(out.Writer(), false)
		}
		text := string(out.Bytes())
		for p := range 6 {
			want := fmt.Sprintf(`kafka_consumergroup_lag{consumergroup="workers",partition="%d",topic="orders"} %d`+"\n", p, p)
			if !strings.Contains(text, want) {
				return fmt.Errorf("there is no %s", want)
			}
		}
		return nil
	}, testkit.Every(100*time.Millisecond))
}

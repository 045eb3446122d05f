//go:build peers

package kraft_test

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// shareSettings give __share_group_state partitions on both brokers.
var shareSettings = map[string]string{"share.coordinator.state.topic.num.partitions": "2", "share.coordinator.state.topic.replication.factor": "2",
	"share.coordinator.state.topic.min.isr": "1"}

// shareStates has a share group read partitions that our broker leads. Apache Kafka keeps the states of about half of them.
// Each partition has its own start offset, so a state that is taken for that of another partition shows.
func (c *mixedCluster) shareStates() {
	c.Helper()
	const group, topics, partitions, records = "workers", 6, 2, 12
	ctx, cancel := context.WithTimeout(c.Context(), 3*time.Minute)
	defer cancel()
	producer, err := kgo.NewClient(kgo.SeedBrokers(c.Brokers[2].Addr), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		c.Fatal(err)
	}
	defer producer.Close()
	set, describe := kmsg.NewPtrAlterShareGroupOffsetsRequest(), kmsg.NewPtrDescribeShareGroupOffsetsRequest()
	set.GroupID, describe.Groups = group, []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: group}}
	var names []string
	var written []*kgo.Record
	starts, unread := map[string]int64{}, 0
	for i := range topics {
		name := fmt.Sprint("jobs-", i)
		c.CreateTopic(name, []int32{2, 1}, []int32{2, 1})
		topic := kmsg.AlterShareGroupOffsetsRequestTopic{Topic: name}
		for p := range int32(partitions) {
			start := int64(len(starts))
			starts[fmt.Sprint(name, "/", p)] = start
			unread += records - int(start)
			topic.Partitions = append(topic.Partitions, kmsg.AlterShareGroupOffsetsRequestTopicPartition{Partition: p, StartOffset: start})
			for range records {
				written = append(written, &kgo.Record{Topic: name, Partition: p})
			}
		}
		names, set.Topics = append(names, name), append(set.Topics, topic)
		describe.Groups[0].Topics = append(describe.Groups[0].Topics, kmsg.DescribeShareGroupOffsetsRequestGroupTopic{Topic: name, Partitions: []int32{0, 1}})
	}
	if err := producer.ProduceSync(ctx, written...).FirstErr(); err != nil {
		c.Fatal(err)
	}
	testkit.Eventually(c.T, "the start offsets to be set", func() bool {
		resp, err := set.RequestWith(ctx, c.Client)
		if err != nil || resp.ErrorCode != 0 {
			return false
		}
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				if p.ErrorCode != 0 {
					return false
				}
			}
		}
		return true
	}, testkit.Within(cluster.WaitTimeout))

	testkit.Eventually(c.T, "our broker to know all start offsets", func() bool {
		resp, err := describe.RequestWith(ctx, producer.SeedBrokers()[0])
		if err != nil {
			return false
		}
		known := 0
		for _, t := range resp.Groups[0].Topics {
			for _, p := range t.Partitions {
				if p.ErrorCode == 0 && p.StartOffset < 0 {
					continue // the coordinator is not known yet
				}
				if want := starts[fmt.Sprint(t.Topic, "/", p.Partition)]; p.ErrorCode != 0 || p.StartOffset != want {
					c.Errorf("%s-%d starts at %d, error %d, want %d", t.Topic, p.Partition, p.StartOffset, p.ErrorCode, want)
				}
				known++
			}
		}
		return known == len(starts) || c.Failed()
	}, testkit.Within(cluster.WaitTimeout))

	member, err := kgo.NewClient(kgo.SeedBrokers(c.Brokers[2].Addr), kgo.ConsumeTopics(names...), kgo.ShareGroup(group))
	if err != nil {
		c.Fatal(err)
	}
	defer member.Close()
	seen := map[string]bool{}
	for len(seen) < unread && !c.Failed() {
		member.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
			if start := starts[fmt.Sprint(r.Topic, "/", r.Partition)]; r.Offset < start {
				c.Errorf("%s-%d starts at %d, and offset %d is delivered", r.Topic, r.Partition, start, r.Offset)
			}
			seen[fmt.Sprint(r.Topic, "/", r.Partition, "/", r.Offset)] = true
		})
		if ctx.Err() != nil {
			c.Fatalf("%d of %d records are delivered", len(seen), unread)
		}
	}
}

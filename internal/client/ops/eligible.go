package ops

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/protocol"
)

// EligibleReplicas are the two lists of KIP-966 for one partition.
type EligibleReplicas struct {
	Leaders, LastKnown []int32
}

// DescribeEligibleReplicas returns the lists of all partitions of some topics. The brokers must know DescribeTopicPartitions.
func DescribeEligibleReplicas(ctx context.Context, from kmsg.Requestor, names []string) (map[protocol.TopicPartition]EligibleReplicas, error) {
	lists := map[protocol.TopicPartition]EligibleReplicas{}
	err := WalkPartitions(ctx, from, names, func(t *kmsg.DescribeTopicPartitionsResponseTopic) {
		for _, p := range t.Partitions {
			lists[protocol.TopicPartition{Topic: *t.Topic, Partition: p.Partition}] = EligibleReplicas{p.EligibleLeaderReplicas, p.LastKnownELR}
		}
	})
	return lists, err
}

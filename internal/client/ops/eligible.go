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
	r := kmsg.NewPtrDescribeTopicPartitionsRequest()
	lists := map[protocol.TopicPartition]EligibleReplicas{}
	for _, name := range names {
		r.Topics = append(r.Topics, kmsg.DescribeTopicPartitionsRequestTopic{Topic: name})
	}
	for isMore := len(names) > 0; isMore; {
		resp, err := r.RequestWith(ctx, from)
		if err != nil {
			return nil, err
		}
		for _, t := range resp.Topics {
			if t.Topic == nil {
				continue
			}
			for _, p := range t.Partitions {
				lists[protocol.TopicPartition{Topic: *t.Topic, Partition: p.Partition}] = EligibleReplicas{p.EligibleLeaderReplicas, p.LastKnownELR}
			}
		}
		next := resp.NextCursor
		isMore = next != nil
		if isMore {
			r.Cursor = &kmsg.DescribeTopicPartitionsRequestCursor{Topic: next.Topic, Partition: next.Partition}
		}
	}
	return lists, nil
}

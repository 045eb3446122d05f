package ops

import (
	"context"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/protocol"
)

// LogDirs has the data directories of brokers, by id.
type LogDirs map[int32][]kmsg.DescribeLogDirsResponseDir

// ReadLogDirs asks brokers for their data directories, with the replicas of some partitions. A nil set means all partitions, and an
// empty one none. Only the rejection of a broker is an [Error].
func ReadLogDirs(ctx context.Context, client Client, brokers []int32, partitions kadm.TopicsSet) (LogDirs, Unreported) {
	return CollectReports(ctx, client, brokers, describeLogDirs, partitions)
}

func describeLogDirs(ctx context.Context, broker kmsg.Requestor, partitions kadm.TopicsSet) ([]kmsg.DescribeLogDirsResponseDir, error) {
	req := kmsg.NewPtrDescribeLogDirsRequest()
	if partitions != nil {
		req.Topics = mapSlice(partitions.Sorted(), func(t kadm.TopicPartitions) kmsg.DescribeLogDirsRequestTopic {
			return kmsg.DescribeLogDirsRequestTopic{Topic: t.Topic, Partitions: t.Partitions}
		})
	}
	resp, err := req.RequestWith(ctx, broker)
	if err != nil {
		return nil, err
	}
	return resp.Dirs, ResponseError(resp.ErrorCode, nil, "cannot read log directories")
}

// ReplicaSizes returns the size of each replica, by partition and broker. A replica that moves to another directory of its broker
// counts once, with the larger of its two copies.
func (d LogDirs) ReplicaSizes() map[protocol.TopicPartition]map[int32]int64 {
	sizes := map[protocol.TopicPartition]map[int32]int64{}
	for id := range d {
		for _, dir := range d[id] {
			for _, t := range dir.Topics {
				for _, p := range t.Partitions {
					name := protocol.TopicPartition{Topic: t.Topic, Partition: p.Partition}
					if sizes[name] == nil {
						sizes[name] = map[int32]int64{}
					}
					sizes[name][id] = max(sizes[name][id], p.Size)
				}
			}
		}
	}
	return sizes
}

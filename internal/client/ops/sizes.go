package ops

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// SetSizes records the size of each partition, for the plans that take sizes into account.
func (s *State) SetSizes(sizes map[protocol.TopicPartition]int64) {
	for i := range s.Partitions {
		p := &s.Partitions[i]
		p.Size = sizes[p.Name()]
	}
}

// PartitionSizes returns the size of each partition and the free disk space of each broker. Brokers that do not respond are
// left out.
func (c *Cluster) PartitionSizes(ctx context.Context) (sizes map[protocol.TopicPartition]int64, room map[int32]int64, err error) {
	replicas, dirs, err := c.ReplicaSizes(ctx)
	room = map[int32]int64{}
	for id := range dirs {
		for _, free := range dirs[id] {
			room[id] += free
		}
	}
	return LargestReplicas(replicas), room, err
}

// LargestReplicas returns the size of the largest replica of each partition.
func LargestReplicas(replicas map[protocol.TopicPartition]map[int32]int64) map[protocol.TopicPartition]int64 {
	sizes := map[protocol.TopicPartition]int64{}
	for name, byBroker := range replicas {
		sizes[name] = largest(byBroker)
	}
	return sizes
}

// ReplicaSizes is like PartitionSizes, but returns the size of each replica and the free space of each data directory.
func (c *Cluster) ReplicaSizes(ctx context.Context) (sizes map[protocol.TopicPartition]map[int32]int64, room map[int32][]int64, err error) {
	ctx, cancel := context.WithTimeout(ctx, BrokerTimeout)
	defer cancel()
	sizes, room = map[protocol.TopicPartition]map[int32]int64{}, map[int32][]int64{}
	for _, shard := range c.client.RequestSharded(ctx, kmsg.NewPtrDescribeLogDirsRequest()) {
		if shard.Err != nil {
			continue // the broker is unreachable
		}
		resp := shard.Resp.(*kmsg.DescribeLogDirsResponse)
		if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
			return nil, nil, wrapError(err, "cannot read log directories")
		}
		for _, dir := range resp.Dirs {
			if dir.ErrorCode == 0 && dir.UsableBytes >= 0 {
				room[shard.Meta.NodeID] = append(room[shard.Meta.NodeID], dir.UsableBytes)
			}
			for _, t := range dir.Topics {
				for _, p := range t.Partitions {
					name := protocol.TopicPartition{Topic: t.Topic, Partition: p.Partition}
					if sizes[name] == nil {
						sizes[name] = map[int32]int64{}
					}
					sizes[name][shard.Meta.NodeID] = max(sizes[name][shard.Meta.NodeID], p.Size)
				}
			}
		}
	}
	return sizes, room, nil
}

// BytesLeft returns how many bytes the out-of-sync replicas of the partitions must still copy to reach the size of the
// largest replica. It relies on the sizes that the brokers report.
func (c *Cluster) BytesLeft(ctx context.Context, partitions []*Partition) (left int64, err error) {
	replicas, _, err := c.ReplicaSizes(ctx)
	for _, p := range partitions {
		sizes := replicas[p.Name()]
		for _, id := range Without(p.Replicas, p.ISR) {
			left += largest(sizes) - sizes[id]
		}
	}
	return left, err
}

func largest(sizes map[int32]int64) (most int64) {
	for _, n := range sizes {
		most = max(most, n)
	}
	return most
}

// The load of a partition is the bytes that producers have written to it in the last loadWindow.
const loadWindow = time.Hour

// SetLoads estimates the loads of partitions from their sizes and the timestamps of their records. It needs no recorded
// metrics, so it works with any Kafka broker. If the offsets of any partition cannot be read, it sets no loads at all,
// because that partition would wrongly appear idle.
func (c *Cluster) SetLoads(ctx context.Context, s *State, now time.Time) error {
	var names []protocol.TopicPartition
	for _, p := range s.Partitions {
		if p.Size == 0 {
			continue
		}
		if !s.IsLive(p.Leader) {
			return fmt.Errorf("%s-%d has no leader", p.Topic, p.Partition)
		}
		names = append(names, p.Name())
	}
	ctx, cancel := context.WithTimeout(ctx, 3*BrokerTimeout)
	defer cancel()
	starts := ListOffsets(ctx, c.client, names, EarliestOffset)
	recent := ListOffsets(ctx, c.client, names, now.Add(-loadWindow).UnixMilli())
	ends := ListOffsets(ctx, c.client, names, LatestOffset)
	loads := make([]int64, len(s.Partitions))
	for i, p := range s.Partitions {
		if p.Size == 0 {
			continue
		}
		start, first, end := starts[p.Name()], recent[p.Name()], ends[p.Name()]
		if err := cmp.Or(start.Err, first.Err, end.Err); err != nil {
			return fmt.Errorf("%s: %w", p.Name(), err)
		}
		if start.Offset <= first.Offset && first.Offset < end.Offset {
			loads[i] = int64(float64(p.Size) * float64(end.Offset-first.Offset) / float64(end.Offset-start.Offset))
		}
	}
	for i := range s.Partitions {
		s.Partitions[i].Load = loads[i]
	}
	return nil
}

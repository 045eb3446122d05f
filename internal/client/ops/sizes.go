package ops

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/barnabas-broker/barnabas/protocol"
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
	brokers, _ := BrokerIDs(ctx, c.client) // after an error no broker responds
	dirs, unreported := ReadLogDirs(ctx, c.client, brokers, nil)
	for _, err := range unreported {
		if rejection, isResponse := errors.AsType[*Error](err); isResponse {
			return nil, nil, rejection
		}
	}
	room = map[int32][]int64{}
	for id := range dirs {
		for _, dir := range dirs[id] {
			if dir.ErrorCode == 0 && dir.UsableBytes >= 0 {
				room[id] = append(room[id], dir.UsableBytes)
			}
		}
	}
	return dirs.ReplicaSizes(), room, nil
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

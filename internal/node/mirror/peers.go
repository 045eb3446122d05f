package mirror

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// peer returns the client for another broker of this cluster.
func (s *Service) peer(id int32) kmsg.Requestor { return s.Peers.Broker(id).Within(requestTimeout / 4) }

func (l *link) localOffsets(ctx context.Context, image *metadata.Image, partitions map[protocol.TopicPartition]bool,
	isolation int8) map[protocol.TopicPartition]int64 {
	return l.listLocalOffsets(ctx, image, partitions, log.TimestampLatest, isolation)
}

// listLocalOffsets asks the leaders of this cluster for high watermarks, or with readCommitted for last stable offsets.
// With log.TimestampEarliest it asks for log start offsets.
// The partitions of a leader that does not respond are missing.
//
// A new leader is left out until it has caught up with its epoch, because its high watermark may be too low. An offset
// that was lowered to it would make its group repeat work for no reason.
func (s *Service) listLocalOffsets(ctx context.Context, image *metadata.Image,
	partitions map[protocol.TopicPartition]bool, timestamp int64, isolation int8) map[protocol.TopicPartition]int64 {
	found, remote := map[protocol.TopicPartition]int64{}, map[int32]map[protocol.TopicPartition]int32{}
	var hosted []*replication.Partition
	for tp := range partitions {
		hosted = append(hosted, s.Replicas.Get(tp.Topic, tp.Partition))
	}
	brief, cancel := context.WithTimeout(ctx, requestTimeout/4) // as for the other leaders
	defer cancel()
	confirmation := s.Replicas.Confirm(brief, hosted...)
	for tp := range partitions {
		if p := image.Partition(tp); p.Leader != s.NodeID {
			putNested(remote, p.Leader, tp, p.LeaderEpoch)
			continue
		}
		l, err := s.leaderLogOf(image.Topic(tp.Topic), tp.Partition)
		if err != nil || confirmation.CheckEnd(l.partition) != nil {
			continue
		}
		switch {
		case timestamp == log.TimestampEarliest:
			found[tp] = l.LogStartOffset()
		case isolation == readCommitted:
			found[tp] = l.LastStableOffset()
		default:
			found[tp] = l.HighWatermark()
		}
	}
	delete(remote, metadata.NoLeader)
	for leader, epochs := range remote {
		resp, err := listOffsetsRequest(epochs, timestamp, isolation).RequestWith(ctx, s.peer(leader))
		if err != nil {
			continue
		}
		listed := map[protocol.TopicPartition]listedOffset{}
		_ = addListed(listed, resp) // the partitions with errors are left out
		for tp, o := range listed {
			found[tp] = o.Offset
		}
	}
	return found
}

package admin

import (
	"cmp"
	"context"
	"slices"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// HandleDeleteRecords serves API key 21, v0-v2 (KIP-107). It raises the log start offset, and waits until all replicas on
// live brokers have raised theirs. Needs Delete on each topic.
func (h *Handlers) HandleDeleteRecords(r *network.Request) {
	req := r.Msg.(*kmsg.DeleteRecordsRequest)
	resp := kmsg.NewPtrDeleteRecordsResponse()
	asked := dedupeRequestedPartitions(func(yield func(protocol.TopicPartition, int64) bool) {
		for _, t := range req.Topics {
			for _, p := range t.Partitions {
				if !yield(protocol.TopicPartition{Topic: t.Topic, Partition: p.Partition}, p.Offset) {
					return
				}
			}
		}
	})
	var deletions []*recordDeletion
	for t, topic := range asked {
		out := kmsg.NewDeleteRecordsResponseTopic()
		out.Topic, out.Partitions = topic.name, make([]kmsg.DeleteRecordsResponseTopicPartition, len(topic.partitions))
		resp.Topics = append(resp.Topics, out)
		for i, p := range topic.partitions {
			out := &resp.Topics[t].Partitions[i]
			out.Partition, out.LowWatermark = p.index, -1
			d, err := h.checkRecordDeletion(r, topic.name, p.index, p.value)
			if err != nil {
				out.ErrorCode = request.ErrorCode(err)
				continue
			}
			d.out = out
			deletions = append(deletions, d)
		}
	}
	h.waitForCommand(r, req.TimeoutMillis, func(ctx context.Context) {
		h.awaitFollowerDeletions(ctx, deleteRecords(h.deleteRemoteRecords(ctx, deletions)))
	})
	r.Reply(resp)
}

// recordDeletion is a partition whose leader deletes the records below offset. Its followers may not have deleted them yet.
type recordDeletion struct {
	partition   *replication.Partition
	log         *log.Log
	leaderEpoch int32
	offset      int64
	out         *kmsg.DeleteRecordsResponseTopicPartition
}

// checkRecordDeletion checks that records of a partition may be deleted, and that this broker leads it.
func (h *Handlers) checkRecordDeletion(r *network.Request, topic string, n int32, offset int64) (*recordDeletion, error) {
	if !h.Authorize(r, acl.Delete, acl.Topic(topic)) {
		return nil, protocol.ErrTopicAuthorizationFailed
	}
	partition, err := h.HostedPartition(topic, n)
	if err != nil {
		return nil, err
	}
	if metadata.IsInternal(topic) {
		return nil, protocol.ErrInvalidTopicException
	}
	l, role, err := partition.Leader(-1)
	if err != nil {
		return nil, err
	}
	cfg := l.Config()
	isOnlyCompacted := cfg.Compact && !cfg.Delete // an empty cleanup.policy only turns retention off (KIP-1161)
	if isOnlyCompacted || cfg.Mirror {
		return nil, protocol.ErrPolicyViolation
	}
	highWatermark := l.HighWatermark()
	if offset < -1 || offset > highWatermark {
		return nil, protocol.ErrOffsetOutOfRange
	}
	if offset == -1 {
		offset = highWatermark
	}
	return &recordDeletion{partition: partition, log: l, leaderEpoch: role.LeaderEpoch, offset: offset}, nil
}

// deleteRemoteRecords raises the start offsets of tiered partitions in the metadata. It completes the deletions that fail, and returns
// all others.
func (h *Handlers) deleteRemoteRecords(ctx context.Context, deletions []*recordDeletion) []*recordDeletion {
	var tiered []*recordDeletion
	var changes []metadata.RemoteLogChange
	for _, d := range deletions {
		id := metadata.PartitionID{TopicID: d.partition.TopicID, Partition: d.partition.Partition}
		if d.log.Config().RemoteStorage && d.offset > h.Image().RemoteLog(id).StartOffset {
			tiered = append(tiered, d)
			r := metadata.RemoteLogRecord{PartitionID: id, StartOffset: max(d.offset, d.log.LogStartOffset())} // it may create the remote log
			changes = append(changes, metadata.RemoteLogChange{LeaderEpoch: d.leaderEpoch, RemoteLogRecord: r})
		}
	}
	if len(changes) == 0 {
		return deletions
	}
	results, err := h.Metadata.ChangeRemoteLogs(ctx, changes) // other stores reject this: their remote segments are those of Apache Kafka's plugin
	if err != nil {
		results = make([]error, len(changes))
	}
	for i, d := range tiered {
		d.out.ErrorCode = request.ErrorCode(cmp.Or(err, results[i]))
	}
	return slices.DeleteFunc(deletions, func(d *recordDeletion) bool { return d.out.ErrorCode != 0 })
}

// deleteRecords raises the log start offsets together, so that they share one write to the disk. It completes the deletions
// that fail, and returns the others.
func deleteRecords(deletions []*recordDeletion) (done []*recordDeletion) {
	changes := make([]log.StartChange, len(deletions))
	for i, d := range deletions {
		changes[i] = log.StartChange{Log: d.log, Offset: d.offset}
	}
	log.RaiseLocalStartOffsets(changes)
	for i, d := range deletions {
		d.partition.Wake() // waiting consumers may be below the new log start offset, and followers have to delete the records too
		if err := changes[i].Err; err != nil {
			d.out.ErrorCode = request.ErrorCode(err)
		} else {
			done = append(done, d)
		}
	}
	return done
}

// awaitFollowerDeletions waits for the followers and fills in the results.
func (h *Handlers) awaitFollowerDeletions(ctx context.Context, deletions []*recordDeletion) {
	changed := make(chan struct{}, 1)
	for _, d := range deletions {
		defer d.partition.WatchLowWatermark(func() {
			select {
			case changed <- struct{}{}:
			default:
			}
		})()
	}
	for {
		waiting := deletions[:0]
		for _, d := range deletions {
			if !h.tryCompleteDeletion(d) {
				waiting = append(waiting, d)
			}
		}
		if deletions = waiting; len(deletions) == 0 {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// tryCompleteDeletion reports whether the deletion has a final outcome, and writes the outcome into the response. It is final if all
// replicas have deleted the records, or if this broker can no longer find out, for example because it is no longer the
// leader.
func (h *Handlers) tryCompleteDeletion(d *recordDeletion) bool {
	low, err := d.partition.LowWatermark()
	if h.Replicas.Get(d.partition.Topic, d.partition.Partition) != d.partition {
		err = protocol.ErrUnknownTopicOrPartition
	}
	switch {
	case err != nil:
		d.out.ErrorCode, d.out.LowWatermark = request.ErrorCode(err), -1
	case low < d.offset && d.out.ErrorCode != 0:
		return false
	case low < d.offset:
		// Prepare the response for a timeout. As on Apache, it has the low watermark from the start of the wait.
		d.out.ErrorCode, d.out.LowWatermark = int16(protocol.ErrRequestTimedOut), low
		return false
	default:
		d.out.ErrorCode, d.out.LowWatermark = 0, low
	}
	return true
}

package fetch

import (
	"context"
	"errors"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// lowestSpecialTimestamp returns the lowest special (negative) timestamp that a version of ListOffsets supports.
func lowestSpecialTimestamp(version int16) int64 {
	switch {
	case version >= 11:
		return log.TimestampEarliestPendingUpload
	case version >= 9:
		return log.TimestampLatestTiered
	case version >= 8:
		return log.TimestampEarliestLocal
	case version >= 7:
		return log.TimestampMax
	default:
		return log.TimestampEarliest
	}
}

// HandleListOffsets serves API key 2, v0-v11 (KIP-79, KIP-320, KIP-734, KIP-405, KIP-1005). It returns the offset at a timestamp, or the
// offset that a special timestamp selects, such as the earliest or the latest. Needs Describe on each topic, or ClusterAction. A response
// that reports the end of a partition waits until the leadership is confirmed.
//
// As in Apache Kafka 4.x, the response in v1 and later lists each topic and partition only once. A partition that the request names twice
// gets INVALID_REQUEST, and topics without partitions are left out. In v0 each repetition gets a result, until the request has caused too
// much work; see segmentLookBytes.
func (h *Handlers) HandleListOffsets(r *network.Request) {
	req := r.Msg.(*kmsg.ListOffsetsRequest)
	resp := kmsg.NewPtrListOffsetsResponse()
	r.ByFollower = req.ReplicaID >= 0 && h.IsBetweenNodes(r.Session, r.Key)
	// seen counts how often the request names each partition. From v1 on, a duplicate's count is set to 0 once it is in the response.
	seen := map[protocol.TopicPartition]int{}
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			seen[protocol.TopicPartition{Topic: t.Topic, Partition: p.Partition}]++
		}
	}
	ends := new(reportedEnds)
	var pending []pendingSearch
	at := map[string]int{} // the index of each topic in resp.Topics
	for _, t := range req.Topics {
		i, known := at[t.Topic]
		if !known || r.Version == 0 {
			if r.Version >= 1 && len(t.Partitions) == 0 {
				continue
			}
			i = len(resp.Topics)
			at[t.Topic] = i
			topic := kmsg.NewListOffsetsResponseTopic()
			topic.Topic = t.Topic
			resp.Topics = append(resp.Topics, topic)
		}
		topic := &resp.Topics[i]
		for _, asked := range t.Partitions {
			out := kmsg.NewListOffsetsResponseTopicPartition()
			out.Partition = asked.Partition
			out.OldStyleOffsets = []int64{}
			id := protocol.TopicPartition{Topic: t.Topic, Partition: asked.Partition}
			duplicate := seen[id] != 1
			if duplicate && r.Version >= 1 {
				if seen[id] == 0 {
					continue // this duplicate already has its entry in the response
				}
				seen[id] = 0
			}
			if err := h.listOffset(r, t.Topic, &asked, req, ends, duplicate, &out); setSearchError(&out, err) {
				pending = append(pending, pendingSearch{asked: asked, topic: i, partition: len(topic.Partitions), err: err})
			}
			topic.Partitions = append(topic.Partitions, out)
		}
	}
	if len(pending) > 0 {
		h.finishSearches(r, req, ends, resp, pending)
	}
	h.replyWhenConfirmed(r, resp, ends)
}

// pendingSearch is a search by time that waits for the object store or for a repair.
type pendingSearch struct {
	asked            kmsg.ListOffsetsRequestTopicPartition
	topic, partition int // indexes in the response
	err              error
}

// setSearchError puts err, which may be nil, into a partition's response. It reports whether err means that the search is waiting for the
// object store or for a repair, and should be repeated.
func setSearchError(out *kmsg.ListOffsetsResponseTopicPartition, err error) (isPending bool) {
	out.ErrorCode = request.ErrorCode(err)
	_, isDamaged := errors.AsType[*log.DamageError](err)
	if isDamaged {
		out.ErrorCode = request.ErrorCode(protocol.ErrNotLeaderOrFollower) // more clients retry this code than KAFKA_STORAGE_ERROR
	}
	if err != nil {
		out.Offset, out.Timestamp, out.LeaderEpoch = -1, -1, -1
		out.OldStyleOffsets = []int64{}
	}
	_, isPending = errors.AsType[*log.PendingError](err)
	return isPending || isDamaged
}

// finishSearches blocks until the downloads or repairs for the pending searches have ended, and repeats each search. A search that has
// to wait further is queued again. If the request's timeout passes (KIP-1075), the remaining searches keep their errors.
//
// A search waits for a repair because librdkafka and kafka-go do not retry it. But a repair may never come, and the client must still get
// the results for its other partitions before it gives up. So that wait ends after two thirds of the timeout.
func (h *Handlers) finishSearches(r *network.Request, req *kmsg.ListOffsetsRequest, ends *reportedEnds,
	resp *kmsg.ListOffsetsResponse, pending []pendingSearch) {
	timeout := h.Config().Broker().RemoteListOffsetsTimeout
	if r.Version >= 10 && req.TimeoutMillis > 0 {
		timeout = min(timeout, time.Duration(req.TimeoutMillis)*time.Millisecond)
	}
	r.Wait(network.ForService, time.Now().Add(timeout), func(ctx context.Context) {
		forRepairs, cancel := context.WithTimeout(ctx, timeout/3*2)
		defer cancel()
		for ; len(pending) > 0; pending = pending[1:] {
			s := pending[0]
			if !awaitRepair(forRepairs, s.err) && !log.AwaitPending(ctx, s.err) {
				continue
			}
			topic := &resp.Topics[s.topic]
			out := &topic.Partitions[s.partition]
			if s.err = h.listOffset(r, topic.Topic, &s.asked, req, ends, false, out); setSearchError(out, s.err) {
				pending = append(pending, s)
			}
		}
	})
}

// searchRetryInterval is how often a search is repeated while it waits for a repair. The leader may change in that time, and the client
// should then ask the new one.
const searchRetryInterval = time.Second

// awaitRepair is like [log.AwaitPending], for a [log.DamageError].
func awaitRepair(ctx context.Context, err error) bool {
	damage, ok := errors.AsType[*log.DamageError](err)
	if !ok {
		return false
	}
	select {
	case <-damage.Changed():
	case <-time.After(searchRetryInterval):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// segmentLookBytes is the cost of examining one segment for ListOffsets v0. It is charged to the request's [network.ResponseBudget]
// like bytes of the response, which limits the work that repeated partitions can cause.
const segmentLookBytes = 256

// listOffset looks up the offset for one partition, and puts it into out. If the result may be sent only after the leadership is
// confirmed, listOffset adds the partition to ends. The argument duplicate is true if the request names the partition more than once.
func (h *Handlers) listOffset(r *network.Request, topic string, asked *kmsg.ListOffsetsRequestTopicPartition, req *kmsg.ListOffsetsRequest,
	ends *reportedEnds, duplicate bool, out *kmsg.ListOffsetsResponseTopicPartition) error {
	// Other brokers request offsets to compute the lag of groups. ClusterAction already lets them copy the records, so it is
	// also enough to list the offsets.
	if h.Decide(r, acl.ClusterAction, acl.Cluster()).Denied() && !h.Authorize(r, acl.Describe, acl.Topic(topic)) {
		return protocol.ErrTopicAuthorizationFailed
	}
	if duplicate && r.Version >= 1 {
		return protocol.ErrInvalidRequest
	}
	if asked.Timestamp < lowestSpecialTimestamp(r.Version) {
		return protocol.ErrUnsupportedVersion
	}
	if req.ReplicaID < 0 && (req.IsolationLevel < 0 || req.IsolationLevel > 1) {
		return protocol.ErrUnknownServerError // Apache's handler throws an exception here
	}
	partition, err := h.HostedPartition(topic, asked.Partition)
	if err != nil {
		return err
	}
	epoch := int32(-1)
	if r.Version >= 4 {
		epoch = asked.CurrentLeaderEpoch
	}
	l, role, err := partition.Leader(epoch)
	if err != nil {
		return err
	}
	upTo := log.UpToHighWatermark
	switch {
	case req.ReplicaID >= 0:
		upTo = log.UpToLogEnd
	case req.IsolationLevel == 1:
		upTo = log.UpToLastStable
	}
	// A new leader's high watermark can at first be lower than the offset that the previous leader has committed. Until the new leader
	// has caught up, it must not report its high watermark (KIP-207). We call IsCaughtUp before we read the high watermark. In the
	// opposite order, the leader could catch up between the two steps, and we would report the low value.
	isCaughtUp := upTo == log.UpToLogEnd || partition.IsCaughtUp()
	needsProof := !r.ByFollower && !protocol.HasTag(&asked.UnknownTags, protocol.TagUnconfirmed)
	mayReportEnd := needsProof && (asked.Timestamp >= log.TimestampLatest || asked.Timestamp == log.TimestampMax)
	if r.Version == 0 {
		if r.Rejects(protocol.TopicPartition{Topic: topic, Partition: asked.Partition}) {
			return network.ErrRepeated
		}
		if mayReportEnd {
			if !isCaughtUp {
				return errUnconfirmed // the oldest clients retry no other error
			}
			ends.add(partition, role.LeaderEpoch)
		}
		r.Spend(l.SegmentCount() * segmentLookBytes)
		out.OldStyleOffsets, err = l.SegmentOffsetsBefore(asked.Timestamp, int(asked.MaxNumOffsets), upTo)
		return err
	}
	found, err := l.OffsetForClient(asked.Timestamp, upTo, request.Codecs(r, l))
	if err != nil {
		return err
	}
	// A search by time that finds no record also depends on the end: it says that the partition has no later record.
	atEnd := asked.Timestamp == log.TimestampLatest || asked.Timestamp == log.TimestampMax || found.Offset < 0
	if atEnd && !isCaughtUp {
		if r.Version < 5 {
			return protocol.ErrLeaderNotAvailable
		}
		return protocol.ErrOffsetNotAvailable
	}
	if atEnd && mayReportEnd {
		ends.add(partition, role.LeaderEpoch)
	}
	out.Offset, out.Timestamp, out.LeaderEpoch = found.Offset, found.Timestamp, found.LeaderEpoch
	if asked.Timestamp == log.TimestampLatest {
		out.LeaderEpoch = role.LeaderEpoch
	}
	// A follower can use this request to find the offset at which it starts an empty log. It will never see the earlier records, so it
	// also asks for the state of the idempotent producers; see protocol.TagProducers.
	if protocol.HasTag(&asked.UnknownTags, protocol.TagProducers) && !h.Decide(r, acl.ClusterAction, acl.Cluster()).Denied() {
		return replication.AttachProducers(l, out)
	}
	return nil
}

// HandleOffsetForLeaderEpoch serves API key 23, v0-v4 (KIP-101, KIP-320). It returns the end offset of a leader epoch. Followers and
// consumers compare it with their own position to find where their log differs from the leader's. Needs ClusterAction, or Describe on the
// topic.
//
// A leader also sends this request to other replicas, to confirm that they know no later leader epoch; see [replication.Confirmation].
func (h *Handlers) HandleOffsetForLeaderEpoch(r *network.Request) {
	req := r.Msg.(*kmsg.OffsetForLeaderEpochRequest)
	resp := kmsg.NewPtrOffsetForLeaderEpochResponse()
	r.ByFollower = req.ReplicaID >= 0 && h.IsBetweenNodes(r.Session, r.Key)
	ends := new(reportedEnds)
	for _, t := range req.Topics {
		if r.ByFollower {
			if topic, ok := h.Replicas.RespondAsWitness(&t); ok {
				request.ExemptFromQuota(r)
				resp.Topics = append(resp.Topics, topic)
				continue
			}
		}
		topic := kmsg.NewOffsetForLeaderEpochResponseTopic()
		topic.Topic = t.Topic
		for _, asked := range t.Partitions {
			out := kmsg.NewOffsetForLeaderEpochResponseTopicPartition()
			out.Partition, out.LeaderEpoch, out.EndOffset = asked.Partition, -1, -1
			epoch, end, err := h.leaderEpochEndOffset(r, t.Topic, &asked, ends)
			if err != nil {
				out.ErrorCode = request.ErrorCode(err)
			} else {
				out.LeaderEpoch, out.EndOffset = epoch, end
			}
			topic.Partitions = append(topic.Partitions, out)
		}
		resp.Topics = append(resp.Topics, topic)
	}
	h.confirmEpochEnds(r, resp, ends)
	r.Reply(resp)
}

// leaderEpochEndOffset returns the leader epoch and the end offset for one partition of an OffsetForLeaderEpoch request.
func (h *Handlers) leaderEpochEndOffset(r *network.Request, topic string, asked *kmsg.OffsetForLeaderEpochRequestTopicPartition,
	ends *reportedEnds) (int32, int64, error) {
	if h.Decide(r, acl.ClusterAction, acl.Cluster()).Denied() && !h.Authorize(r, acl.Describe, acl.Topic(topic)) {
		return -1, -1, protocol.ErrTopicAuthorizationFailed
	}
	partition, err := h.HostedPartition(topic, asked.Partition)
	if err != nil {
		return -1, -1, err
	}
	current := int32(-1)
	if r.Version >= 2 {
		current = asked.CurrentLeaderEpoch
	}
	l, role, err := partition.Leader(current)
	if err != nil {
		return -1, -1, err
	}
	highWatermark := l.HighWatermark()
	epoch, end := role.LeaderEpoch, l.LogEndOffset()
	if asked.LeaderEpoch != role.LeaderEpoch {
		epoch, end = l.EndOffsetForEpoch(asked.LeaderEpoch)
	}
	// The end of an epoch is final once a record of a later epoch has been committed after it. Until then, this broker may have been
	// replaced by a leader that has more records of that epoch. A consumer that has read those records would take our result for a
	// truncation, and read them again. So a consumer gets such a result only after a confirmation.
	isFinal := asked.LeaderEpoch < role.LeaderEpoch && end < highWatermark
	if !isFinal && !r.ByFollower {
		ends.add(partition, role.LeaderEpoch)
	}
	return epoch, end, nil
}

package rest

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/protocol"
)

// backgroundTimeout limits the requests that a consumer makes by itself: to find its positions, and to commit them.
const backgroundTimeout = 5 * time.Second

// reader is the Kafka client of a consumer for one subscription or one assignment, with the consumer's positions. The client
// only fetches and, with a subscription, takes part in the group. It neither commits nor resets an offset by itself.
//
// One request at a time calls the methods, with the lock of the instance. The client calls the callbacks at any time.
type reader struct {
	consumerSettings
	group        string
	subscription subscription   // empty with an assignment
	caller       callerIdentity // the login whose ACLs apply to the client
	client       *kgo.Client
	stopClient   context.CancelFunc  // ends the client's context
	account      *memoryAccount      // tracks the client's memory
	errors       *queuedErrorCounter // counts the errors that wait for a poll
	positions    positionTable
	started      chan struct{} // closed when client is set; a callback can run before that
}

func (r *reader) isSubscribed() bool {
	return len(r.subscription.Topics) > 0 || r.subscription.Pattern != ""
}

// clientOptions returns the options for the reader's Kafka client. With an assignment, the positions must be set.
func (r *reader) clientOptions() []kgo.Opt {
	fetchBytes := int32(r.account.all.fetchBytes)
	opts := []kgo.Opt{
		kgo.WithDecompressor(r.account), kgo.WithHooks(r.account), kgo.WithPools(r.account), kgo.WithLogger(r.errors),
		kgo.FetchMaxBytes(fetchBytes), kgo.FetchMaxPartitionBytes(fetchBytes), kgo.MaxConcurrentFetches(1), kgo.FetchMaxWait(500 * time.Millisecond),
		kgo.MetadataMinAge(metadataPause), kgo.MetadataMaxAge(r.metadataAge),
		kgo.ConsumeResetOffset(kgo.NoResetOffset()), kgo.ConsumeStartOffset(r.fetchOffset(positionAt(unknownOffset))),
		kgo.KeepControlRecords(), // a position passes the marker of a transaction, or the group would keep a lag of 1
	}
	switch {
	case !r.isSubscribed():
		return append(opts, kgo.ConsumePartitions(byTopic(r.positions.all(), r.fetchOffset)))
	case r.subscription.Pattern != "":
		opts = append(opts, kgo.ConsumeTopics("^(?:"+r.subscription.Pattern+")$"), kgo.ConsumeRegex())
	default:
		opts = append(opts, kgo.ConsumeTopics(r.subscription.Topics...))
	}
	return append(opts, kgo.ConsumerGroup(r.group), kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll(), kgo.HeartbeatInterval(time.Second),
		kgo.AdjustFetchOffsetsFn(r.onAssigned), kgo.OnPartitionsRevoked(r.onRevoked), kgo.OnPartitionsLost(r.onLost))
}

// fetchOffset returns where the Kafka client starts for a position. It has no epoch: the client would ignore a seek while it
// checks one.
func (s consumerSettings) fetchOffset(at kgo.EpochOffset) kgo.Offset {
	switch {
	case at.Offset != unknownOffset:
		return kgo.NewOffset().At(at.Offset)
	case s.reset == ops.EarliestOffset:
		return kgo.NewOffset().AtStart()
	}
	return kgo.NewOffset().AtEnd()
}

// startPositions returns the positions in newly assigned partitions from their committed offsets, which are negative where there
// are none. There auto.offset.reset decides, and its result is a position like any other: if it were not committed, the next
// owner of the partition would start at a later end of the log. A committed offset moves back if the log has been truncated
// before it (KIP-320).
func (s consumerSettings) startPositions(ctx context.Context, client *kgo.Client, committed positions) positions {
	ctx, cancel := context.WithTimeout(ctx, 2*backgroundTimeout) // for two requests
	defer cancel()
	starts := maps.Clone(committed)
	var missing []protocol.TopicPartition
	var epochs kadm.OffsetForLeaderEpochRequest
	for p, at := range committed {
		if at.Offset < 0 {
			missing = append(missing, p)
		} else if at.Epoch >= 0 {
			epochs.Add(p.Topic, p.Partition, at.Epoch)
		}
	}
	for p, listed := range ops.ListOffsets(ctx, ops.NewClient(client), missing, s.reset) {
		starts[p] = positionAt(unknownOffset)
		if listed.Err == nil {
			starts[p] = positionAt(listed.Offset)
		}
	}
	if len(epochs) == 0 {
		return starts
	}
	ends, _ := kadm.NewClient(client).OffsetForLeaderEpoch(ctx, epochs) // without a response, the committed offset stands
	for p, at := range committed {
		if end, ok := ends[p.Topic][p.Partition]; ok && end.Err == nil && end.EndOffset >= 0 && end.EndOffset < at.Offset {
			starts[p] = positionAt(end.EndOffset)
		}
	}
	return starts
}

// onAssigned enters the partitions that the group has added, and returns where the client starts to fetch them.
func (r *reader) onAssigned(ctx context.Context, added map[string]map[int32]kgo.Offset) (map[string]map[int32]kgo.Offset, error) {
	committed := positions{}
	for topic, partitions := range added {
		for partition, offset := range partitions {
			committed[protocol.TopicPartition{Topic: topic, Partition: partition}] = offset.EpochOffset()
		}
	}
	<-r.started
	starts := r.startPositions(ctx, r.client, committed)
	if ctx.Err() != nil {
		return nil, ctx.Err() // the next rebalance has begun; the client asks again after it
	}
	r.positions.set(starts, true)
	return byTopic(starts, r.fetchOffset), nil
}

// onRevoked runs before the group gives partitions to other members.
func (r *reader) onRevoked(ctx context.Context, client *kgo.Client, revoked map[string][]int32) {
	<-r.started
	if len(revoked) > 0 {
		r.autoCommitNow(ctx)
	}
	r.onLost(ctx, client, revoked)
}

// onLost forgets partitions that other members may have already.
func (r *reader) onLost(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
	lost := positions{}
	for topic, numbers := range partitions {
		for _, partition := range numbers {
			lost[protocol.TopicPartition{Topic: topic, Partition: partition}] = kgo.EpochOffset{}
		}
	}
	r.positions.remove(lost)
}

// seek moves the positions, and the Kafka client with them. It skips partitions that the consumer no longer has.
func (r *reader) seek(to positions) {
	if !r.isSubscribed() {
		partitions := map[string][]int32{}
		for p := range to {
			partitions[p.Topic] = append(partitions[p.Topic], p.Partition)
		}
		r.client.RemoveConsumePartitions(partitions)
		r.client.AddConsumePartitions(byTopic(to, r.fetchOffset))
		r.positions.set(to, false)
		return
	}
	// SetOffsets does nothing if it is given the offset of its last call, even if an error has stopped the partition since.
	// So the first call names another offset. The second discards whatever was fetched from there.
	r.client.SetOffsets(byTopic(to, func(at kgo.EpochOffset) kgo.EpochOffset { return positionAt(at.Offset ^ 1) }))
	r.client.SetOffsets(byTopic(to, unchanged))
	r.positions.set(to, false)
}

// correctPosition handles the error of a fetch that means that a position is no longer in the log. It returns other errors.
func (r *reader) correctPosition(ctx context.Context, f kgo.FetchError) error {
	p := protocol.TopicPartition{Topic: f.Topic, Partition: f.Partition}
	at, isOwn := r.positions.all()[p]
	if loss, ok := errors.AsType[*kgo.ErrDataLoss](f.Err); ok {
		if !isOwn || (at.Offset <= loss.ResetTo && len(r.positions.unsent()) == 0) {
			return nil
		}
		r.seek(positions{p: positionAt(min(max(at.Offset, 0), loss.ResetTo))})
		return nil
	}
	if !errors.Is(f.Err, kerr.OffsetOutOfRange) {
		return f.Err
	}
	if !isOwn {
		return nil
	}
	// The client has stopped the partition, and only a seek starts it again. After a failure here it meets the same error again.
	listed := ops.ListOffsets(ctx, ops.NewClient(r.client), []protocol.TopicPartition{p}, r.reset)[p]
	if listed.Err == nil {
		at = positionAt(listed.Offset)
	}
	r.seek(positions{p: at})
	return listed.Err
}

// commit commits the offsets that a function returns. For a member of a group, it calls that function again when no rebalance can
// interfere, because the commit may have waited for one. A partition that the function no longer names is left out.
func (r *reader) commit(ctx context.Context, offsets func() kadm.Offsets) error {
	if !r.isSubscribed() {
		return ops.CommitWithoutMember(ctx, kadm.NewClient(r.client), r.group, offsets())
	}
	ctx = kgo.PreCommitFnContext(ctx, func(req *kmsg.OffsetCommitRequest) error {
		present := offsets()
		for i := range req.Topics {
			t := &req.Topics[i]
			asked := t.Partitions
			t.Partitions = nil
			for _, p := range asked {
				if o, ok := present.Lookup(t.Topic, p.Partition); ok {
					p.Offset, p.LeaderEpoch, p.Metadata = o.At, o.LeaderEpoch, &o.Metadata
					t.Partitions = append(t.Partitions, p)
				}
			}
		}
		req.Topics = slices.DeleteFunc(req.Topics, func(t kmsg.OffsetCommitRequestTopic) bool { return len(t.Partitions) == 0 })
		return nil
	})
	named := positions{}
	offsets().Each(func(o kadm.Offset) {
		named[protocol.TopicPartition{Topic: o.Topic, Partition: o.Partition}] = positionAt(o.At)
	})
	return ops.CommitAsMember(ctx, r.client, r.group, byTopic(named, unchanged))
}

// commitPositions commits the position in each partition that the consumer has.
func (r *reader) commitPositions(ctx context.Context) error {
	return r.commit(ctx, func() kadm.Offsets {
		offsets := kadm.Offsets{}
		for p, at := range r.positions.all() {
			if at.Offset != unknownOffset {
				offsets.AddOffset(p.Topic, p.Partition, at.Offset, at.Epoch)
			}
		}
		return offsets
	})
}

// autoCommitNow commits the positions if auto.commit.enable is set. If that fails, the next commit covers them, or the records
// are delivered again.
func (r *reader) autoCommitNow(ctx context.Context) {
	if r.autoCommit {
		ctx, cancel := context.WithTimeout(ctx, backgroundTimeout)
		defer cancel()
		_ = r.commitPositions(ctx)
	}
}

// close makes the last automatic commit, and leaves the group.
func (r *reader) close() {
	ctx, cancel := context.WithTimeout(context.Background(), backgroundTimeout)
	defer cancel()
	r.autoCommitNow(ctx)
	r.positions.remove(r.positions.all()) // leaving the group revokes the partitions, which must not commit again
	if r.isSubscribed() {
		_ = r.client.LeaveGroupContext(ctx) // if this fails, the member's session expires
	}
	r.stopClient() // Close would wait for the group without a limit
	r.client.Close()
	r.account.close()
}

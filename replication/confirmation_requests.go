package replication

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// This file has the goroutines, timers and messages with which a leader asks for a proof that it still leads. confirmation.go has the
// logic, and explains the words proof and witness.

const (
	// MaxProofWait is the longest time that a client's request waits for a proof. It is long enough for a change of the controller, and
	// for a ZooKeeper session to time out. But most clients give up on a request after 30 s. The wait ends before that, so that the
	// client still gets the results for the other partitions of its request.
	MaxProofWait = 25 * time.Second
	// detachedWait is the longest time that [Confirmation.Then] waits. It is long enough for an election of the controller. It is much
	// shorter than MaxProofWait, because Then waits in an extra goroutine that belongs to no connection.
	detachedWait = 4 * time.Second
	// attemptTimeout is the time after which the witnesses are asked again. A response to the earlier request still counts if it arrives
	// later.
	attemptTimeout = time.Second
	// metadataDelay is how long this broker may need to learn of a leader epoch that a witness already knows; see hasSuccessor.
	metadataDelay = time.Second
	// maxUrgentPartitions limits a shortcut. If the metadata store responds faster than a witness, a confirmation asks the store at
	// once, but only if it has at most this many partitions. More would be costly, because ZooKeeper has a separate znode for each
	// partition.
	maxUrgentPartitions = 128
	// roundTripLifetime is how long a measurement of the round trip to the store is used. After that, it is measured again.
	roundTripLifetime = time.Minute
	// witnessTimeout limits one request to a witness or the store. It is longer than attemptTimeout, because the request may need a new
	// connection and a login first.
	witnessTimeout = 4 * time.Second
	// slowWitness is how long an attempt waits for the witnesses before it asks the store too.
	slowWitness = 250 * time.Millisecond
	// storeReadPause is the pause between two linearizable reads of the store. Such a read can cause a write in the store, so the pause
	// limits the load that clients can put on it.
	storeReadPause = 20 * time.Millisecond
	// witnessRetryPause is the pause after a failed request to a witness or the store.
	witnessRetryPause = 100 * time.Millisecond
)

// WitnessConnection is a connection to another broker, for one request at a time.
type WitnessConnection interface {
	kmsg.Requestor
	Close() error
}

// Confirm begins a confirmation for the partitions, and returns the result of [Confirmation.Settle]. It waits at most [MaxProofWait].
func (m *Manager) Confirm(ctx context.Context, partitions ...*Partition) *Confirmation {
	ctx, cancel := context.WithTimeout(ctx, MaxProofWait)
	defer cancel()
	return m.BeginConfirmation(partitions...).Settle(ctx)
}

// Settle waits until each leadership is either confirmed or known to have a successor, or until ctx ends. If an attempt does not get that
// far, Settle begins another for the same moment. It returns the last attempt, which the caller must use instead of c.
func (c *Confirmation) Settle(ctx context.Context) *Confirmation {
	for {
		c.Wait(ctx)
		if !c.hasUnproven() || ctx.Err() != nil {
			return c
		}
		// If the attempt is done, a leader epoch was refuted, but it is not known yet which broker leads in the later epoch. It may be
		// this broker again. Pause, so that the metadata can arrive before the next attempt.
		if c.IsDone() {
			_ = pace.Sleep(ctx, storeReadPause)
		}
		c = c.manager.BeginConfirmationFor(c.moment, slices.Collect(maps.Keys(c.byOwner))...)
	}
}

// Wait returns when this attempt is done, when ctx ends, or after attemptTimeout. If the witnesses have not responded after slowWitness,
// it asks the metadata store too.
func (c *Confirmation) Wait(ctx context.Context) {
	if c.IsDone() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	fallback := time.AfterFunc(slowWitness, c.AskStore)
	defer fallback.Stop()
	select {
	case <-c.done:
	case <-ctx.Done():
	}
}

// Then calls f with the result of [Confirmation.Settle], which it limits to detachedWait. If the confirmation is already settled, f runs
// before Then returns. Otherwise Then returns at once, and f runs later in another goroutine.
func (c *Confirmation) Then(ctx context.Context, f func(*Confirmation)) {
	if c.IsSettled() {
		f(c)
		return
	}
	go func() {
		ctx, cancel := context.WithTimeout(ctx, detachedWait)
		defer cancel()
		f(c.Settle(ctx))
	}()
}

// wakeAskerLocked wakes the goroutine that asks a witness, and starts it if there is none.
func (m *Manager) wakeAskerLocked(witness int32) {
	wake := m.confirmations.wake[witness]
	if wake == nil && m.ctx.Err() == nil {
		wake = make(chan struct{}, 1)
		m.confirmations.wake[witness] = wake
		a := &asker{manager: m, witness: witness}
		m.wg.Go(func() { a.run(m.ctx, wake) })
	}
	select {
	case wake <- struct{}{}:
	default:
	}
}

// asker sends the requests to one witness, or to the store, one at a time. It has its own connection to the witness. On a shared
// connection, its request could be stuck behind another request that is itself waiting for a confirmation.
type asker struct {
	manager *Manager
	witness int32
	conn    WitnessConnection // nil if there is none
}

func (a *asker) run(ctx context.Context, wake <-chan struct{}) {
	defer a.disconnect()
	for {
		select {
		case <-ctx.Done():
			return
		case <-wake:
		}
		r := a.manager.NextWitnessRequest(a.witness)
		if r == nil {
			continue
		}
		epochs, err := a.ask(ctx, r)
		r.HandleResponse(epochs, err)
		if err != nil {
			_ = pace.Sleep(ctx, witnessRetryPause)
		} else if a.witness == StoreWitness {
			_ = pace.Sleep(ctx, storeReadPause)
		}
	}
}

func (a *asker) ask(ctx context.Context, r *WitnessRequest) ([]int32, error) {
	ctx, cancel := context.WithTimeout(ctx, witnessTimeout)
	defer cancel()
	opts := &a.manager.opts
	switch {
	case opts.ReadLeaderEpochs == nil || opts.ConnectWitness == nil:
		return nil, errors.ErrUnsupported
	case a.witness == StoreWitness:
		return opts.ReadLeaderEpochs(ctx, r.Leaderships)
	case a.conn != nil:
		if epochs, err := a.send(ctx, r); err == nil {
			return epochs, nil
		}
		// The witness may have restarted, or closed the connection as idle. Try once more, on a new connection.
	}
	conn, err := opts.ConnectWitness(ctx, a.witness)
	if err != nil {
		return nil, err
	}
	a.conn = conn
	return a.send(ctx, r)
}

func (a *asker) send(ctx context.Context, r *WitnessRequest) ([]int32, error) {
	resp, err := encodeWitnessRequest(a.manager.opts.BrokerID, r.Leaderships).RequestWith(ctx, a.conn)
	if err != nil {
		a.disconnect()
		return nil, err
	}
	leaders := decodeWitnessResponse(r.Leaderships, resp)
	r.noteLeaders(leaders)
	epochs := make([]int32, len(leaders))
	for i := range leaders {
		epochs[i] = leaders[i].LeaderEpoch
	}
	return epochs, nil
}

func (a *asker) disconnect() {
	if a.conn != nil {
		_ = a.conn.Close()
		a.conn = nil
	}
}

// encodeWitnessRequest builds the OffsetForLeaderEpoch request that asks a witness for its leader epochs. A Barnabas broker recognizes
// the request by the tag TagWitness; see [Manager.RespondAsWitness].
//
// An Apache Kafka broker ignores the tag, so we must deduce its epoch from its error code. The request therefore gives our epoch plus
// one as the current leader epoch. The error UNKNOWN_LEADER_EPOCH then means that the broker has the replica, and knows no later epoch
// than ours.
//
// Our own epoch would not work in that field: a follower in that epoch would respond with the same error as a broker that does not have
// the replica.
func encodeWitnessRequest(self int32, asked []metadata.Leadership) *kmsg.OffsetForLeaderEpochRequest {
	req := &kmsg.OffsetForLeaderEpochRequest{Version: 4, ReplicaID: self}
	for i, l := range asked {
		if i == 0 || l.Topic != asked[i-1].Topic || l.TopicID != asked[i-1].TopicID {
			topic := kmsg.OffsetForLeaderEpochRequestTopic{Topic: l.Topic}
			topic.UnknownTags.Set(protocol.TagWitness, asked[i].TopicID[:])
			req.Topics = append(req.Topics, topic)
		}
		topic := &req.Topics[len(req.Topics)-1]
		topic.Partitions = append(topic.Partitions,
			kmsg.OffsetForLeaderEpochRequestTopicPartition{Partition: l.Partition, CurrentLeaderEpoch: l.LeaderEpoch + 1, LeaderEpoch: l.LeaderEpoch})
	}
	return req
}

// decodeWitnessResponse returns the witness's leader epoch for each element of asked, or unknownLeader if the response does not show it.
// Only a Barnabas witness also names the leader. Both Barnabas and Apache Kafka list the partitions in the order of the request.
func decodeWitnessResponse(asked []metadata.Leadership, resp *kmsg.OffsetForLeaderEpochResponse) []protocol.LeaderIDAndEpoch {
	leaders := make([]protocol.LeaderIDAndEpoch, 0, len(asked))
	for _, t := range resp.Topics {
		_, hasLeaders := witnessTag(&t.UnknownTags)
		for _, p := range t.Partitions[:min(len(t.Partitions), len(asked)-len(leaders))] {
			l, code, leader := asked[len(leaders)], protocol.ErrorCode(p.ErrorCode), unknownLeader
			switch {
			case l.Topic != t.Topic || l.Partition != p.Partition:
			case hasLeaders: // a Barnabas witness, which sends the leader's id in the field EndOffset
				leader.LeaderID, leader.LeaderEpoch = int32(p.EndOffset), p.LeaderEpoch
			case code == protocol.ErrUnknownLeaderEpoch: // Apache Kafka knows no later epoch than ours
				leader.LeaderEpoch = l.LeaderEpoch
			case code == protocol.None, code == protocol.ErrFencedLeaderEpoch: // Apache Kafka knows at least the next epoch
				leader.LeaderEpoch = l.LeaderEpoch + 1
			}
			leaders = append(leaders, leader)
		}
	}
	for len(leaders) < len(asked) {
		leaders = append(leaders, unknownLeader)
	}
	return leaders
}

func witnessTag(tags *kmsg.Tags) (topicID protocol.UUID, ok bool) {
	tags.Each(func(tag uint32, value []byte) {
		if tag == protocol.TagWitness && len(value) == len(topicID) {
			topicID, ok = protocol.UUID(value), true
		}
	})
	return topicID, ok
}

// RespondAsWitness handles one topic of an OffsetForLeaderEpoch request, if a leader has tagged it as a request to a witness. For each
// partition, the response has the leader epoch that this broker knows, and the leader's id in the field EndOffset. ok is false if the
// topic lacks the tag. The caller must have checked the permission ClusterAction.
func (m *Manager) RespondAsWitness(asked *kmsg.OffsetForLeaderEpochRequestTopic) (out kmsg.OffsetForLeaderEpochResponseTopic, ok bool) {
	topicID, ok := witnessTag(&asked.UnknownTags)
	if !ok {
		return out, false
	}
	out.Topic = asked.Topic
	out.UnknownTags.Set(protocol.TagWitness, topicID[:])
	for _, p := range asked.Partitions {
		l := metadata.Leadership{TopicPartition: protocol.TopicPartition{Topic: asked.Topic, Partition: p.Partition}, TopicID: topicID}
		leader := m.witnessedLeader(l)
		out.Partitions = append(out.Partitions,
			kmsg.OffsetForLeaderEpochResponseTopicPartition{Partition: p.Partition, LeaderEpoch: leader.LeaderEpoch, EndOffset: int64(leader.LeaderID)})
	}
	return out, true
}

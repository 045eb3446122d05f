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

// This file has the goroutines, the timers and the messages of confirmation.go.

const (
	// MaxProofWait limits the wait of a client. It outlasts a change of the controller, and a session of ZooKeeper. It ends before
	// most clients give up on a request, after 30 s, so that they get the results of their other partitions.
	MaxProofWait = 25 * time.Second
	// detachedWait limits Then, whose goroutine belongs to no connection. It outlasts an election of the controller.
	detachedWait = 4 * time.Second
	// attemptTimeout is the time after which the witnesses are asked again. A later response still counts.
	attemptTimeout = time.Second
	// metadataDelay is how much earlier than this broker a witness may learn of a leader epoch.
	metadataDelay = time.Second
	// maxUrgentPartitions is the size up to which a confirmation goes to a nearer store. ZooKeeper has a znode for each partition.
	maxUrgentPartitions = 128
	// roundTripLifetime is how long the measured round trip to the store counts.
	roundTripLifetime = time.Minute
	// witnessTimeout limits one request to a witness or the store. It is longer, because a login may come first.
	witnessTimeout = 4 * time.Second
	// slowWitness is the wait after which the store is asked too.
	slowWitness = 250 * time.Millisecond
	// storeReadPause is the pause between two linearizable reads of the store. It bounds the writes that clients can cause there.
	storeReadPause = 20 * time.Millisecond
	// witnessRetryPause follows a request that has failed.
	witnessRetryPause = 100 * time.Millisecond
)

// WitnessConnection is a connection to another broker, for one request at a time.
type WitnessConnection interface {
	kmsg.Requestor
	Close() error
}

// Confirm begins a confirmation, and settles it for at most [MaxProofWait].
func (m *Manager) Confirm(ctx context.Context, partitions ...*Partition) *Confirmation {
	ctx, cancel := context.WithTimeout(ctx, MaxProofWait)
	defer cancel()
	return m.BeginConfirmation(partitions...).Settle(ctx)
}

// Settle makes attempts until no leadership is unproven, and returns the last one. It gives up when ctx ends.
func (c *Confirmation) Settle(ctx context.Context) *Confirmation {
	for {
		c.Wait(ctx)
		if !c.hasUnproven() || ctx.Err() != nil {
			return c
		}
		if c.IsDone() { // the metadata will say who leads in the later epoch
			_ = pace.Sleep(ctx, storeReadPause)
		}
		c = c.manager.BeginConfirmationFor(c.moment, slices.Collect(maps.Keys(c.byOwner))...)
	}
}

// Wait returns when this attempt is done or ctx ends, and at most after a second.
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

// Then calls f with the result of a short Settle. It does not block; unless the confirmation is settled, f runs in another goroutine.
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

// asker sends the requests for one witness. It has a connection of its own, because requests between brokers can wait for a
// confirmation themselves.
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
		// The witness may have restarted, or closed the connection as idle.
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

// encodeWitnessRequest names the next leader epoch as the current one. Apache Kafka then responds with UNKNOWN_LEADER_EPOCH exactly if it
// has the replica in a lower epoch. With the present epoch, it would give the same error as a follower and without the replica.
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

// decodeWitnessResponse returns a leader epoch for each of asked, and from our brokers also its leader. Both kinds of brokers respond in
// the order of the request.
func decodeWitnessResponse(asked []metadata.Leadership, resp *kmsg.OffsetForLeaderEpochResponse) []protocol.LeaderIDAndEpoch {
	leaders := make([]protocol.LeaderIDAndEpoch, 0, len(asked))
	for _, t := range resp.Topics {
		_, hasLeaders := witnessTag(&t.UnknownTags)
		for _, p := range t.Partitions[:min(len(t.Partitions), len(asked)-len(leaders))] {
			l, code, leader := asked[len(leaders)], protocol.ErrorCode(p.ErrorCode), unknownLeader
			switch {
			case l.Topic != t.Topic || l.Partition != p.Partition:
			case hasLeaders:
				leader.LeaderID, leader.LeaderEpoch = int32(p.EndOffset), p.LeaderEpoch
			case code == protocol.ErrUnknownLeaderEpoch:
				leader.LeaderEpoch = l.LeaderEpoch
			case code == protocol.None, code == protocol.ErrFencedLeaderEpoch:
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

// RespondAsWitness returns the leader epochs of this broker's replicas, if a leader asks for them with this topic of its request.
// The caller must have checked the permission ClusterAction.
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

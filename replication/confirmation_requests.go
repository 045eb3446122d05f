package replication

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// This file has the goroutines, the timers and the messages of confirmation.go.

const (
	// confirmationTimeout limits the wait of a client.
	confirmationTimeout = 2 * time.Second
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

// Confirm begins a confirmation, and waits for it.
func (m *Manager) Confirm(ctx context.Context, partitions ...*Partition) *Confirmation {
	c := m.BeginConfirmation(partitions...)
	c.Wait(ctx)
	return c
}

// Wait returns when the confirmation is done or ctx ends, and at most after two seconds.
func (c *Confirmation) Wait(ctx context.Context) {
	if c.IsDone() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, confirmationTimeout)
	defer cancel()
	fallback := time.AfterFunc(slowWitness, c.AskStore)
	defer fallback.Stop()
	select {
	case <-c.done:
	case <-ctx.Done():
	}
}

// Then calls f when Wait would return. It does not block; unless the confirmation is done, f runs in another goroutine.
func (c *Confirmation) Then(ctx context.Context, f func()) {
	if c.IsDone() {
		f()
		return
	}
	go func() {
		c.Wait(ctx)
		f()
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
		epochs, err := a.ask(ctx, r.Leaderships)
		r.HandleResponse(epochs, err)
		if err != nil {
			_ = pace.Sleep(ctx, witnessRetryPause)
		} else if a.witness == StoreWitness {
			_ = pace.Sleep(ctx, storeReadPause)
		}
	}
}

func (a *asker) ask(ctx context.Context, asked []metadata.Leadership) ([]int32, error) {
	ctx, cancel := context.WithTimeout(ctx, witnessTimeout)
	defer cancel()
	opts := &a.manager.opts
	switch {
	case opts.ReadLeaderEpochs == nil || opts.ConnectWitness == nil:
		return nil, errors.ErrUnsupported
	case a.witness == StoreWitness:
		return opts.ReadLeaderEpochs(ctx, asked)
	case a.conn != nil:
		if epochs, err := a.send(ctx, asked); err == nil {
			return epochs, nil
		}
		// The witness may have restarted, or closed the connection as idle.
	}
	conn, err := opts.ConnectWitness(ctx, a.witness)
	if err != nil {
		return nil, err
	}
	a.conn = conn
	return a.send(ctx, asked)
}

func (a *asker) send(ctx context.Context, asked []metadata.Leadership) ([]int32, error) {
	resp, err := encodeWitnessRequest(a.manager.opts.BrokerID, asked).RequestWith(ctx, a.conn)
	if err != nil {
		a.disconnect()
		return nil, err
	}
	return decodeWitnessResponse(asked, resp), nil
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

// decodeWitnessResponse returns a leader epoch for each of asked. Both kinds of brokers respond in the order of the request.
func decodeWitnessResponse(asked []metadata.Leadership, resp *kmsg.OffsetForLeaderEpochResponse) []int32 {
	epochs := make([]int32, 0, len(asked))
	for _, t := range resp.Topics {
		_, hasEpochs := witnessTag(&t.UnknownTags)
		for _, p := range t.Partitions[:min(len(t.Partitions), len(asked)-len(epochs))] {
			l, code, epoch := asked[len(epochs)], protocol.ErrorCode(p.ErrorCode), metadata.NoLeaderEpoch
			switch {
			case l.Topic != t.Topic || l.Partition != p.Partition:
			case hasEpochs:
				epoch = p.LeaderEpoch
			case code == protocol.ErrUnknownLeaderEpoch:
				epoch = l.LeaderEpoch
			case code == protocol.None, code == protocol.ErrFencedLeaderEpoch:
				epoch = l.LeaderEpoch + 1
			}
			epochs = append(epochs, epoch)
		}
	}
	for len(epochs) < len(asked) {
		epochs = append(epochs, metadata.NoLeaderEpoch)
	}
	return epochs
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
		out.Partitions = append(out.Partitions,
			kmsg.OffsetForLeaderEpochResponseTopicPartition{Partition: p.Partition, LeaderEpoch: m.WitnessedEpoch(l), EndOffset: -1})
	}
	return out, true
}

// Package internaltopic lets coordinators keep their state in Kafka's internal topics: it reads a partition that this broker leads from
// its beginning, and appends batches that are then replicated.
//
// [Storage] connects package coordinator, which decides what to write, to package replication.
package internaltopic

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// NewestProduce is the Produce version whose validation rules apply to batches that the broker builds itself.
const NewestProduce = 13

// Storage is one internal topic. It implements [coordinator.Storage]. The error for a partition that this broker does not lead is
// NOT_LEADER_OR_FOLLOWER.
type Storage struct {
	*request.Context
	Topic string
}

// PartitionCount returns the topic's number of partitions, 0 while the topic does not exist.
func (s Storage) PartitionCount() int32 {
	t := s.Image().Topic(s.Topic)
	if t == nil {
		return 0
	}
	return int32(len(t.Partitions))
}

// HasMoved implements [coordinator.Storage].
//
// A change that a hanging disk holds up makes the whole topic outdated, but it may leave this partition here, for example
// because no other replica is in sync. The coordinator then goes on. If it rejected heartbeats, FindCoordinator would send
// the members back to it, and their sessions would end.
func (s Storage) HasMoved(partition int32) bool {
	if !s.Replicas.IsOutdated(s.Topic) {
		return false
	}
	state := s.Image().Partition(protocol.TopicPartition{Topic: s.Topic, Partition: partition})
	return s.IsStale() || state == nil || state.Leader != s.NodeID
}

// MaxBatchBytes returns the size of the largest batch that a partition currently accepts: the smaller of max.message.bytes
// and segment.bytes. It returns 0 if Append would fail.
func (s Storage) MaxBatchBytes(partition int32) int {
	if p := s.Replicas.Get(s.Topic, partition); p != nil {
		if l, err := p.Log(); err == nil {
			cfg := l.Config()
			return int(min(int64(cfg.MaxMessageSize), cfg.SegmentSize))
		}
	}
	return 0
}

// Load passes all batches of a partition to fn, in order, up to the log end. It fails at a damaged batch, until that is repaired or
// given up: a coordinator without that batch would report old offsets, or decide a transaction a second time.
func (s Storage) Load(ctx context.Context, partition int32, fn func(batch []byte) error) error {
	p := s.Replicas.Get(s.Topic, partition)
	if p == nil {
		return protocol.ErrNotLeaderOrFollower
	}
	l, _, err := p.Leader(-1)
	if err != nil {
		return err
	}
	return l.EachBatch(l.LocalStartOffset(), func(batch []byte) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		return fn(batch)
	})
}

// Append implements [coordinator.Storage].
func (s Storage) Append(a coordinator.Append, done func(firstOffset int64, err error)) {
	p := s.Replicas.Get(s.Topic, a.Partition)
	if p == nil {
		done(-1, protocol.ErrNotLeaderOrFollower)
		return
	}
	if len(a.Batch) == 0 {
		l, role, err := p.Leader(a.LeaderEpoch)
		if err != nil {
			done(-1, err)
			return
		}
		s.awaitReplication(p, replication.Acknowledgement{LeaderEpoch: role.LeaderEpoch, Offset: l.LogEndOffset(), Replicated: true},
			a.Timeout, func(err error) { done(-1, err) })
		return
	}
	opts := log.AppendOptions{LeaderEpoch: a.LeaderEpoch, RequestVersion: NewestProduce, Origin: log.OriginCoordinator}
	opts.Verification, _ = a.Verification.(*log.Verification)
	info, err := p.Append(a.Batch, -1, opts)
	if err != nil {
		done(-1, err)
		return
	}
	s.awaitReplication(p, replication.Acknowledgement{LeaderEpoch: info.LeaderEpoch, Offset: info.LastOffset + 1, Replicated: true, Synced: info.MustSync},
		a.Timeout, func(err error) { done(info.FirstOffset, err) })
}

// awaitReplication calls done exactly once: when the write can be acknowledged, when the timeout has passed, or when this broker no
// longer leads the partition. A timeout of 0 means no timeout.
func (s Storage) awaitReplication(p *replication.Partition, ack replication.Acknowledgement, timeout time.Duration, done func(error)) {
	switch {
	case p.CanAcknowledge(ack):
		done(nil)
		return
	case timeout == 0:
		whenAcknowledged(p, ack, done)
		return
	}
	result := make(chan error, 1)
	gaveUp := new(atomic.Bool)
	ack.GaveUp = gaveUp
	whenAcknowledged(p, ack, func(err error) { result <- err })
	go func() {
		select {
		case err := <-result:
			done(err)
		case <-time.After(timeout):
			gaveUp.Store(true)
			p.NoteGaveUp()
			done(protocol.ErrRequestTimedOut)
		case <-s.Ctx.Done():
			done(protocol.ErrNotLeaderOrFollower)
		}
	}()
}

// whenAcknowledged calls done once the write can be acknowledged, like [replication.Partition.When]. But it keeps waiting if the leader
// epoch advances by one and this broker is still the leader, because the log then still has the records. If the epoch has
// advanced by two or more, another broker may have been the leader in between, so the write fails.
func whenAcknowledged(p *replication.Partition, ack replication.Acknowledgement, done func(error)) {
	p.When(ack, func(err error) {
		if errors.Is(err, protocol.ErrNotLeaderOrFollower) && p.LeadsIn(ack.LeaderEpoch+1) {
			ack.LeaderEpoch++
			whenAcknowledged(p, ack, done)
			return
		}
		done(err)
	})
}

// AppendAndWait appends a batch to any partition that this broker leads. It calls done once: with nil when the batch is
// replicated, however long that takes, or with the error. The batch is synced as the topic's barnabas.durable requires, or
// as minDurability does if that is higher.
func AppendAndWait(p *replication.Partition, batch []byte, opts log.AppendOptions, minDurability log.Durability, done func(error)) {
	info, err := p.Append(batch, -1, opts)
	if err != nil {
		done(err)
		return
	}
	ack := replication.Acknowledgement{LeaderEpoch: info.LeaderEpoch, Offset: info.LastOffset + 1, Replicated: true, Synced: info.MustSync,
		MinDurability: minDurability}
	if p.CanAcknowledge(ack) {
		done(nil)
		return
	}
	whenAcknowledged(p, ack, done)
}

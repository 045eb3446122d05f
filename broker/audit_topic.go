package broker

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/broker/interbroker/brokerclient"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ensureAuditTopic creates the topic unless it exists. In a new cluster it waits until there are enough brokers.
func (b *Broker) ensureAuditTopic(ctx context.Context, name string) error {
	for {
		err := b.admin.EnsureTopic(ctx, name)
		if !b.opts.Clustered || (!errors.Is(err, protocol.ErrInvalidReplicationFactor) && !errors.Is(err, protocol.ErrLeaderNotAvailable)) {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(100 * time.Millisecond):
		}
	}
}

// auditTopic is an audit sink that appends each line of the audit log to a topic. It uses a partition that this broker
// leads, if there is one. Otherwise it sends the lines to the leader of the first partition that has a leader. If
// the topic has been deleted, it creates it again: with barnabas.audit.fail.closed no client could log in to do that.
type auditTopic struct {
	*request.Context
	ensure   func(ctx context.Context, topic string) error // creates the topic if it does not exist
	creating atomic.Bool                                   // a retry is calling ensure; the other retries do not wait for it
	topic    string
	sender   *brokerclient.Sender[auditLine]
	waiting  atomic.Int64 // bytes of the lines that are on their way to other brokers
}

// auditLine is one line on its way to another broker.
type auditLine struct {
	value     []byte
	time      time.Time
	partition int32
	isAlone   bool // the line is sent in a request of its own, because a batch that contained it was too large
	done      func(error)
}

const (
	auditTimeout    = 10 * time.Second // how long a line is retried, including across leader changes
	auditRetryPause = 100 * time.Millisecond
	auditMaxWaiting = 8 << 20 // bytes of waiting lines; further lines are dropped
)

func newAuditTopic(c *request.Context, topic string, p *brokerclient.Pool, ensure func(context.Context, string) error) *auditTopic {
	s := &auditTopic{Context: c, topic: topic, ensure: ensure}
	s.sender = brokerclient.NewSender(p, brokerclient.SenderOptions[auditLine]{Request: s.request, OnResponse: s.onResponse,
		Together: func(taken []auditLine, next *auditLine) bool {
			return taken[0].partition == next.partition && !taken[0].isAlone && !next.isAlone
		}})
	return s
}

// Write appends the line as a record without a key.
func (s *auditTopic) Write(line []byte, done func(error)) {
	l := auditLine{value: line, time: time.Now(), done: done}
	if isLed, err := s.appendToLocalLeader(&l); isLed && !request.CodeOf(err).Retriable() {
		done(err)
		return
	}
	size := int64(len(line))
	if s.waiting.Add(size) > auditMaxWaiting {
		s.waiting.Add(-size)
		done(fmt.Errorf("too many audit events are queued for the leader of %s", s.topic))
		return
	}
	l.value = bytes.Clone(line)
	l.done = func(err error) {
		s.waiting.Add(-size)
		done(err)
	}
	s.sendToLeader(l)
}

// appendToLocalLeader appends to a partition that this broker leads. It reports false if there is none.
func (s *auditTopic) appendToLocalLeader(l *auditLine) (isLed bool, err error) {
	topic := s.Image().Topic(s.topic)
	if topic == nil {
		return true, fmt.Errorf("topic %s: %w", s.topic, protocol.ErrUnknownTopicOrPartition)
	}
	for n, p := range topic.Partitions {
		if p.Leader != s.NodeID {
			continue
		}
		partition := s.Replicas.Get(s.topic, int32(n))
		if partition == nil {
			continue
		}
		batch, err := encodeAuditBatch(*l)
		if err != nil {
			return true, err
		}
		_, err = partition.Append(batch, 1, log.AppendOptions{LeaderEpoch: -1, RequestVersion: 13, Origin: log.OriginCoordinator})
		return true, err
	}
	return false, nil
}

// sendToLeader delivers the line to the leader of one of the topic's partitions. While no partition has a leader, it retries.
func (s *auditTopic) sendToLeader(l auditLine) {
	if s.Ctx.Err() != nil {
		l.done(ErrClosing)
		return
	}
	isLed, err := s.appendToLocalLeader(&l)
	if isLed && err == nil { // this broker has become a leader
		l.done(nil)
		return
	}
	if topic := s.Image().Topic(s.topic); !isLed && topic != nil {
		for n, p := range topic.Partitions {
			if p.Leader >= 0 && p.Leader != s.NodeID {
				l.partition = int32(n)
				s.sender.AddForLeader(p.Leader, protocol.TopicPartition{Topic: s.topic, Partition: l.partition}, l)
				return
			}
		}
		err = protocol.ErrLeaderNotAvailable
	}
	s.retryOrFail(l, err)
}

func (s *auditTopic) request(lines []auditLine) kmsg.Request {
	r := kmsg.NewPtrProduceRequest()
	r.Version, r.Acks, r.TimeoutMillis = 9, 1, int32(auditTimeout.Milliseconds())
	batch, err := encodeAuditBatch(lines...)
	if err != nil {
		batch = nil // the leader rejects null records, which fails the lines
	}
	r.Topics = []kmsg.ProduceRequestTopic{{Topic: s.topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: lines[0].partition, Records: batch}}}}
	return r
}

func encodeAuditBatch(lines ...auditLine) ([]byte, error) {
	var w protocol.BatchBuilder
	w.Reset(nil, protocol.BatchOptions{})
	for i := range lines {
		if err := w.Append(lines[i].time.UnixMilli(), nil, lines[i].value); err != nil {
			return nil, err
		}
	}
	return w.Finish()
}

func (s *auditTopic) onResponse(lines []auditLine, response kmsg.Response, err error) {
	if err != nil {
		err = fmt.Errorf("%w: %w", protocol.ErrNetworkException, err)
	} else if r := response.(*kmsg.ProduceResponse); len(r.Topics) != 1 || len(r.Topics[0].Partitions) != 1 {
		err = protocol.ErrUnknownServerError
	} else if code := protocol.ErrorCode(r.Topics[0].Partitions[0].ErrorCode); code != protocol.None {
		err = code
	}
	isTooLarge := len(lines) > 1 && (errors.Is(err, protocol.ErrMessageTooLarge) || errors.Is(err, protocol.ErrRecordListTooLarge))
	for _, l := range lines {
		switch {
		case err == nil:
			l.done(nil)
		case isTooLarge:
			l.isAlone = true
			s.sendToLeader(l)
		default:
			s.retryOrFail(l, err)
		}
	}
}

// retryOrFail schedules a retry of the line if the error is retriable and auditTimeout has not run out. Otherwise it reports the
// error to the line's done function.
func (s *auditTopic) retryOrFail(l auditLine, err error) {
	if time.Since(l.time) > auditTimeout || s.Ctx.Err() != nil || !request.CodeOf(err).Retriable() {
		l.done(err)
		return
	}
	time.AfterFunc(auditRetryPause, func() {
		if s.Ctx.Err() == nil && s.creating.CompareAndSwap(false, true) {
			_ = s.ensure(s.Ctx, s.topic) // it logs a failure, and the next retry calls it again
			s.creating.Store(false)
		}
		s.sendToLeader(l)
	})
}

// Close does nothing: the topic stays open, and [auditTopic.flushAndStop] has already stopped the sender.
func (s *auditTopic) Close() error { return nil }

// flushAndStop waits briefly for other brokers to accept the last lines, and then stops the sender.
func (s *auditTopic) flushAndStop() {
	for deadline := time.Now().Add(auditTimeout / 5); s.waiting.Load() > 0 && time.Now().Before(deadline); {
		time.Sleep(time.Millisecond)
	}
	s.sender.Close()
}

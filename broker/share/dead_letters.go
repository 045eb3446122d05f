package share

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/broker/coordinator/internaltopic"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/broker/share/locks"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// deadLetterVersion is the lowest level of the feature share.version at which dead letters are written. A dead letter is a
// record in a separate topic that reports a record which a share group has given up on.
const deadLetterVersion = 2

// deadLetterBatchSize is the approximate maximum size of a batch of dead letters. A single large record can exceed it.
const deadLetterBatchSize = 256 << 10

func (h *Handlers) hasDeadLetterQueue(s *config.GroupSettings) bool {
	return s.DeadLetterTopic != "" && h.Image().Feature("share.version") >= deadLetterVersion
}

// deadLetterQueue returns the topic for the dead letters of a group. It creates the topic if auto-creation is enabled, and
// encrypts a new one if asked to.
func (h *Handlers) deadLetterQueue(ctx context.Context, group, name string, encrypt bool) (*metadata.Topic, error) {
	const enable = "errors.deadletterqueue.group.enable"
	c := h.Config().Broker().ShareState
	switch {
	case !strings.HasPrefix(name, c.DeadLetterPrefix):
		return nil, fmt.Errorf("the name of a dead letter queue has to begin with %q (errors.deadletterqueue.topic.name.prefix)", c.DeadLetterPrefix)
	case strings.HasPrefix(name, "__"):
		return nil, errors.New("the name of a dead letter queue must not begin with __")
	case h.IsProtected(name):
		return nil, errors.New("the broker keeps its own data in this topic")
	}
	if err := h.FullTenants.Load().Rejection(name); err != nil {
		return nil, err
	}
	image := h.Image()
	if image.Topic(name) == nil {
		if !c.DeadLetterCreate {
			return nil, errors.New("there is no such topic, and errors.deadletterqueue.auto.create.topics.enable is false")
		}
		n := metadata.NewTopic{Name: name, Partitions: -1, ReplicationFactor: -1}
		yes, createTime := "true", "CreateTime"
		n.Configs = append(n.Configs, metadata.ConfigEntry{Name: enable, Value: &yes}, metadata.ConfigEntry{Name: "message.timestamp.type", Value: &createTime})
		if encrypt {
			n.Configs = append(n.Configs, metadata.ConfigEntry{Name: metadata.EncryptionKey, Value: &yes})
		}
		if err := h.createDeadLetterQueue(ctx, group, n); err != nil && request.CodeOf(err) != protocol.ErrTopicAlreadyExists {
			return nil, err
		}
		image = h.Image()
	}
	t := image.Topic(name)
	if t == nil || len(t.Partitions) == 0 {
		return nil, protocol.ErrUnknownTopicOrPartition
	}
	if !strings.EqualFold(image.Config(metadata.TopicResource, name)[enable], "true") {
		return nil, errors.New("the topic is not enabled as a dead letter queue: " + enable + " is false")
	}
	return t, nil
}

// createDeadLetterQueue creates the topic. Its entry in the audit log comes afterwards: the dead letters would be lost if the
// topic had to wait for a log that fails.
func (h *Handlers) createDeadLetterQueue(ctx context.Context, group string, topic metadata.NewTopic) error {
	results, err := h.Metadata.CreateTopics(ctx, metadata.CreateTopics{Topics: []metadata.NewTopic{topic}})
	if err != nil {
		return err
	}
	if results[0].Err != nil {
		return results[0].Err
	}
	h.Audit.RecordDone(audit.OwnChange{API: "CreateTopics", Resource: "Group:" + group,
		Changes: []audit.Change{{Resource: "Topic:" + topic.Name, What: "create as a dead letter queue"}}})
	return nil
}

// writeDeadLetters writes the records that the group has given up on to its dead letter queue. If that fails, it logs the
// reason. The records are not delivered to the group again either way.
func (p *sharedPartition) writeDeadLetters(dead []locks.DeadLetters, settings *config.GroupSettings) {
	ctx, cancel := context.WithTimeout(p.h.Ctx, shareStateTimeout)
	defer cancel()
	l, err := p.hosted.Log()
	isEncrypted := err == nil && l.Config().Cipher != nil
	queue, err := p.h.deadLetterQueue(ctx, p.key.Group, settings.DeadLetterTopic, isEncrypted)
	if err == nil {
		to := protocol.TopicPartition{Topic: queue.Name, Partition: p.key.Partition % int32(len(queue.Partitions))}
		w := deadLetterWriter{ctx: ctx, p: p, to: to, copies: settings.DeadLetterCopies}
		if w.copies && isEncrypted && !queue.IsEncrypted() {
			w.copies = false
			p.h.Logger.Warn("dead letters get no copies of encrypted records, because their queue is not encrypted", "topic", p.hosted.Topic, "queue", queue.Name)
		}
		for i := range dead {
			if err == nil {
				err = w.write(&dead[i])
			}
		}
	}
	if err != nil && p.h.Ctx.Err() == nil {
		p.count(func(a *activity) { a.deadLetterFailures++ })
		p.h.Logger.Error("cannot write dead letters; the records are archived without them", "group", p.key.Group, "topic", p.hosted.TopicPartition.Topic,
			"partition", p.key.Partition, "queue", settings.DeadLetterTopic, "first", dead[0].First, "last", dead[len(dead)-1].Last, "err", err)
	}
}

// deadLetterWriter writes the dead letters of one source partition to one partition of the dead letter queue.
type deadLetterWriter struct {
	ctx    context.Context
	p      *sharedPartition
	to     protocol.TopicPartition
	copies bool // copy the key, value and headers of the original records

	builder protocol.BatchBuilder
	buffer  protocol.RecordsBuffer
}

// write writes a dead letter for each record in the range d that is still in the log.
func (w *deadLetterWriter) write(d *locks.DeadLetters) error {
	for at := d.First; at <= d.Last; {
		l, _, err := w.p.hosted.Leader(w.p.leaderEpoch)
		if err != nil {
			return err
		}
		at = max(at, l.LogStartOffset())
		data, err := l.ReadForClient(at, deadLetterBatchSize, log.UpToHighWatermark, true, "")
		if log.AwaitPending(w.ctx, err) {
			continue
		}
		if err != nil {
			return err
		}
		if data.Region.Size() == 0 {
			return nil
		}
		records, err := data.Region.AppendOpened(nil)
		data.Region.Release()
		if len(records) == 0 {
			return err
		}
		next := at
		for len(records) > 0 {
			_, _, size, err := protocol.PeekBatch(records)
			if err != nil || size > len(records) {
				break // the read ended in the middle of a batch
			}
			h, err := protocol.ParseBatch(records[:size])
			if err != nil {
				return err
			}
			if h.BaseOffset > d.Last {
				return nil
			}
			if err := w.writeBatch(d, records[:size], &h, w.copies); err != nil {
				return err
			}
			next, records = h.NextOffset(), records[size:]
		}
		if next <= at {
			return protocol.ErrCorruptMessage
		}
		at = next
	}
	return nil
}

// deadLetters is a batch of dead letters for the source records at the offsets first through last.
type deadLetters struct {
	first, last int64
	count       int64
	batch       []byte
}

// writeBatch writes dead letters for the records of a batch that lie in the range of d. If the copy of a record is too large
// for the queue, its dead letter is written without the copy.
func (w *deadLetterWriter) writeBatch(d *locks.DeadLetters, batch []byte, h *protocol.RecordBatch, copies bool) error {
	if h.IsControl() {
		return nil
	}
	all, err := w.buildDeadLetters(d, batch, h, copies)
	if err != nil {
		return err
	}
	for _, letters := range all {
		err := w.p.h.produceWithRetry(w.ctx, w.to, letters.batch)
		w.p.countDeadLetters(letters.count, err)
		if errors.Is(err, protocol.ErrMessageTooLarge) || errors.Is(err, protocol.ErrRecordListTooLarge) {
			half, rest := *d, *d
			half.First, rest.Last = letters.first, letters.last
			half.Last = letters.first + (letters.last-letters.first)/2
			rest.First = half.Last + 1
			switch {
			case letters.first < letters.last:
				if err = w.writeBatch(&half, batch, h, copies); err == nil {
					err = w.writeBatch(&rest, batch, h, copies)
				}
			case copies:
				err = w.writeBatch(&half, batch, h, false)
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// buildDeadLetters builds the dead letters for a batch. The result can be several batches, because the original may have been
// compressed.
func (w *deadLetterWriter) buildDeadLetters(d *locks.DeadLetters, batch []byte, h *protocol.RecordBatch, copies bool) (all []deadLetters, err error) {
	reason := "Offset delivery count exceeded the threshold."
	if d.Rejected {
		reason = "Offset rejected by client."
	}
	var next deadLetters
	finish := func() error {
		if w.builder.Count() == 0 {
			return nil
		}
		var err error
		next.count = int64(w.builder.Count())
		next.batch, err = w.builder.Finish()
		all = append(all, next)
		w.builder.Reset(nil, protocol.BatchOptions{})
		return err
	}
	w.builder.Reset(nil, protocol.BatchOptions{})
	err = protocol.WalkRecords(batch, h, &w.buffer, func(r *protocol.Record) error {
		if r.Offset < d.First || r.Offset > d.Last {
			return nil
		}
		var key, value []byte
		var headers []protocol.Header
		if copies {
			key, value, headers = r.Key, r.Value, r.AppendHeaders(nil)
		}
		for _, f := range [][2]string{
			{"topic", w.p.hosted.TopicPartition.Topic}, {"partition", strconv.Itoa(int(w.p.key.Partition))}, {"offset", strconv.FormatInt(r.Offset, 10)},
			{"group", w.p.key.Group}, {"delivery.count", strconv.Itoa(int(d.Deliveries))}, {"message", reason},
		} {
			headers = append(headers, protocol.Header{Key: []byte("__dlq.errors." + f[0]), Value: []byte(f[1])})
		}
		size := w.builder.Size() + len(key) + len(value)
		for _, h := range headers {
			size += len(h.Key) + len(h.Value)
		}
		if size > deadLetterBatchSize {
			if err := finish(); err != nil {
				return err
			}
		}
		if w.builder.Count() == 0 {
			next.first = r.Offset
		}
		next.last = r.Offset
		return w.builder.Append(w.p.h.Clock.Now().UnixMilli(), key, value, headers...)
	})
	if err == nil {
		err = finish()
	}
	return all, err
}

// produceWithRetry appends a batch to a partition, whichever broker leads it, and waits until it is replicated. While
// there is no leader it tries again.
func (h *Handlers) produceWithRetry(ctx context.Context, to protocol.TopicPartition, batch []byte) error {
	for {
		err := h.produceToLeader(ctx, to, batch)
		if code := request.CodeOf(err); err == nil || (!code.Retriable() && code != protocol.ErrUnknownServerError) {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(shareRetryPause):
		}
	}
}

func (h *Handlers) produceToLeader(ctx context.Context, to protocol.TopicPartition, batch []byte) error {
	p := h.Image().Partition(to)
	switch {
	case p == nil:
		return protocol.ErrUnknownTopicOrPartition
	case p.Leader == h.NodeID:
		hosted := h.Replicas.Get(to.Topic, to.Partition)
		if hosted == nil {
			return protocol.ErrNotLeaderOrFollower
		}
		written := make(chan error, 1)
		internaltopic.AppendAndWait(hosted, batch, log.AppendOptions{LeaderEpoch: -1, RequestVersion: internaltopic.NewestProduce}, log.DurableOff,
			func(err error) { written <- err })
		select {
		case err := <-written:
			return err
		case <-ctx.Done():
			return protocol.ErrRequestTimedOut
		}
	}
	conn, err := h.opts.Peers.Connect(ctx, p.Leader)
	if err != nil {
		return protocol.ErrNotLeaderOrFollower
	}
	defer conn.Close()
	req := kmsg.NewPtrProduceRequest()
	req.Version, req.Acks, req.TimeoutMillis = 12, -1, int32(shareStateTimeout.Milliseconds())
	req.Topics = []kmsg.ProduceRequestTopic{{Topic: to.Topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: to.Partition, Records: batch}}}}
	response, err := conn.Request(ctx, req)
	if err != nil {
		return protocol.ErrNetworkException
	}
	resp := response.(*kmsg.ProduceResponse)
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return protocol.ErrCorruptMessage
	}
	if code := protocol.ErrorCode(resp.Topics[0].Partitions[0].ErrorCode); code != protocol.None {
		return code
	}
	return nil
}

package share

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/broker/coordinator/internaltopic"
	"github.com/barnabas-broker/barnabas/broker/interbroker/brokerclient"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/broker/share/locks"
	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// deadLetterVersion is the lowest level of the feature share.version at which dead letters are written. A dead letter is a
// record in a separate topic that reports a record which a share group has given up on.
const deadLetterVersion = 2

// deadLetterTimeout limits each step of an attempt to write dead letters. It outlasts the session of a failed follower, because a
// batch that times out is written again.
const deadLetterTimeout = 20 * time.Second

// unusableQueueError says why the settings allow no dead letters. Waiting does not help.
type unusableQueueError string

// Error implements error.
func (e unusableQueueError) Error() string { return string(e) }

// isTemporary reports whether records should wait for another attempt after this error. They do after an error without a code, such
// as one of the network.
func isTemporary(err error) bool {
	if _, ok := errors.AsType[unusableQueueError](err); ok {
		return false
	}
	code := request.CodeOf(err)
	return code.Retriable() || code == protocol.ErrUnknownServerError || code == protocol.ErrBrokerNotAvailable
}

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
		return nil, unusableQueueError(fmt.Sprintf("the name of a dead letter queue has to begin with %q (errors.deadletterqueue.topic.name.prefix)",
			c.DeadLetterPrefix))
	case strings.HasPrefix(name, "__"):
		return nil, unusableQueueError("the name of a dead letter queue must not begin with __")
	case h.IsProtected(name):
		return nil, unusableQueueError("the broker keeps its own data in this topic")
	}
	if err := h.FullTenants.Load().Rejection(name); err != nil {
		return nil, err
	}
	image := h.Image()
	if image.Topic(name) == nil {
		if !c.DeadLetterCreate {
			return nil, unusableQueueError("there is no such topic, and errors.deadletterqueue.auto.create.topics.enable is false")
		}
		n := metadata.NewTopic{Name: name, Partitions: -1, ReplicationFactor: -1}
		yes, createTime := "true", "CreateTime"
		n.Configs = append(n.Configs, metadata.ConfigEntry{Name: enable, Value: &yes}, metadata.ConfigEntry{Name: "message.timestamp.type", Value: &createTime})
		if encrypt {
			n.Configs = append(n.Configs, metadata.ConfigEntry{Name: metadata.EncryptionKey, Value: &yes})
		}
		if err := h.createDeadLetterQueue(ctx, group, image.WithEncryptionOfNamesake(n)); err != nil && request.CodeOf(err) != protocol.ErrTopicAlreadyExists {
			return nil, err
		}
		image = h.Image()
	}
	t := image.Topic(name)
	if t == nil || len(t.Partitions) == 0 {
		return nil, protocol.ErrUnknownTopicOrPartition
	}
	if !strings.EqualFold(image.Config(metadata.TopicResource, name)[enable], "true") {
		return nil, unusableQueueError("the topic is not enabled as a dead letter queue: " + enable + " is false")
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

// startArchivingLocked starts the goroutine that writes dead letters, if records wait for them and it does not run yet.
// Acknowledgements do not wait for it: the stored state has these records, so the partition's next leader continues.
func (p *sharedPartition) startArchivingLocked() {
	if !p.isArchiving && len(p.core.PendingDeadLetters(locks.Limits{})) > 0 {
		p.isArchiving = true
		p.h.wg.Go(p.runArchiving)
	}
}

// runArchiving writes dead letters until none is pending. Each attempt uses the group's present settings.
func (p *sharedPartition) runArchiving() {
	backoff := pace.Backoff{First: shareRetryPause, Max: 2 * time.Second}
	for failures := 0; ; {
		settings := p.h.GroupSettings(p.key.Group)
		pending := p.pendingOrStopArchiving(shareLimits(&settings))
		if len(pending) == 0 {
			break
		}
		first, last := pending[0].First, pending[len(pending)-1].Last
		err := p.writeDeadLetters(pending, &settings)
		if isTemporary(err) {
			failures++
			p.h.stalled.Store(p, StalledDeadLetters{Group: p.key.Group, Source: p.hosted.TopicPartition, Queue: settings.DeadLetterTopic, Err: err})
			_ = pace.Sleep(p.h.Ctx, backoff.After(failures))
			p.verifyEpochIfBusy(func() {}) // the group may have been deleted or reset
			continue
		}
		if err != nil {
			p.reportLostDeadLetters(settings.DeadLetterTopic, first, last, err)
		}
		failures = 0
		p.archive(pending, last)
	}
	p.h.stalled.Delete(p)
	p.dropIdle()
	p.resumeInNewEpoch()
}

// pendingOrStopArchiving returns the dead letters that this copy of the state has to write. If there are none, it clears isArchiving.
func (p *sharedPartition) pendingOrStopArchiving(limits locks.Limits) (pending []locks.DeadLetters) {
	_, err := p.hosted.LeaderSince(p.leaderEpoch)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err == nil {
		pending = p.core.PendingDeadLetters(limits)
	}
	if len(pending) > 0 && cmp.Or(err, p.h.Ctx.Err()) != nil {
		pending, p.err = nil, protocol.ErrNotLeaderOrFollower // the next load finds them
		p.notifyWatchersLocked()
	}
	p.isArchiving = len(pending) > 0
	return pending
}

// resumeInNewEpoch loads the state again if this broker has begun a new leadership, so that dead letters do not wait for the next fetch.
func (p *sharedPartition) resumeInNewEpoch() {
	_, _, err := p.hosted.Leader(-1)
	if cmp.Or(err, p.h.Ctx.Err()) != nil || p.hosted.LeadsSince(p.leaderEpoch) {
		return
	}
	next, err := p.h.shared.get(p.key)
	if err != nil {
		return
	}
	select {
	case <-next.ready:
		next.dropIdle()
	case <-p.h.Ctx.Done():
	}
}

// writeDeadLetters makes one attempt.
func (p *sharedPartition) writeDeadLetters(pending []locks.DeadLetters, settings *config.GroupSettings) error {
	if !p.h.hasDeadLetterQueue(settings) {
		return unusableQueueError("the group no longer has a dead letter queue")
	}
	l, err := p.hosted.Log()
	if err != nil {
		return protocol.ErrNotLeaderOrFollower
	}
	isEncrypted := l.Config().Cipher != nil
	ctx, cancel := context.WithTimeout(p.h.Ctx, deadLetterTimeout)
	defer cancel()
	queue, err := p.h.deadLetterQueue(ctx, p.key.Group, settings.DeadLetterTopic, isEncrypted)
	if err != nil {
		return err
	}
	to := protocol.TopicPartition{Topic: queue.Name, Partition: p.key.Partition % int32(len(queue.Partitions))}
	w := deadLetterWriter{p: p, to: to, copies: settings.DeadLetterCopies, pending: pending, codecs: l.Codecs("")}
	if w.copies && isEncrypted && !queue.IsEncrypted() {
		w.copies = false
		if _, ok := p.h.LogLimiter.Allow("share groups", "no copies", p.hosted.Topic, time.Now()); ok {
			p.h.Logger.Warn("dead letters get no copies of encrypted records, because their queue is not encrypted", "topic", p.hosted.Topic, "queue", queue.Name)
		}
	}
	return w.write()
}

// archive finishes the pending records up to the offset last.
func (p *sharedPartition) archive(pending []locks.DeadLetters, last int64) {
	p.h.stalled.Delete(p)
	p.changeAndStore(func(core *locks.Partition, _ locks.Limits) (*locks.Write, error) {
		return core.Archive(pending, last), nil
	}, nil)
}

func (p *sharedPartition) reportLostDeadLetters(queue string, first, last int64, err error) {
	p.count(func(a *activity) { a.deadLetterFailures++ })
	p.h.Logger.Error("cannot write dead letters; the records are archived without them", "group", p.key.Group, "topic", p.hosted.Topic,
		"partition", p.key.Partition, "queue", queue, "first", first, "last", last, "err", err)
}

// StalledDeadLetters describes a partition whose records wait, because the last attempt to write their dead letters has failed.
type StalledDeadLetters struct {
	Group, Queue string
	Source       protocol.TopicPartition
	Err          error
}

// StalledDeadLetters returns one such partition for each group, in the order of the groups.
func (h *Handlers) StalledDeadLetters() (all []StalledDeadLetters) {
	for _, s := range h.stalled.Range {
		all = append(all, s.(StalledDeadLetters))
	}
	slices.SortFunc(all, func(a, b StalledDeadLetters) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Source.Topic, b.Source.Topic), cmp.Compare(a.Source.Partition, b.Source.Partition))
	})
	return slices.CompactFunc(all, func(a, b StalledDeadLetters) bool { return a.Group == b.Group })
}

// produceToLeader appends a batch to a partition, whichever broker leads it, and waits until it is replicated.
func (h *Handlers) produceToLeader(to protocol.TopicPartition, batch []byte) error {
	written := make(chan error, 1)
	var timeout <-chan time.Time // the sender has its own
	p, hosted := h.Image().Partition(to), h.Replicas.Get(to.Topic, to.Partition)
	switch {
	case p == nil || p.Leader == metadata.NoLeader:
		return protocol.Errorf(protocol.ErrLeaderNotAvailable, "%s-%d has no leader", to.Topic, to.Partition)
	case p.Leader != h.NodeID:
		h.deadLetters.AddForLeader(p.Leader, to, &deadLetterBatch{to: to, records: batch, written: written})
	case hosted == nil:
		return protocol.ErrNotLeaderOrFollower
	default:
		timeout = time.After(deadLetterTimeout)
		internaltopic.AppendAndWait(hosted, batch, log.AppendOptions{LeaderEpoch: -1, RequestVersion: internaltopic.NewestProduce}, log.DurableOff,
			func(err error) { written <- err })
	}
	select {
	case err := <-written:
		return err
	case <-timeout:
		return protocol.ErrRequestTimedOut
	case <-h.Ctx.Done():
		return h.Ctx.Err()
	}
}

// deadLetterBatch is a batch on its way to another broker.
type deadLetterBatch struct {
	to      protocol.TopicPartition
	records []byte
	written chan<- error // it has room
}

// newDeadLetterSender returns a sender with one request for each batch. The requests of all source partitions overlap on one connection.
func newDeadLetterSender(peers *brokerclient.Pool) *brokerclient.Sender[*deadLetterBatch] {
	return brokerclient.NewSender(peers, brokerclient.SenderOptions[*deadLetterBatch]{
		Request: func(one []*deadLetterBatch) kmsg.Request { return one[0].request() },
		OnResponse: func(one []*deadLetterBatch, response kmsg.Response, err error) {
			one[0].written <- produceError(response, err)
		},
		Together:     func([]*deadLetterBatch, **deadLetterBatch) bool { return false },
		Conversation: func(b **deadLetterBatch) any { return *b },
	})
}

func (b *deadLetterBatch) request() kmsg.Request {
	req := kmsg.NewPtrProduceRequest()
	req.Version, req.Acks, req.TimeoutMillis = 12, -1, int32(deadLetterTimeout.Milliseconds())
	req.Topics = []kmsg.ProduceRequestTopic{{Topic: b.to.Topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: b.to.Partition, Records: b.records}}}}
	return req
}

// produceError returns the outcome of a Produce request for one partition.
func produceError(response kmsg.Response, err error) error {
	if err != nil {
		return fmt.Errorf("%w: %v", protocol.ErrNetworkException, err)
	}
	resp := response.(*kmsg.ProduceResponse)
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return protocol.ErrUnknownServerError
	}
	if code := protocol.ErrorCode(resp.Topics[0].Partitions[0].ErrorCode); code != protocol.None {
		return code
	}
	return nil
}

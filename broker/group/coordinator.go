package group

import (
	"log/slog"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/broker/reading"
	"github.com/barnabas-broker/barnabas/internal/base/clock"
	"github.com/barnabas-broker/barnabas/protocol"
)

// RequestContext is the part of a request that is not in its body. The version of the request is the Version field of
// the kmsg struct.
type RequestContext struct {
	ClientID   string // the prefix of the member ids that the coordinator generates
	ClientHost string // as DescribeGroups shows it: a slash and the address, "/10.0.0.1"
	Owner      string // for which the memory counts that the request takes; see coordinator.OwnerOf
	Connection uint64 // identifies the connection within this broker; 0 if there is none

	// Conn is for the notices about groups. It may be nil.
	Conn *reading.Conn

	// Verification is set for TxnOffsetCommit. It proves that the group's partition of __consumer_offsets is part of the
	// producer's transaction, and is passed on to the storage with the write.
	Verification any
}

// Topic is the result of looking up a topic that a request names, with the permissions of the request's sender.
type Topic struct {
	Name       string
	ID         protocol.UUID
	Partitions int32

	// Err is None, TOPIC_AUTHORIZATION_FAILED, UNKNOWN_TOPIC_OR_PARTITION, or UNKNOWN_TOPIC_ID. The caller decides in which
	// order these are checked.
	Err protocol.ErrorCode
}

// TopicLookup finds a topic on behalf of one principal: by name or, if name is empty and id is not zero, by id. Each method
// that takes a TopicLookup documents how it handles [Topic.Err].
type TopicLookup func(name string, id protocol.UUID) Topic

// GroupFilter returns None if the principal may perform the request's operation on the group, and otherwise
// the error, such as GROUP_AUTHORIZATION_FAILED. A nil filter allows all groups.
type GroupFilter func(groupID string) protocol.ErrorCode

// ledPartitions loads the partitions that this broker leads, and writes their records.
type ledPartitions = coordinator.Runtime[*shard, *write]

// Coordinator is one broker's group coordinator.
type Coordinator struct {
	*ledPartitions

	// Constant after New.
	cfg     Config
	storage coordinator.Storage
	shares  ShareStates
	leaders coordinator.Leaders // may be nil
	clock   *clock.Clock
	start   time.Time // the zero point of the monotonic clock

	deleted  deletedTopics
	patterns patternMatchCache // matches the patterns in consumers' subscriptions against topic names

	checks            stampChecks
	uncheckedWarnings coordinator.WarningLimiter

	history    *changeHistory
	visits     visitTable
	logger     *slog.Logger
	logLimiter audit.LogLimiter // for the changes of groups

	mu    sync.Mutex // a leaf lock: no other lock is taken while it is held
	stats Stats      // counters of all cores
}

// New returns a coordinator that leads no partition yet.
func New(opts Options) *Coordinator {
	if opts.Logger == nil {
		opts.Logger = slog.New(slog.DiscardHandler)
	}
	if opts.Shares == nil {
		opts.Shares = noShareStates{}
	}
	c := &Coordinator{cfg: opts.Config.withDefaults(), storage: opts.Storage, shares: opts.Shares, clock: opts.Clock, start: opts.Clock.Now()}
	c.history, c.logger, c.leaders = newHistory(), opts.Logger, opts.Leaders
	c.checks.uncompared, c.checks.outages = map[string]map[partitionKey]struct{}{}, map[partitionKey]leaderOutage{}
	c.logLimiter.Every, c.logLimiter.Most = 10*time.Second, 64
	c.ledPartitions = coordinator.New(coordinator.Options[*shard, *write]{Topic: OffsetsTopic,
		Keys: "groups", Storage: opts.Storage, Logger: opts.Logger, New: c.newShard,
		Codec: c.cfg.OffsetsTopicCodec, Timeout: c.cfg.OffsetsCommitTimeout, Clock: opts.Clock, Budget: opts.Budget})
	c.Every(c.cfg.OffsetsRetentionCheckInterval, expireOffsetsEvent{})
	if c.cfg.TopicRetention != nil {
		c.startSheddingOverdueOffsets(opts.Budget)
	}
	return c
}

// now returns the current time on the monotonic clock and on the wall clock.
func (c *Coordinator) now() eventTime {
	now := c.clock.Now()
	return eventTime{monotonicMs: now.Sub(c.start).Milliseconds() + 1, wallMs: now.UnixMilli()}
}

// withLockedCore calls f with the [core] that holds the group, while that core is locked.
func (c *Coordinator) withLockedCore(groupID string, f func(*core)) protocol.ErrorCode {
	return c.Do(groupID, readOnlyEvent{groupID: groupID, look: f})
}

// TopicsDeleted removes the committed offsets of topics that no longer exist, and rejects commits for these topics that are
// still in flight. Only the Name and ID of each topic are used.
func (c *Coordinator) TopicsDeleted(topics []Topic) {
	e := topicsDeletedEvent{names: make(map[string]struct{}, len(topics)), ids: make(map[protocol.UUID]struct{}, len(topics))}
	for i := range topics {
		c.deleted.add(topics[i].ID)
		e.names[topics[i].Name], e.ids[topics[i].ID] = struct{}{}, struct{}{}
	}
	c.checks.forgetOutages(e.names)
	c.DeliverAll(e)
}

// TransactionCompleted notifies the coordinator that a producer's commit or abort marker has been written to a partition of
// __consumer_offsets and is below the high watermark.
func (c *Coordinator) TransactionCompleted(partition int32, producerID int64, committed bool) {
	c.Deliver(partition, transactionMarkerEvent{producerID: producerID, committed: committed})
}

// Stats returns the coordinator's counters and the current values of its gauges.
func (c *Coordinator) Stats() Stats {
	c.mu.Lock()
	total := c.stats
	c.mu.Unlock()
	total.Stats = c.ledPartitions.Stats()
	for _, p := range c.Partitions() {
		_ = p.Inspect(func(s *shard) { s.core.addGauges(&total) }) // skips a partition that is not loaded
	}
	return total
}

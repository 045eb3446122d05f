package sharestate

import (
	"log/slog"
	"time"

	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/broker/share/locks"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Topic is the internal topic that holds the state of share groups.
const Topic = "__share_group_state"

// Storage gives the coordinator access to __share_group_state.
type Storage interface {
	coordinator.Storage

	// DeleteBefore deletes the records of a partition below an offset that has been replicated.
	DeleteBefore(partition int32, offset int64) error
}

// Options of a [Coordinator].
type Options struct {
	Storage       Storage       // required
	PruneInterval time.Duration // how often records that are not needed any more are deleted; default: 5 minutes
	Logger        *slog.Logger  // default: discard
	Budget        *limit.Budget // default: no limit

	// HasTopic reports whether a topic exists or can come back, as far as this broker knows now. It must not block. By default all
	// topics exist.
	HasTopic func(protocol.UUID) bool

	// Without Leaders, states get no stamps. TopicName is required with it, returns "" for an unknown topic, and must not block.
	Leaders   coordinator.Leaders
	TopicName func(protocol.UUID) string
}

// ledPartitions loads the partitions that this broker leads, and writes their records.
type ledPartitions = coordinator.Runtime[*shard, *pendingWrite]

// Coordinator is one broker's share coordinator.
type Coordinator struct {
	*ledPartitions
	opts Options // constant after New
}

// New returns a coordinator that leads no partition yet.
func New(opts Options) *Coordinator {
	if opts.Logger == nil {
		opts.Logger = slog.New(slog.DiscardHandler)
	}
	if opts.PruneInterval <= 0 {
		opts.PruneInterval = 5 * time.Minute
	}
	if opts.HasTopic == nil {
		opts.HasTopic = func(protocol.UUID) bool { return true }
	}
	if opts.TopicName == nil {
		opts.TopicName = func(protocol.UUID) string { return "" }
	}
	c := &Coordinator{opts: opts}
	c.ledPartitions = coordinator.New(coordinator.Options[*shard, *pendingWrite]{Topic: Topic,
		Keys: "shareStates", Storage: opts.Storage, Logger: opts.Logger, New: c.newShard,
		Budget: opts.Budget})
	c.Every(opts.PruneInterval, pruneEvent{})
	return c
}

// PartitionFor returns the partition of the topic that a key belongs to; ok is false while the
// topic does not exist.
func (c *Coordinator) PartitionFor(k Key) (partition int32, ok bool) {
	return c.ledPartitions.PartitionFor(k.String())
}

// runOnStates runs f on the states in the partition of __share_group_state that k belongs to. It calls done when the record that f
// returns is replicated.
func (c *Coordinator) runOnStates(k Key, f func(m stateTable, nowMs int64) (*record, error), done func(error)) {
	c.send(request{key: k, f: f, done: done})
}

func (c *Coordinator) send(r request) {
	if code := c.Do(r.key.String(), r); code != protocol.None {
		r.done(code)
	}
}

// Initialize creates or resets a state. The start offset may be [locks.NoOffset].
func (c *Coordinator) Initialize(k Key, epoch int32, startOffset int64, done func(error)) {
	stamp := c.stampNow(k, startOffset)
	c.runOnStates(k, func(m stateTable, nowMs int64) (*record, error) {
		r, err := m.initialize(k, epoch, startOffset, nowMs)
		return m.setStamp(k, r, stamp), err
	}, done)
}

// InitializeOnce is like Initialize, but keeps a state that has this epoch, whatever its start offset has become.
func (c *Coordinator) InitializeOnce(k Key, epoch int32, startOffset int64, done func(error)) {
	stamp := c.stampNow(k, startOffset)
	c.runOnStates(k, func(m stateTable, nowMs int64) (*record, error) {
		if s := m[k]; s != nil && s.epoch == epoch {
			return nil, nil
		}
		r, err := m.initialize(k, epoch, startOffset, nowMs)
		return m.setStamp(k, r, stamp), err
	}, done)
}

// Read passes the state of k to done. The caller is the leader of the partition that the group consumes, and leaderEpoch is
// its leader epoch. After that, leaders with an older epoch are rejected. The state has no offsets of records that the log has lost.
func (c *Coordinator) Read(k Key, leaderEpoch int32, done func(locks.State, error)) {
	c.readChecked(k, leaderEpoch, epochEnd{}, done)
}

// Write changes a state.
func (c *Coordinator) Write(k Key, u Update, done func(error)) {
	stamp := c.stampNow(k, 0)
	if stamp != 0 && u.LeaderEpoch >= 0 { // the leader can be ahead of this broker's metadata
		stamp = max(stamp, coordinator.StampOf(u.LeaderEpoch))
	}
	write := func(m stateTable, nowMs int64) (*record, error) {
		r, err := m.write(k, &u, nowMs)
		return m.setStamp(k, r, stamp), err
	}
	c.send(request{key: k, update: &u, f: write, done: done})
}

// Delete removes a state, if there is one.
func (c *Coordinator) Delete(k Key, done func(error)) {
	c.runOnStates(k, func(m stateTable, _ int64) (*record, error) { return m.remove(k), nil }, done)
}

// Summarize returns the state without its batches; ok is false if there is no state.
func (c *Coordinator) Summarize(k Key, done func(found Summary, ok bool, err error)) {
	var found Summary
	ok := false
	c.runOnStates(k, func(m stateTable, _ int64) (*record, error) {
		if s := m[k]; s != nil {
			found, ok = Summary{StateEpoch: s.epoch, LeaderEpoch: s.leaderEpoch, StartOffset: s.startOffset, Finished: s.finished}, true
		}
		return nil, nil
	}, func(err error) { done(found, ok, err) })
}

// TopicsDeleted removes the states of topics that no longer exist.
func (c *Coordinator) TopicsDeleted(ids []protocol.UUID) {
	gone := make(topicsDeleted, len(ids))
	for _, id := range ids {
		gone[id] = struct{}{}
	}
	c.DeliverAll(gone)
}

package share

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/broker/coordinator/internaltopic"
	"github.com/barnabas-broker/barnabas/broker/group"
	"github.com/barnabas-broker/barnabas/broker/interbroker/brokerclient"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/broker/share/sharestate"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Options are the dependencies of the handlers besides a [request.Context].
type Options struct {
	PruneInterval time.Duration // share.coordinator.state.topic.prune.interval.ms
	Logger        *slog.Logger  // the logger for the share coordinator
	Budget        *limit.Budget // for the share coordinator
	Peers         *brokerclient.Pool
	Offsets       *brokerclient.OffsetSearcher
	Leaders       coordinator.Leaders
	// EnsureTopic creates an internal topic unless it exists.
	EnsureTopic func(ctx context.Context, name string) error
}

// Handlers serves the APIs of this package, and runs the share coordinator.
type Handlers struct {
	*request.Context
	opts    Options
	groups  *group.Coordinator // set by Start
	states  *sharestate.Coordinator
	shared  *sharedPartitions
	calls   *brokerclient.Sender[shareStateCall]
	offsets *brokerclient.OffsetSearcher
	started time.Time
	wg      sync.WaitGroup // counts the goroutines that are writing dead letters

	activities activityTable
	// summaries has connections of its own, so that the calls of a scrape do not delay acknowledgements.
	summaries *brokerclient.Sender[shareStateCall]
	lookups   pendingLookups

	deadLetters *brokerclient.Sender[*deadLetterBatch]
	stalled     sync.Map // of StalledDeadLetters, by *sharedPartition
}

// New returns handlers with a coordinator that leads no partition yet. The caller must then call Start.
func New(c *request.Context, opts Options) *Handlers {
	h := &Handlers{Context: c, opts: opts, offsets: opts.Offsets, started: c.Clock.Now()}
	h.shared = newSharedPartitions(h, h.Memory.Open(mempool.Tasks))
	h.states = sharestate.New(sharestate.Options{Storage: storage{internaltopic.Storage{Context: c, Topic: sharestate.Topic}},
		HasTopic: h.hasTopic, PruneInterval: opts.PruneInterval, Logger: opts.Logger,
		Budget: opts.Budget, Leaders: opts.Leaders, TopicName: h.topicName})
	sending := brokerclient.SenderOptions[shareStateCall]{Request: shareStateRequest, OnResponse: completeShareStateCalls,
		Together: func(taken []shareStateCall, next *shareStateCall) bool {
			return taken[0].api == next.api && taken[0].key.Group == next.key.Group
		},
		Conversation: func(call *shareStateCall) any { return call.key.Group }}
	h.calls, h.summaries = brokerclient.NewSender(opts.Peers, sending), brokerclient.NewSender(opts.Peers, sending)
	h.deadLetters = newDeadLetterSender(opts.Peers)
	return h
}

// hasTopic reports whether a topic exists or can be undeleted.
func (h *Handlers) hasTopic(id protocol.UUID) bool {
	image := h.Image()
	return image.TopicByID(id) != nil || image.DeletedTopic(id) != nil
}

func (h *Handlers) topicName(id protocol.UUID) string {
	if t := h.Image().TopicByID(id); t != nil {
		return t.Name
	}
	return ""
}

// Start sets the group coordinator. It is separate from New because creating that coordinator requires [Handlers.States].
// Start must be called before the first request.
func (h *Handlers) Start(groups *group.Coordinator) { h.groups = groups }

// Coordinator returns the share coordinator.
func (h *Handlers) Coordinator() *sharestate.Coordinator { return h.states }

// States returns the interface through which the group coordinator initializes and deletes share states, on whichever broker
// they are stored.
func (h *Handlers) States() group.ShareStates { return shareStates{h} }

// TopicsDeleted forgets the states of deleted topics that this broker keeps.
func (h *Handlers) TopicsDeleted(ids []protocol.UUID) { h.states.TopicsDeleted(ids) }

// CloseConnection ends the sessions that a connection has opened.
func (h *Handlers) CloseConnection(id uint64) { h.shared.closeConnectionSessions(id) }

// Partitions returns how many partitions are held in memory for share groups.
func (h *Handlers) Partitions() int {
	h.shared.mu.Lock()
	defer h.shared.mu.Unlock()
	return len(h.shared.partitions)
}

// Close stops the coordinator and the sending of requests to other brokers.
func (h *Handlers) Close() {
	h.states.Close()
	h.calls.Close()
	h.summaries.Close()
	h.deadLetters.Close()
}

// Wait returns when no dead letters are being written any more.
func (h *Handlers) Wait() { h.wg.Wait() }

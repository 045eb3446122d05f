package txn

import (
	"context"
	"log/slog"
	"time"

	"github.com/barnabas-broker/barnabas/broker/coordinator/internaltopic"
	"github.com/barnabas-broker/barnabas/broker/group"
	"github.com/barnabas-broker/barnabas/broker/interbroker/brokerclient"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
)

// HandlerOptions are the dependencies of the handlers besides a [request.Context].
type HandlerOptions struct {
	Budget *limit.Budget // see Options
	Config Config
	Logger *slog.Logger // the coordinator's logger
	Peers  *brokerclient.Pool
	// Groups receives the offsets that are committed in a transaction, and is notified when the transaction ends.
	Groups        *group.Coordinator
	GroupHandlers *group.Handlers
	BrokerEpoch   func() int64 // returns the epoch of this broker's registration
	// WaitForTopic creates an internal topic unless it exists, and lets the request wait for that. It can return without the topic.
	WaitForTopic func(r *network.Request, name string)
	// StateDurability returns the value of barnabas.durable that holds for __transaction_state.
	StateDurability func() log.Durability
}

// Handlers serves the APIs for transactions and producer ids, and runs the coordinator. It also verifies transactional
// writes to partitions that this broker leads, by asking the transaction's coordinator, which may be on another broker.
type Handlers struct {
	*request.Context
	opts          HandlerOptions
	coordinator   *Coordinator
	ids           *producerIDs
	deleted       deletedTopics
	markers       *brokerclient.Sender[remoteMarker]
	verifications *brokerclient.Sender[remoteVerification]
}

// NewHandlers returns handlers with a coordinator that leads no partition yet.
func NewHandlers(c *request.Context, opts HandlerOptions) *Handlers {
	h := &Handlers{Context: c, opts: opts, ids: newProducerIDs(c, opts.BrokerEpoch)}
	h.markers = brokerclient.NewSender(opts.Peers, brokerclient.SenderOptions[remoteMarker]{Request: markersRequest, OnResponse: completeMarkers,
		Conversation: func(m *remoteMarker) any { return m.marker.ProducerID }})
	h.verifications = brokerclient.NewSender(opts.Peers,
		brokerclient.SenderOptions[remoteVerification]{Request: verificationRequest, OnResponse: h.completeVerifications,
			Together: canBatchVerification, Conversation: func(v *remoteVerification) any { return v.ID }})
	h.coordinator = New(Options{Budget: opts.Budget, Config: opts.Config, Storage: storage{internaltopic.Storage{Context: c, Topic: StateTopic}}, Markers: h,
		ProducerID: h.ids.nextID, Logger: opts.Logger, Clock: c.Clock})
	return h
}

// Coordinator returns the coordinator.
func (h *Handlers) Coordinator() *Coordinator { return h.coordinator }

// Close stops the coordinator and the sending of requests to other brokers.
func (h *Handlers) Close() {
	h.coordinator.Close()
	h.ids.close()
	h.markers.Close()
	h.verifications.Close()
}

// storage implements [coordinator.Storage] on top of __transaction_state.
type storage struct{ internaltopic.Storage }

// Load implements [coordinator.Storage]. If records were given up, it ends with a [log.LossBatch] for the last of them.
func (s storage) Load(ctx context.Context, partition int32, fn func(batch []byte) error) error {
	if err := s.awaitImage(ctx, partition); err != nil {
		return err
	}
	if err := s.Storage.Load(ctx, partition, fn); err != nil {
		return err
	}
	p := s.Replicas.Get(s.Topic, partition)
	if p == nil {
		return protocol.ErrNotLeaderOrFollower
	}
	l, _, err := p.Leader(-1)
	if err != nil {
		return err
	}
	if lost := l.AcceptedLosses(); len(lost) > 0 {
		return fn(log.LossBatch(lost[len(lost)-1].To - 1))
	}
	return nil
}

// awaitImageMaxPause is the longest polling interval of awaitImage, and so the longest that it can needlessly delay a load.
const awaitImageMaxPause = 50 * time.Millisecond

// awaitImage waits until the broker's published metadata image has caught up with the leader epoch in which this broker
// leads the given partition of __transaction_state. The coordinator is notified of its leadership before that image is
// published, and the older image may lack a partition of a transaction. The coordinator would then treat the partition as
// deleted and not write its marker, and the transaction would stay open there forever.
//
// Subscribing to metadata changes would not help: subscribers are also called before the image is published, and each new
// subscriber starts by comparing the whole image. So awaitImage polls, with exponential backoff.
func (s storage) awaitImage(ctx context.Context, partition int32) error {
	tp := protocol.TopicPartition{Topic: StateTopic, Partition: partition}
	backoff := pace.Backoff{First: time.Millisecond, Max: awaitImageMaxPause}
	for failures := 1; ; failures++ {
		p := s.Replicas.Get(tp.Topic, tp.Partition)
		if p == nil {
			return protocol.ErrNotLeaderOrFollower
		}
		_, role, err := p.Leader(-1)
		if err != nil {
			return err
		}
		if now := s.Image().Partition(tp); now != nil && now.LeaderEpoch >= role.LeaderEpoch {
			return nil
		}
		if err := pace.Sleep(ctx, backoff.After(failures)); err != nil {
			return err
		}
	}
}

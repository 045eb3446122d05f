package txn

import (
	"context"
	"errors"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// producerIDs hands out producer ids from blocks that the metadata store reserves for this broker.
type producerIDs struct {
	*request.Context
	epoch func() int64 // returns the broker epoch

	lifetime context.Context // ends with close
	cancel   context.CancelFunc

	turn chan struct{} // guards next and end; it is a channel so that waiting for the lock can time out
	next int64
	end  int64
}

func newProducerIDs(c *request.Context, epoch func() int64) *producerIDs {
	lifetime, cancel := context.WithCancel(context.Background())
	return &producerIDs{Context: c, epoch: epoch, lifetime: lifetime, cancel: cancel, turn: make(chan struct{}, 1)}
}

const (
	// producerIDTimeout is how long a producer waits for an id while the controller is unavailable. It then asks again, normally at
	// another broker, which may have ids left.
	producerIDTimeout = 5 * time.Second
	// reservationTimeout limits the reservation of a block of ids.
	reservationTimeout = 30 * time.Second
)

// nextID returns a producer id that has never been used. Every error wraps COORDINATOR_LOAD_IN_PROGRESS, whatever the cause,
// because older Java clients retry after this code and give up after most others.
func (p *producerIDs) nextID(ctx context.Context) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, producerIDTimeout)
	defer cancel()
	for {
		select {
		case p.turn <- struct{}{}:
		case <-ctx.Done():
			return -1, protocol.ErrCoordinatorLoadInProgress
		}
		if p.hasID() {
			id := p.next
			p.next++
			<-p.turn
			return id, nil
		}
		select {
		case err := <-p.refillInBackground():
			if err != nil {
				return -1, errors.Join(protocol.ErrCoordinatorLoadInProgress, err)
			}
		case <-ctx.Done():
			return -1, protocol.ErrCoordinatorLoadInProgress
		}
	}
}

// hasID reports whether the reserved block has an id left. The caller must have the turn.
func (p *producerIDs) hasID() bool { return p.next < p.end && p.next >= p.Image().LowestProducerID() }

// refillInBackground reserves a block in a goroutine, which goes on if the producer stops waiting. Otherwise a store that needs more
// than producerIDTimeout would never complete a reservation. The caller must have the turn, and the goroutine releases it.
func (p *producerIDs) refillInBackground() <-chan error {
	result := make(chan error, 1)
	go func() {
		ctx, cancel := context.WithTimeout(p.lifetime, reservationTimeout)
		defer cancel()
		result <- p.refill(ctx)
		<-p.turn
	}()
	return result
}

// close cancels a reservation that is under way, and waits for its end.
func (p *producerIDs) close() {
	p.cancel()
	p.turn <- struct{}{}
	<-p.turn
}

// refill reserves a new block if no id is left. The caller must have the turn.
func (p *producerIDs) refill(ctx context.Context) error {
	if p.hasID() {
		return nil
	}
	block, err := p.Metadata.AllocateProducerIDs(ctx, p.NodeID, p.epoch())
	if err == nil {
		p.next, p.end = block.First, block.First+int64(block.Count)
	}
	return err
}

// ReserveProducerIDs reserves a block of producer ids now, so that the next producer does not wait for the metadata store.
// It does nothing if ids are left. It is safe for concurrent use.
func (h *Handlers) ReserveProducerIDs(ctx context.Context) error {
	h.ids.turn <- struct{}{}
	defer func() { <-h.ids.turn }()
	return h.ids.refill(ctx)
}

// HandleInitProducerID serves API key 22, v0-v5 (KIP-98, KIP-360). It allocates a producer id. Needs IdempotentWrite on the
// cluster or Write on any topic. A request with a transactional id needs Write on that id instead.
func (h *Handlers) HandleInitProducerID(r *network.Request) {
	req := r.Msg.(*kmsg.InitProducerIDRequest)
	if req.TransactionalID != nil {
		h.initTransactionalProducer(r, req)
		return
	}
	resp := kmsg.NewPtrInitProducerIDResponse()
	resp.ProducerID, resp.ProducerEpoch = -1, -1
	id, epoch, err := h.initProducerID(r, req)
	if err != nil {
		resp.ErrorCode = request.ErrorCode(err)
	} else {
		resp.ProducerID, resp.ProducerEpoch = id, epoch
	}
	r.Reply(resp)
}

func (h *Handlers) initProducerID(r *network.Request, req *kmsg.InitProducerIDRequest) (id int64, epoch int16, err error) {
	if h.Decide(r, acl.IdempotentWrite, acl.Cluster()).Denied() && h.DecideAny(r, acl.Write, acl.TopicResource).Denied() &&
		!h.Authorize(r, acl.IdempotentWrite, acl.Cluster()) { // unlike Decide, Authorize also records the denial
		return -1, -1, protocol.ErrClusterAuthorizationFailed
	}
	if (req.ProducerID == -1) != (req.ProducerEpoch == -1) {
		return -1, -1, protocol.ErrInvalidRequest
	}
	// Only transactional producers can continue from an existing epoch. Other producers get a new id, as in Apache Kafka.
	r.Wait(network.ForStore, network.OwnDeadline, func(ctx context.Context) { id, err = h.ids.nextID(ctx) })
	return id, 0, err
}

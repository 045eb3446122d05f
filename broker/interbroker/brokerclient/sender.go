package brokerclient

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// SenderOptions define how items become requests.
type SenderOptions[T any] struct {
	// Request builds one request from several items.
	Request func([]T) kmsg.Request
	// OnResponse handles the response, or the error if the request failed. It must deliver a result for every item.
	OnResponse func([]T, kmsg.Response, error)
	// Together reports whether the next item may share a request with the items already taken, of which there is at least
	// one. If Together is nil, any items may share a request.
	Together func(taken []T, next *T) bool
}

// Sender sends requests of one kind to other brokers. At most one request to each broker is under
// way. Items that are added in that time go into the next request together.
type Sender[T any] struct {
	opts SenderOptions[T]
	p    *Pool

	mu     sync.Mutex
	peers  map[int32]*sendQueue[T]
	closed bool
}

// sendQueue has the items that wait to be sent to one broker.
//
// Invariant: sending is true exactly while one goroutine sends from the queue. During that time only that goroutine uses
// conn.
type sendQueue[T any] struct {
	waiting []T
	sending bool
	conn    *Connection
}

// maxItems bounds the items of one request.
const maxItems = 1000

// requestTimeout is the timeout of each request that a Sender sends.
const requestTimeout = 30 * time.Second

// NewSender returns a sender.
func NewSender[T any](p *Pool, opts SenderOptions[T]) *Sender[T] {
	return &Sender[T]{opts: opts, p: p}
}

// Add queues an item for a broker. SenderOptions.OnResponse is later called with the item, from another goroutine.
func (s *Sender[T]) Add(broker int32, item T) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		go s.opts.OnResponse([]T{item}, nil, protocol.ErrBrokerNotAvailable)
		return
	}
	if s.peers == nil {
		s.peers = map[int32]*sendQueue[T]{}
	}
	q := s.peers[broker]
	if q == nil {
		q = new(sendQueue[T])
		s.peers[broker] = q
	}
	q.waiting = append(q.waiting, item)
	if !q.sending {
		q.sending = true
		s.p.wg.Go(func() { s.drainQueue(broker, q) })
	}
}

// drainQueue sends requests until the queue is empty.
func (s *Sender[T]) drainQueue(broker int32, q *sendQueue[T]) {
	for {
		s.mu.Lock()
		n := min(len(q.waiting), maxItems)
		if n == 0 {
			q.sending, q.waiting = false, nil
			if s.closed && q.conn != nil {
				q.conn.Close()
			}
			s.mu.Unlock()
			return
		}
		for i := 1; i < n && s.opts.Together != nil; i++ {
			if !s.opts.Together(q.waiting[:i], &q.waiting[i]) {
				n = i
			}
		}
		items := slices.Clone(q.waiting[:n])
		q.waiting = slices.Delete(q.waiting, 0, n)
		s.mu.Unlock()
		response, err := s.roundTrip(broker, q, items)
		s.opts.OnResponse(items, response, err)
	}
}

// roundTrip sends one request and returns the response. The other broker may have closed a connection that was idle. If a
// request fails on an existing connection, roundTrip repeats it on a new one.
func (s *Sender[T]) roundTrip(broker int32, q *sendQueue[T], items []T) (kmsg.Response, error) {
	ctx, cancel := context.WithTimeout(s.p.Ctx, requestTimeout)
	defer cancel()
	if q.conn != nil {
		if response, err := q.conn.Request(ctx, s.opts.Request(items)); err == nil {
			return response, nil
		}
		q.conn.Close()
		q.conn = nil
	}
	conn, err := s.p.Connect(ctx, broker)
	if err != nil {
		return nil, err
	}
	response, err := conn.Request(ctx, s.opts.Request(items))
	if err != nil {
		conn.Close() // if the other broker does not support the request, the connection is still open
		return nil, err
	}
	q.conn = &conn
	return response, nil
}

// Close closes the idle connections. Requests in flight continue until they finish or the broker's context is cancelled.
func (s *Sender[T]) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	for _, q := range s.peers {
		if !q.sending && q.conn != nil {
			q.conn.Close()
		}
	}
}

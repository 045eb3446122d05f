package brokerclient

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/broker/interbroker"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// SenderOptions define how items become requests.
type SenderOptions[T any] struct {
	// Request builds one request from several items.
	Request func([]T) kmsg.Request
	// OnResponse handles the response, or the error if the request failed. It must deliver a result for every item. It does not
	// get the items of the request that have failed before, because their broker was fenced or replaced.
	OnResponse func([]T, kmsg.Response, error)
	// Together reports whether the next item may share a request with the items already taken, of which there is at least
	// one. If Together is nil, any items may share a request.
	Together func(taken []T, next *T) bool
	// Conversation returns a comparable key for what an item belongs to, such as its transaction. If it is set, the requests
	// to a Barnabas broker are multiplexed, and each has the items of one conversation.
	Conversation func(*T) any
}

// Sender sends requests of one kind to other brokers. On a multiplexed connection no request waits for the response to
// another. Otherwise at most one request to each broker is under way, and items that are added in that time go into the next
// request together. Either way, the items of a conversation are sent in order.
//
// A request that fails on an old connection is sent again on a new one, so the items must be safe to repeat.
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
// the connection. At most one of conn and multiplexed is set.
type sendQueue[T any] struct {
	waiting     []queued[T]
	sending     bool
	conn        *Connection
	multiplexed *interbroker.MultiplexedConn
}

// queued is an item that was added. Either its watch or [Sender.complete] delivers its result.
type queued[T any] struct {
	item  T
	watch *watch
}

func (q queued[T]) isOver() bool { return q.watch.isOver.Load() }

// disconnect drops the connection. Requests that are under way on a multiplexed one go on.
func (q *sendQueue[T]) disconnect() {
	if q.conn != nil {
		q.conn.Close()
	}
	if q.multiplexed != nil {
		q.multiplexed.Retire()
	}
	q.conn, q.multiplexed = nil, nil
}

// maxItems bounds the items of one request.
const maxItems = 1000

// requestTimeout is the timeout of each request that a Sender or a Client sends.
const requestTimeout = 30 * time.Second

// NewSender returns a sender.
func NewSender[T any](p *Pool, opts SenderOptions[T]) *Sender[T] {
	return &Sender[T]{opts: opts, p: p}
}

// Add queues an item for a broker. SenderOptions.OnResponse is later called with the item, from another goroutine. The item
// fails soon after the broker is fenced.
func (s *Sender[T]) Add(broker int32, item T) { s.add(broker, isAlive(broker), item) }

// AddForLeader is Add for the leader of a partition. The item also fails soon after that leader is replaced.
func (s *Sender[T]) AddForLeader(leader int32, tp protocol.TopicPartition, item T) {
	s.add(leader, leads(leader, tp), item)
}

func (s *Sender[T]) add(broker int32, check condition, item T) {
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
	w := s.p.watch(check, func(err error) { s.opts.OnResponse([]T{item}, nil, err) })
	q.waiting = append(q.waiting, queued[T]{item: item, watch: w})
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
			if s.closed {
				q.disconnect()
			}
			s.mu.Unlock()
			return
		}
		var taken []T
		for i := 1; i < n && s.opts.Together != nil; i++ {
			taken = append(taken, q.waiting[i-1].item)
			if !s.opts.Together(taken, &q.waiting[i].item) {
				n = i
			}
		}
		items := slices.Clone(q.waiting[:n])
		q.waiting = slices.Delete(q.waiting, 0, n)
		s.mu.Unlock()
		if unsent, err := s.send(broker, q, items); err != nil {
			s.complete(unsent, nil, err)
		}
	}
}

// send sends the items, and has their responses delivered. With an error it returns the items that have no result. The other
// broker may have closed a connection that was idle, so a failure on an existing connection is followed by a new one.
func (s *Sender[T]) send(broker int32, q *sendQueue[T], items []queued[T]) (unsent []queued[T], err error) {
	ctx, cancel := context.WithTimeout(s.p.Ctx, requestTimeout)
	defer cancel()
	if q.conn != nil || q.multiplexed != nil {
		items, err = s.sendConnected(ctx, q, items)
		if err == nil {
			return nil, nil
		}
	}
	if err := isAlive(broker)(s.p.Image()); err != nil {
		return items, err
	}
	if err := s.connect(ctx, broker, q); err != nil {
		return items, err
	}
	return s.sendConnected(ctx, q, items)
}

// connect opens the queue's connection, and multiplexes it if the other broker agrees.
func (s *Sender[T]) connect(ctx context.Context, broker int32, q *sendQueue[T]) error {
	conn, err := s.p.Connect(ctx, broker)
	if err != nil {
		return err
	}
	if s.opts.Conversation == nil {
		q.conn = &conn
		return nil
	}
	_, err = adminapi.Multiplex.Call(ctx, conn, adminapi.None{})
	var rejected *adminapi.Error
	switch {
	case err == nil:
		multiplexed := conn.Multiplex(requestTimeout)
		q.multiplexed = multiplexed
		s.p.wg.Go(func() { multiplexed.ReadResponses(s.p.Ctx) })
	case errors.Is(err, adminapi.ErrNotSupported), errors.As(err, &rejected):
		q.conn = &conn
	default:
		conn.Close()
		return err
	}
	return nil
}

// sendConnected is one attempt of send. After an error the queue has no connection.
func (s *Sender[T]) sendConnected(ctx context.Context, q *sendQueue[T], items []queued[T]) (unsent []queued[T], _ error) {
	items = slices.DeleteFunc(items, queued[T].isOver)
	if len(items) == 0 {
		return nil, nil
	}
	if q.multiplexed == nil {
		response, err := q.conn.Request(ctx, s.request(items))
		if err != nil {
			q.disconnect() // if the other broker does not support the request, the connection is still open
			return items, err
		}
		s.complete(items, response, nil)
		return nil, nil
	}
	conversations := s.byConversation(items)
	for i, together := range conversations {
		call, err := q.multiplexed.Send(s.request(together))
		if err != nil {
			q.disconnect()
			return slices.Concat(conversations[i:]...), err
		}
		s.p.wg.Go(func() {
			response, err := call.Wait()
			s.complete(together, response, err)
		})
	}
	return nil, nil
}

func (s *Sender[T]) request(all []queued[T]) kmsg.Request {
	items := make([]T, len(all))
	for i := range all {
		items[i] = all[i].item
	}
	return s.opts.Request(items)
}

// complete delivers the result of a request to those of its items that have none yet.
func (s *Sender[T]) complete(all []queued[T], response kmsg.Response, err error) {
	items := make([]T, 0, len(all))
	for i := range all {
		if all[i].watch.stop() {
			items = append(items, all[i].item)
		}
	}
	if len(items) > 0 {
		s.opts.OnResponse(items, response, err)
	}
}

// byConversation groups the items, and keeps the order within each group.
func (s *Sender[T]) byConversation(items []queued[T]) (groups [][]queued[T]) {
	indexes := map[any]int{}
	for i := range items {
		key := s.opts.Conversation(&items[i].item)
		index, ok := indexes[key]
		if !ok {
			index = len(groups)
			indexes[key] = index
			groups = append(groups, nil)
		}
		groups[index] = append(groups[index], items[i])
	}
	return groups
}

// Close closes the idle connections. Requests in flight continue until they finish or the broker's context is cancelled.
func (s *Sender[T]) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	for _, q := range s.peers {
		if !q.sending {
			q.disconnect()
		}
	}
}

package brokerclient

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// maxIdle is how many unused connections to one broker stay open. Each login costs round trips and an audit event.
const maxIdle = 4

// Client sends single requests to one broker, over connections that all Clients of a [Pool] share. A request has a connection to
// itself, so a slow one delays no other. A caller with many concurrent requests uses a [Sender] instead.
type Client struct {
	pool    *Pool
	broker  int32
	check   condition
	timeout time.Duration // 0 means requestTimeout
}

// Broker returns the client for a broker. Its requests fail soon after that broker is fenced.
func (p *Pool) Broker(id int32) Client { return Client{pool: p, broker: id, check: isAlive(id)} }

// Leader returns the client for the leader of a partition. Its requests also fail soon after that leader is replaced.
func (p *Pool) Leader(id int32, tp protocol.TopicPartition) Client {
	return Client{pool: p, broker: id, check: leads(id, tp)}
}

// Within returns a client with another timeout for each request.
func (c Client) Within(timeout time.Duration) Client {
	c.timeout = timeout
	return c
}

// Request implements kmsg.Requestor. After an error the request may have taken effect.
func (c Client) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(c.timeout, requestTimeout))
	defer cancel()
	ctx, stop := c.pool.while(ctx, c.check)
	defer stop()
	resp, err := c.send(ctx, req)
	if err != nil {
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	return resp, nil
}

// send tries an idle connection first. The other broker may have closed it, so a request that only reads gets a second attempt.
func (c Client) send(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	if conn, ok := c.pool.idle.take(c.broker); ok {
		resp, isBroken, err := c.sendOn(ctx, conn, req)
		if !isBroken || !onlyReads(req) {
			return resp, err
		}
	}
	conn, err := c.pool.Connect(ctx, c.broker)
	if err != nil {
		return nil, err
	}
	resp, _, err := c.sendOn(ctx, conn, req)
	return resp, err
}

// sendOn makes one attempt, and then keeps or closes the connection. isBroken means that the connection has failed by itself.
func (c Client) sendOn(ctx context.Context, conn Connection, req kmsg.Request) (resp kmsg.Response, isBroken bool, err error) {
	if err := conn.LowerVersion(req); err != nil {
		c.pool.idle.put(c.broker, conn)
		return nil, false, err
	}
	resp, err = conn.Request(ctx, req)
	switch {
	case ctx.Err() != nil: // the cancellation could still reach the connection's next request
		conn.Close()
	case err != nil:
		c.pool.idle.drop(c.broker) // they have been idle for longer
		return nil, true, err
	default:
		c.pool.idle.put(c.broker, conn)
	}
	return resp, false, err
}

// onlyReads reports whether a request is known to change nothing.
func onlyReads(req kmsg.Request) bool {
	switch req := req.(type) {
	case *kmsg.ListOffsetsRequest, *kmsg.DescribeConfigsRequest, *kmsg.ListTransactionsRequest, *kmsg.DescribeTransactionsRequest:
		return true
	case *kmsg.FetchRequest:
		return req.SessionEpoch < 0
	case *protocol.AdminRequest: // each method that makes a change is audited
		return slices.ContainsFunc(adminapi.Methods(), func(m *adminapi.Info) bool { return m.Name == req.Method && !m.Audited })
	}
	return false
}

// idleConnections has the connections that no Client is using.
type idleConnections struct {
	mu       sync.Mutex
	byBroker map[int32][]Connection // the most recently used one is last; nil after close
}

// take returns a connection that this broker has not closed. A closed one may have the API versions of an earlier process.
func (c *idleConnections) take(broker int32) (Connection, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, conn := range slices.Backward(c.byBroker[broker]) {
		c.byBroker[broker] = c.byBroker[broker][:i]
		select {
		case <-conn.closed:
		default:
			return conn, true
		}
	}
	return Connection{}, false
}

func (c *idleConnections) put(broker int32, conn Connection) {
	c.mu.Lock()
	hasRoom := c.byBroker != nil && len(c.byBroker[broker]) < maxIdle
	if hasRoom {
		c.byBroker[broker] = append(c.byBroker[broker], conn)
	}
	c.mu.Unlock()
	if !hasRoom {
		conn.Close()
	}
}

func (c *idleConnections) drop(broker int32) {
	c.mu.Lock()
	dropped := c.byBroker[broker]
	delete(c.byBroker, broker)
	c.mu.Unlock()
	closeAll(dropped)
}

func (c *idleConnections) close() {
	c.mu.Lock()
	all := c.byBroker
	c.byBroker = nil
	c.mu.Unlock()
	for _, conns := range all {
		closeAll(conns)
	}
}

func closeAll(conns []Connection) {
	for _, conn := range conns {
		conn.Close()
	}
}

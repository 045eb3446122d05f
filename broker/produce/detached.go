package produce

import (
	"bytes"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
)

// A producer often sends the first batches of a transaction in several requests, and each request has to wait for the transaction
// coordinator. If they waited in the goroutine that reads the connection, these round trips would happen one after another. So such a
// request is "detached": it continues in a goroutine of its own, and the connection reads the next request. If one of the limits below is
// reached, the request waits in the reading goroutine instead.
//
// Invariant: the requests of a connection are appended in the order in which they arrived.
const (
	maxDetachedRequests     = 4       // for one connection; an idempotent producer has at most five requests in flight
	maxDetachedRequestBytes = 1 << 20 // for one request
	maxDetachedBytes        = 8 << 20 // for all connections of the broker
)

// lastDetached returns a channel that is closed when all detached requests have been appended. It returns nil if that has already
// happened. It also removes the finished requests from c.detached.
func (c *Connection) lastDetached() <-chan struct{} {
	for len(c.detached) > 0 {
		select {
		case <-c.detached[0]:
			c.detached = c.detached[1:]
		default:
			return c.detached[len(c.detached)-1]
		}
	}
	return nil
}

// AwaitAppends blocks until all detached requests have been appended. It does not wait for their replication. The owner of the Connection
// must call it when the connection closes.
func (c *Connection) AwaitAppends() {
	if last := c.lastDetached(); last != nil {
		<-last
	}
}

// detach continues a checked request in a goroutine of its own, if the request has to wait for the coordinator or for earlier detached
// requests. If detach returns false, the caller has to continue the request itself.
func (c *Connection) detach(p *produce, checked checkedRequest) bool {
	earlier := c.lastDetached()
	awaitsCoordinator := p.coordinatorResult != nil && len(p.coordinatorResult) == 0
	if earlier == nil && !awaitsCoordinator {
		return false
	}
	// If a request with acks=0 fails, it closes the connection. If a request exceeds a quota, it mutes the connection. Both must happen
	// before the next request starts, so these requests are not detached.
	if p.req.Acks == 0 || request.ThrottleMs(p.r) > 0 {
		return false
	}
	if len(c.detached) == maxDetachedRequests || len(p.r.Body) > maxDetachedRequestBytes {
		return false
	}
	size := int64(len(p.r.Body) + network.SmallDecodeBytes)
	if !c.h.detachedBytes.TryAcquire(size) {
		return false
	}
	p.copyViews()
	p.c = &Connection{h: c.h, conn: c.conn, target: c.target} // c belongs to the reading goroutine
	appended := make(chan struct{})
	c.detached = append(c.detached, appended)
	p.r.Park(network.ForCoordinator, p.r.Received.Add(network.MaxCoordinatorWait), nil)
	go func() {
		defer close(appended)
		defer c.h.detachedBytes.Release(size)
		if earlier != nil {
			<-earlier
		}
		p.appendDetached(checked)
	}()
	return true
}

// appendDetached calls appendAll for a detached request. It charges the time of that work to the client's request-time quota, as the
// reading goroutine does for other requests. The wait for the coordinator is not charged.
func (p *produce) appendDetached(checked checkedRequest) {
	p.awaitCoordinator()
	// Copy these now, because p and p.r may be reused as soon as appendAll has responded.
	client, session, clientID := request.ClientOf(p.r), p.r.Session, p.r.ClientID
	began := &p.c.workBegan
	p.r.StartWorkClock(began)
	p.appendAll(checked)
	client.ChargeRequestTime(session, clientID, *began)
}

// copyViews copies the parts of the decoded request that point into the connection's read buffer, because the next request will overwrite
// that buffer.
func (p *produce) copyViews() {
	p.req.TransactionalID = bytes.Clone(p.req.TransactionalID)
	for t := range p.req.Topics {
		topic := &p.req.Topics[t]
		topic.Name = bytes.Clone(topic.Name)
		for i := range topic.Partitions {
			topic.Partitions[i].Records = bytes.Clone(topic.Partitions[i].Records)
		}
	}
}

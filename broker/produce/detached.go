package produce

import (
	"bytes"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
)

// A producer often sends the first batches of a transaction in several requests, and each has to wait for the coordinator. Such
// a request is detached from the goroutine that reads the connection, so that the next verifications overlap with its own. At
// one of the limits below, the request waits in the reading goroutine instead.
//
// Invariant: the requests of a connection are appended in order, each after the one before.
const (
	maxDetachedRequests     = 4       // of a connection; a producer has at most five requests in flight
	maxDetachedRequestBytes = 1 << 20 // of one request
	maxDetachedBytes        = 8 << 20 // of the broker
)

// lastDetached returns a channel that is closed when all detached requests are appended, or nil if they are already.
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

// AwaitAppends returns when all detached requests are appended. It must be called before the connection is dropped.
func (c *Connection) AwaitAppends() {
	if last := c.lastDetached(); last != nil {
		<-last
	}
}

// detach continues a checked request in a goroutine of its own, if it has to wait for the coordinator or for earlier requests.
// It reports false if the caller has to continue the request.
func (c *Connection) detach(p *produce, checked checkedRequest) bool {
	earlier := c.lastDetached()
	awaitsCoordinator := p.coordinatorResult != nil && len(p.coordinatorResult) == 0
	if earlier == nil && !awaitsCoordinator {
		return false
	}
	// An error with acks=0, and an exceeded quota, must take effect before the next request starts.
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

// appendDetached is appendAll, and charges its time to the request-time quota, as the reading goroutine does for its own work.
func (p *produce) appendDetached(checked checkedRequest) {
	p.awaitCoordinator()
	client, session, clientID := request.ClientOf(p.r), p.r.Session, p.r.ClientID // the response releases p and p.r
	began := &p.c.workBegan
	p.r.StartWorkClock(began)
	p.appendAll(checked)
	client.UseTime(session, clientID, *began)
}

// copyViews makes the decoded request independent of the connection's buffer, which the next request will use.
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

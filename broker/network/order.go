package network

import (
	"encoding/binary"
	"errors"
	"io"
	"net"
	"time"

	"github.com/barnabas-broker/barnabas/protocol"
)

// disconnectCheckInterval is how often a connection checks for a disconnect while its next request waits for earlier ones.
const disconnectCheckInterval = time.Second

// keyOf returns the API key of a frame whose size field has been removed, or -1 if the frame is too short.
func keyOf(frame []byte) int16 {
	if len(frame) < 2 {
		return -1
	}
	return int16(binary.BigEndian.Uint16(frame))
}

// awaitStart waits until the connection's next request, which has the given API key, may start. First it waits until all earlier requests
// have their responses, unless the request may overlap with them. Then it waits while a quota mutes the connection. This order matters,
// because an earlier request can still exceed a quota and mute the connection when it finishes.
func (c *Conn) awaitStart(key int16) error {
	if !c.mayOverlap(key) && c.hasRequestsInFlight() {
		if err := c.awaitEarlierRequests(key); err != nil {
			return err
		}
		c.readAt = time.Now() // the wait does not count against the request's own timeout
		c.slice.Restart()
	}
	if c.mutedUntil.Load() == 0 {
		return nil
	}
	return c.waitWhileMuted()
}

// mayOverlap reports whether a request with the given API key may start while earlier ones wait for their responses.
func (c *Conn) mayOverlap(key int16) bool {
	if c.isUnordered(c.lastAPI) {
		return c.isUnordered(c.handler.API(key))
	}
	return c.lastAPI != nil && c.lastAPI.Pipelined && c.lastAPI.Key == key
}

// Multiplex lets requests of [API.Multiplexed] APIs overlap from now on, and sends each of their responses when it is ready.
// The caller must have checked that the peer is a broker.
func (c *Conn) Multiplex() { c.multiplexed.Store(true) }

// IsMultiplexed reports whether [Conn.Multiplex] has been called. If so, a parked request of an [API.Multiplexed] API does not delay other
// requests of such APIs.
func (c *Conn) IsMultiplexed() bool { return c.multiplexed.Load() }

// isUnordered reports whether responses of the API may be sent out of order on this connection. a may be nil.
func (c *Conn) isUnordered(a *API) bool { return a != nil && a.Multiplexed && c.IsMultiplexed() }

// maxMultiplexedStall is how long the reading goroutine of a multiplexed connection may block, for example on a disk. After a longer stall
// the connection is closed, and its remaining requests do not start.
//
// If the sending broker gets no response, it times out and repeats its requests on another connection. The original requests must not be
// applied after that, so this limit is well below the sender's timeout. In the older transaction protocol, a late transaction marker would
// end the producer's next transaction.
const maxMultiplexedStall = 10 * time.Second

var errStalled = errors.New("the requests of a multiplexed connection have waited too long")

// checkStall returns an error if the connection must be closed; see maxMultiplexedStall.
func (c *Conn) checkStall() error {
	if c.IsMultiplexed() && time.Since(c.readAt) > maxMultiplexedStall {
		return errStalled
	}
	return nil
}

// moveToHeadLocked makes r the first request of the queue, so that its response does not wait for other responses.
func (c *Conn) moveToHeadLocked(r *Request) {
	if c.head == r {
		return
	}
	before := c.head
	for before.next != r {
		before = before.next
	}
	before.next = r.next
	if c.tail == r {
		c.tail = before
	}
	r.next = c.head
	c.head = r
}

func (c *Conn) hasRequestsInFlight() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.inFlight > 0
}

// awaitEarlierRequests sends the responses that are ready, and waits until no request is in flight.
//
// No goroutine reads the socket during this wait, so awaitEarlierRequests checks regularly whether the client has disconnected. If so, it
// returns io.EOF. That ends a waiting fetch and drops the requests that have not started; see half_close.go. If the next request is a
// Produce, the wait continues, because a producer with acks=0 may disconnect as soon as it has sent its records.
func (c *Conn) awaitEarlierRequests(nextKey int16) error {
	if err := c.flush(); err != nil {
		return err
	}
	for {
		isDone, err := c.waitUpTo(disconnectCheckInterval, func() bool { return c.inFlight == 0 })
		if isDone || err != nil {
			return err
		}
		if nextKey != protocol.KeyProduce && c.hasClientDisconnected() {
			return io.EOF
		}
	}
}

// waitUpTo waits until isDone returns true, but at most for d, and returns the last result of isDone. It calls isDone with c.mu held, each
// time that c.room is signaled. It returns net.ErrClosed if the connection is closed.
func (c *Conn) waitUpTo(d time.Duration, isDone func() bool) (bool, error) {
	isOver := false // guarded by mu
	timer := time.AfterFunc(d, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		isOver = true
		c.room.Broadcast()
	})
	defer timer.Stop()
	c.mu.Lock()
	defer c.mu.Unlock()
	for !c.closed && !isOver && !isDone() {
		c.room.Wait()
	}
	if c.closed {
		return false, net.ErrClosed
	}
	return isDone(), nil
}

// hasClientDisconnected reports whether the client has closed its end of the connection. It reads nothing.
func (c *Conn) hasClientDisconnected() bool {
	if c.tcp != nil {
		return isClosedByPeer(c.tcp)
	}
	err := c.net.SetReadDeadline(time.Time{}) // a net.Pipe rejects this once either end is closed
	return err != nil
}

package network

import "time"

const (
	// longHold is the length of a hold after which the next one has time for readAhead, which takes readAheadTime.
	longHold      = 5 * time.Millisecond
	readAheadTime = time.Millisecond
)

// Hold is [Request.Await] for a wait that can take many seconds, in the reading goroutine. The responses to earlier requests are
// sent during the wait. wait should end early if its argument reports false.
func (r *Request) Hold(wait func(mayGoOn func() bool)) {
	c, began := r.Conn, time.Now()
	c.mu.Lock()
	c.startWriterLocked()
	c.mu.Unlock()
	c.awaitsProof.Store(true)
	defer c.awaitsProof.Store(false)
	r.Await(func() {
		if c.lastHold >= longHold {
			c.readAhead()
		}
		wait(func() bool { return r.MayKeepWaiting() && !c.IsAbandoned() })
	})
	c.lastHold = time.Since(began)
}

// MayKeepWaiting reports whether the connection is open, and no other request needs the memory of this one. Any goroutine may call
// it before the response.
func (r *Request) MayKeepWaiting() bool {
	r.Conn.mu.Lock()
	isClosed, memory := r.Conn.closed, r.admitted
	r.Conn.mu.Unlock()
	return !isClosed && (!memory.IsReserved() || memory.HasRoomToWait())
}

// IsAbandoned reports whether a response would no longer reach the client. Only the reading goroutine may call it, or another
// goroutine while that one waits for a handler.
func (c *Conn) IsAbandoned() bool { return c.isClosed() || c.hasClientDisconnected() }

// readAhead reads the requests that wait behind the present one, so that they have the same time of arrival. One read does that
// on a bare socket, but with TLS it returns a single record. An error is left to the next read.
func (c *Conn) readAhead() {
	if c.raw != nil || c.buffer == nil || c.hasFrame() {
		return
	}
	err := c.net.SetReadDeadline(time.Now().Add(readAheadTime))
	for err == nil && c.end < len(c.buf) {
		var n int
		n, err = c.net.Read(c.buf[c.end:])
		c.end += n
	}
	_ = c.net.SetReadDeadline(time.Time{})
	c.arrivedAt = time.Now()
}

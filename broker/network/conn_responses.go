package network

import (
	"net"
	"time"
)

// enqueue appends r to the request queue, which determines the order of responses. It first waits while the connection has too many
// requests in flight or too many unsent bytes. A large request skips this wait, because it has already waited in the same way before it
// reserved its memory (r.admitted).
func (c *Conn) enqueue(r *Request) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.parkLastRequestLocked()
	if !r.admitted.IsReserved() {
		c.awaitQueueRoomLocked()
	}
	if c.closed {
		return net.ErrClosed
	}
	r.startClock()
	if c.tail == nil {
		c.head = r
	} else {
		c.tail.next = r
	}
	c.tail = r
	c.inFlight++
	c.inline = r
	return nil
}

func (c *Conn) awaitQueueRoom() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.awaitQueueRoomLocked()
}

// awaitQueueRoomLocked waits while the connection has too many requests in flight or too many unsent bytes. It unlocks c.mu during the
// wait.
func (c *Conn) awaitQueueRoomLocked() {
	flushed := false
	for (c.inFlight >= maxInFlight || c.unsent > maxUnsent || c.held > c.maxHeldResponseBytes()) && !c.closed {
		// The handler may have held back requests in order to batch them. They count as in flight, and would never finish while we wait. So
		// the handler must process them first.
		if !flushed {
			c.callUnlocked(c.handler.Flush)
			flushed = true
			continue
		}
		c.inline = nil
		// If responses are ready and no goroutine is writing, this goroutine must write them. Otherwise nothing would make room.
		if c.writing || c.out.empty() {
			c.room.Wait()
			continue
		}
		c.beginWritingLocked()
		c.callUnlocked(func() { _ = c.writeLoop() }) // a failure closes the connection
	}
	if flushed {
		c.resumedAt = time.Now()
	}
}

// callUnlocked releases mu, calls f, and locks mu again, even if f panics.
func (c *Conn) callUnlocked(f func()) {
	c.mu.Unlock()
	defer c.mu.Lock()
	f()
}

// maxHeldResponseBytes returns how many bytes of responses the connection may hold in memory.
func (c *Conn) maxHeldResponseBytes() int {
	if c.server.buffers.isExhausted(c.shard()) {
		return scarceUnsentMemory
	}
	return maxUnsentMemory
}

// markResponded records that the response of r is ready. The response is sent after the responses to all earlier requests. Any goroutine
// may call markResponded, and must not use r afterwards, because r may already have been reused.
//
// If the reading goroutine is still working through the requests that have arrived, and r is the latest of them, r is c.inline. The
// reading goroutine then writes the response later, together with the other responses. In all other cases markResponded starts a
// goroutine that writes, so the caller never blocks on the socket.
func (c *Conn) markResponded(r *Request) {
	if r.intercept != nil {
		r.runInterceptor()
		return
	}
	held := r.heldBytes()
	if !r.countResponse(held) {
		r.dropResponse(cap(r.Encoded))
		return
	}
	c.mu.Lock()
	// Take the memory out of r now, because moveResponsesToOutputLocked resets r. We release the memory after unlocking.
	admitted := r.admitted
	r.admitted = WorkMemory{}
	c.held += held
	r.done = true
	c.endWaitLocked(r)
	if c.isUnordered(r.API) {
		c.moveToHeadLocked(r)
	}
	if c.head == r {
		c.moveResponsesToOutputLocked()
		if c.inline != r {
			c.startWriterLocked()
		}
	} else {
		r.clock.responded = time.Now()
	}
	c.mu.Unlock()
	admitted.Release()
}

// ReplyAll sends the responses to requests that the handler has deferred in order to batch them. The requests must have no
// reserved memory, no wait and no attachments, and the Encoded field of each must be a complete frame. Only the connection's
// [ConnHandler] may call it.
func (c *Conn) ReplyAll(requests []*Request) {
	if len(requests) == 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	// The metrics report how long a response has waited for earlier responses (the phase ResponseQueue). These responses can have to wait
	// only if other requests are in flight, so we read the clock only then.
	var responded time.Time
	if c.inFlight > len(requests) {
		responded = time.Now()
	}
	for _, r := range requests {
		r.clock.responded = responded
		c.held += r.heldBytes()
		r.done = true
	}
	if c.head.done {
		c.moveResponsesToOutputLocked()
	}
}

// closeAfterEarlierResponses completes r, and closes the connection when the responses up to r are sent. No further request starts.
func (c *Conn) closeAfterEarlierResponses(r *Request) {
	c.ending.Store(true)
	c.mu.Lock()
	if c.hangUp == nil {
		c.hangUp = r
	}
	c.mu.Unlock()
	c.markResponded(r)
}

// moveResponsesToOutputLocked moves the responses at the head of the queue to c.out. It stops at the first request without a response. It
// counts each finished request in the metrics, and returns the request to the pool for reuse.
func (c *Conn) moveResponsesToOutputLocked() {
	now := time.Now()
	sinceStart := now.Sub(c.server.started)
	finished := finishedRequests{shard: c.shard()}
	for r := c.head; r != nil && r.done; r = c.head {
		if c.closed || c.out.hangUp {
			// This response will never be sent, so release its memory and its regions of log files here.
			c.held -= r.heldBytes()
			c.addConvertedBytes(-r.converted)
			r.releaseReservation()
			r.releaseAttachments()
		} else {
			r.Outcome.ResponseBytes = c.out.add(r)
			c.unsent += r.Outcome.ResponseBytes
			if r.Outcome.ResponseBytes > 0 {
				c.out.noteUnsent(r, sinceStart)
			}
			if c.hangUp == r {
				c.out.hangUp = true
			}
		}
		c.head = r.next
		if c.head == nil {
			c.tail = nil
		}
		c.inFlight--
		if !r.uncounted {
			r.stopClock(now)
			finished.add(&c.server.Metrics, r)
			if c.observer != nil {
				c.observer.Finished(r, now)
			}
		}
		r.reset()
		requests.Put(r)
	}
	finished.flushToMetrics(&c.server.Metrics)
	if c.closed && c.head == nil {
		// The connection is closed and has no requests left, so checkWaitsLocked stops the timer c.alarm. Otherwise that timer would keep
		// the connection in memory until the deadline of a finished request, which the client can set far in the future.
		c.checkWaitsLocked()
	}
	c.room.Signal()
}

// heldBytes returns how many bytes of the response are in memory. Regions of log files do not count.
func (r *Request) heldBytes() int {
	n := len(r.Encoded)
	for i := range r.Attachments {
		n += r.Attachments[i].To - r.Attachments[i].From
	}
	return n
}

func (r *Request) releaseAttachments() {
	for i := range r.Attachments {
		r.Attachments[i].Region.Release()
	}
}

// startWriterLocked starts a goroutine that writes c.out to the socket, unless another one is already writing.
func (c *Conn) startWriterLocked() {
	if c.writing || c.out.empty() || c.closed {
		return
	}
	c.beginWritingLocked()
	writers := &c.server.writers[c.shard()]
	writers.Add(1)
	go func() {
		defer writers.Done()
		_ = c.writeLoop() // a failure closes the connection
	}()
}

// flush makes the handler start the requests that it has held back. It then writes c.out to the socket, unless another
// goroutine is already writing. It is called by the reading goroutine.
func (c *Conn) flush() error {
	c.handler.Flush()
	c.mu.Lock()
	c.parkLastRequestLocked()
	c.inline = nil
	if c.closed {
		c.mu.Unlock()
		return net.ErrClosed
	}
	if c.writing || c.out.empty() {
		c.mu.Unlock()
		return nil
	}
	c.beginWritingLocked()
	c.mu.Unlock()
	return c.writeLoop()
}

// beginWritingLocked sets c.writing. It also resets the time of the last write progress. Otherwise, if sweepConnections
// ran before the first write, it would consider the client stalled.
func (c *Conn) beginWritingLocked() {
	c.writing = true
	c.lastWriteProgress = c.server.coarseNow.Load()
}

// writeLoop writes until c.out is empty. The caller must have set c.writing, and must not hold c.mu. If a write fails, writeLoop closes the
// connection.
func (c *Conn) writeLoop() error {
	for {
		c.mu.Lock()
		if c.out.empty() || c.closed {
			c.writing = false
			c.room.Signal() // wakes the reading goroutine if it is waiting
			closed := c.closed
			c.mu.Unlock()
			if closed {
				return net.ErrClosed
			}
			return nil
		}
		// Swap the two output buffers. We can then write without the lock, while other goroutines add responses to c.out.
		taken := c.out
		c.out = c.spare
		c.spare = outputBuffer{}
		c.lastWriteProgress = c.server.coarseNow.Load()
		c.mu.Unlock()

		size, held := taken.size, len(taken.bytes)
		err := taken.writeTo(c)
		taken.countSent(c)
		hangUp := taken.hangUp
		c.addConvertedBytes(-taken.converted)
		taken.reset()

		c.mu.Lock()
		c.spare = taken
		c.unsent -= size
		c.held -= held
		c.room.Signal()
		c.mu.Unlock()
		c.markActive()
		if err == nil && hangUp {
			if c.lingers.Load() {
				c.lingeringClose()
				return net.ErrClosed
			}
			err = net.ErrClosed
		}
		if err != nil {
			c.mu.Lock()
			c.writing = false
			c.mu.Unlock()
			c.close()
			return err
		}
	}
}

package network

import "github.com/barnabas-broker/barnabas/protocol"

// keyEnd is how many bytes of a frame must have arrived before its API key is known.
const keyEnd = 6

// reserveIncomingMemory waits until the connection may allocate a larger buffer for the frame that it is receiving. size is the size of the
// whole frame, and bytes is the size of the new buffer.
//
// The client's SASL session may expire during the wait. The frame must still be served then, so the length of the wait is reported to
// c.gate, the connection's SASL state machine.
func (c *Conn) reserveIncomingMemory(key int16, size, bytes int) error {
	r := &c.arrival
	if r.pool == nil {
		// This is the frame's first reservation. Wait for earlier requests and for quotas now, so that the request does not hold memory of
		// the pool during those waits.
		if err := c.awaitStart(key); err != nil {
			return err
		}
		if err := c.flush(); err != nil {
			return err
		}
		id := c.incomingPoolOf(key)
		r.pool, r.conn, r.client = &c.server.incoming[id], c, &c.memoryAccount().incoming[id]
		r.size, r.fullBytes = int64(size), int64(size)
		if size > bufferSize {
			r.fullBytes = int64(bufferCapacity(size))
		}
	}
	waited := r.pool.grow(r, int64(bytes))
	if c.gate != nil {
		c.gate.AddDelay(waited)
	}
	return nil
}

func (c *Conn) incomingPoolOf(key int16) workPoolID {
	between := c.server.options.IsBetweenNodes
	switch {
	case between == nil || !between(c.session.Load(), key):
		return clientWork
	case key == protocol.KeyFetch:
		return followerWork
	}
	return nodeWork
}

// releaseIncomingMemory releases the memory that reserveIncomingMemory took.
func (c *Conn) releaseIncomingMemory() {
	if r := &c.arrival; r.pool != nil {
		r.pool.release(r)
		r.pool = nil
	}
}

// closeStalledRequests closes connections whose stalled requests hold memory that other requests need; see incomingPool.sweep. It runs
// every second.
func (s *Server) closeStalledRequests() {
	for id := range s.incoming {
		waitsForClient := map[*Conn]bool{}
		for _, c := range s.incoming[id].connections() {
			// A request counts as stalled not only while it waits for its client, but also while it waits for a proof that this broker
			// still leads a partition. That wait can last 25 s, and requests for healthy partitions would get no memory in that time.
			// Closing the connection ends the wait before anything is appended, so the client's retry does not create duplicates.
			waitsForClient[c] = c.isWaitingForClient() || c.awaitsProof.Load()
		}
		for _, c := range s.incoming[id].sweep(waitsForClient) {
			if c.isClosed() {
				continue // closed earlier, but its handler has not returned yet
			}
			s.Metrics.SlowRequests.Add(1)
			c.logger().Info("closing a connection: its request holds memory that other requests need, and waits for its client or for a proof of leadership",
				"principal", c.session.Load().Principal.String())
			c.close()
		}
	}
}

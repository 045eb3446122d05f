package network

import "github.com/barnabas-broker/barnabas/protocol"

// keyEnd is how many bytes of a frame must have arrived before its API key is known.
const keyEnd = 6

// reserveIncomingMemory waits until the connection may have a buffer of bytes for a frame of size bytes. The wait is reported to the
// SASL state machine (c.gate), so that the frame is still served if the client's session expires during the wait.
func (c *Conn) reserveIncomingMemory(key int16, size, bytes int) error {
	r := &c.arrival
	if r.pool == nil {
		if err := c.awaitStart(key); err != nil { // a request must not hold memory while it waits for earlier ones or for a quota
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

// closeStalledRequests makes stalled requests give way to those that wait for their memory. It runs every second.
func (s *Server) closeStalledRequests() {
	for id := range s.incoming {
		waitsForClient := map[*Conn]bool{}
		for _, c := range s.incoming[id].connections() {
			waitsForClient[c] = c.isWaitingForClient()
		}
		for _, c := range s.incoming[id].sweep(waitsForClient) {
			if c.isClosed() {
				continue // its handler has yet to return
			}
			s.Metrics.SlowRequests.Add(1)
			c.logger().Info("closing a connection: its client sends or reads slowly, and its request holds memory that other requests need",
				"principal", c.session.Load().Principal.String())
			c.close()
		}
	}
}

package network

import "time"

// A client may close only its sending side and then wait for its responses, as nc does. The server sees the end of the input, and cannot
// tell such a client from one that has closed its socket or has exited. So it treats both alike. It releases at once what it needed to
// read requests, and shortens the waits that only the client needs (see waitRules.endsOnClose). It keeps the socket until the requests
// in flight have their responses. Otherwise a Produce request would store its records, and its client would never learn that.

// MaxHalfClosedWait is how long a connection waits for its requests in flight after the end of its input. The client chooses the
// timeouts of its requests. Without this limit, a client that is long gone could occupy a socket for weeks. And during an outage,
// clients give up and connect again all the time, so the limit must be short. It covers a slow sync, the timeout of an offset commit,
// and the delay of a group's first rebalance.
const MaxHalfClosedWait = 10 * time.Second

// beginHalfClose is called when the input has ended. It reports whether the connection has to stay open for responses.
func (c *Conn) beginHalfClose() bool {
	// Another broker, which may multiplex or upgrade its connection, never closes only one side.
	if c.IsMultiplexed() || c.frames != nil || c.isBroken() {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed || c.hasSentAllLocked() {
		return false
	}
	c.inputEndedAt = time.Now()
	c.checkWaitsLocked()
	return true
}

// finishHalfClose waits until the responses are sent, and closes the connection.
func (c *Conn) finishHalfClose() {
	defer c.close()
	for {
		isDone, err := c.waitUpTo(disconnectCheckInterval, c.hasSentAllLocked)
		if isDone || err != nil || c.isBroken() {
			return
		}
		// The limit does not apply to a client that only has to read its responses. If it stops reading, sweepConnections closes
		// the connection.
		if time.Since(c.inputEndedAt) >= MaxHalfClosedWait && c.hasRequestsInFlight() {
			return
		}
	}
}

// isBroken reports whether it is certain that no response can reach the client. If the client has closed its socket, that becomes
// certain when its system has responded to some bytes with a reset.
func (c *Conn) isBroken() bool {
	if c.tcp != nil {
		return isReset(c.tcp)
	}
	return c.hasClientDisconnected() // a net.Pipe cannot be half closed
}

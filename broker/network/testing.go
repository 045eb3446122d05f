package network

import (
	"net"
	"sync"
	"time"
)

// Testing gives the tests of a whole broker access to internal state of the server that clients cannot see or change.
type Testing struct{ s *Server }

// Testing returns the methods for tests.
func (s *Server) Testing() Testing { return Testing{s} }

// SetAuthTimeout changes how long clients have to authenticate.
func (t Testing) SetAuthTimeout(d time.Duration) { t.s.authTimeout.Store(int64(d)) }

// LimitUnauthenticated changes the limits on unauthenticated clients. It is called before the
// first client connects.
func (t Testing) LimitUnauthenticated(connectionsPerIP int, bytes int64) {
	t.ForNewClients(func() {
		t.s.unauthenticated.limits.connectionsPerIP, t.s.unauthenticated.limits.bytes = connectionsPerIP, bytes
	})
}

// ForNewClients calls change while holding the lock of the unauthenticated clients. Clients that connect later and have to
// authenticate are thus guaranteed to see the change.
func (t Testing) ForNewClients(change func()) {
	t.s.unauthenticated.mu.Lock()
	defer t.s.unauthenticated.mu.Unlock()
	change()
}

// Sweep checks for idle, slow and stalled connections as if the given time had passed.
func (t Testing) Sweep(later time.Duration) {
	now := t.s.coarseNow.Load() + int64(later/time.Second)
	t.s.sweepConnections(now)
	t.s.closeUnread(now)
	t.s.closeBlockingResponses(now)
}

// BeginWriting advances the server's clock by idle, and then marks all connections as being written to. That simulates a write that is just
// about to begin after a long pause.
func (t Testing) BeginWriting(idle time.Duration) {
	t.s.coarseNow.Add(int64(idle / time.Second))
	t.s.mu.Lock()
	defer t.s.mu.Unlock()
	for c := range t.s.conns {
		c.mu.Lock()
		c.beginWritingLocked()
		c.mu.Unlock()
	}
}

// Connections returns the number of connections.
func (t Testing) Connections() int {
	t.s.mu.Lock()
	defer t.s.mu.Unlock()
	return len(t.s.conns)
}

// Waiting returns how many connections wait for the rest of a request, and how many wait for their client to read a
// response.
func (t Testing) Waiting() (requests, responses int) {
	t.s.mu.Lock()
	defer t.s.mu.Unlock()
	for c := range t.s.conns {
		if c.receiveRate.since.Load() != 0 {
			requests++
		}
		c.mu.Lock()
		if c.writing {
			responses++
		}
		c.mu.Unlock()
	}
	return requests, responses
}

// UnsentBytes returns the bytes of the responses that all connections have in memory, whether they are reserved or not.
func (t Testing) UnsentBytes() (sum int) {
	t.s.mu.Lock()
	defer t.s.mu.Unlock()
	for c := range t.s.conns {
		c.mu.Lock()
		sum += c.held
		c.mu.Unlock()
	}
	return sum
}

// CPUSlots returns how many of the CPU slots for unauthenticated clients are in use.
func (t Testing) CPUSlots() int { return t.s.unauthenticated.cpuSlots.InUse() }

// HoldMemory takes all the memory that requests may have until release is called.
func (t Testing) HoldMemory() (release func()) {
	limit := t.s.Memory.Limit()
	t.s.Memory.acquire(limit)
	return sync.OnceFunc(func() { t.s.Memory.Release(limit) })
}

// UseUpConverted takes all the memory that ReserveConverted can grant, for good.
func (t Testing) UseUpConverted() {
	t.s.converted.shared.Add(t.s.converted.memory.Max())
	t.s.converted.guaranteed.Add(t.s.converted.memory.Max())
}

// Converted returns how many bytes of converted records are counted.
func (t Testing) Converted() int64 { return t.s.converted.memory.Held() }

// ServeConn serves requests from nc, which need not be a socket, until it ends.
func (t Testing) ServeConn(nc net.Conn) {
	t.s.mu.Lock()
	t.s.connSeq++
	id := t.s.connSeq
	t.s.mu.Unlock()
	newConn(t.s, t.s.listeners[0], nc, id).serve()
}

// ServeFullConn is like ServeConn, for a connection with so many unsent responses that it must send some before it can start
// another request.
func (t Testing) ServeFullConn(nc net.Conn) {
	c := newConn(t.s, t.s.listeners[0], nc, 0)
	c.unsent = c.out.add(&Request{Conn: c, Encoded: make([]byte, maxUnsentMemory+1)})
	c.held = c.unsent
	c.serve()
}

// SetBuffers changes how many buffers the connections may get from now on.
func (t Testing) SetBuffers(left int64) { t.s.buffers.setLeft(left) }

// BuffersLeft returns how many buffers the connections may still get.
func (t Testing) BuffersLeft() int64 { return t.s.buffers.left() }

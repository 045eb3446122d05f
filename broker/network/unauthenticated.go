package network

import (
	"container/list"
	"context"
	"math"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/limit"
)

// stalledAge is the time after which an unfinished authentication counts as stalled. A stalled client is closed to make
// room for another. Honest clients that connect in a burst have finished by then.
const stalledAge = time.Second

// unauthenticatedClients limits what clients may use before they have authenticated: connections, memory and processors.
//
// Lock order: mu is a leaf.
type unauthenticatedClients struct {
	limits unauthenticatedLimits
	now    func() time.Time
	// cpuSlots is a semaphore that limits how many CPUs work for unauthenticated clients. Its slots are for short steps
	// only. Long work, such as hashing a password, has a separate limit: see auth.Peer.Aside.
	cpuSlots *limit.FairSemaphore

	shed    atomic.Int64 // connections closed to make room for others
	refused atomic.Int64 // connections closed right after they were accepted

	mu        sync.Mutex
	listeners map[*Listener]*list.List    // the connections of each listener (*Conn), oldest first
	addresses map[netip.Addr]*list.List   // the same connections by IP network (limit.NetworkOf)
	memory    limit.FairShare[netip.Addr] // bytes of incomplete frames per IP network
}

// unauthenticatedLimits are a server's limits on unauthenticated clients. Only tests change them.
type unauthenticatedLimits struct {
	connections      int // per listener
	connectionsPerIP int
	bytes            int64
}

// authTimeout is how long a client has for the TLS handshake. It gets the same time again for its first SASL token.
const authTimeout = 10 * time.Second

// proofTimeout is how long a client has for the rest of a SASL exchange. It hashes its password then, which can take a minute
// under a CPU limit, and would have to begin again after a timeout. It still counts as stalled when others need its place.
const proofTimeout = 2 * time.Minute

func newUnauthenticatedClients(concurrency int, memoryBytes int64) *unauthenticatedClients {
	return &unauthenticatedClients{limits: unauthenticatedLimits{connections: 2048, connectionsPerIP: 1024, bytes: memoryBytes},
		now: time.Now, cpuSlots: limit.NewFairSemaphore(concurrency, math.MaxInt),
		listeners: map[*Listener]*list.List{}, addresses: map[netip.Addr]*list.List{}}
}

// unauthenticatedEntry holds a connection's elements in the lists of unauthenticatedClients. It is zero if the connection
// is in none of them.
type unauthenticatedEntry struct {
	since             time.Time
	listener, address *list.Element
}

// admit reports whether the listener may serve another connection from an address. Each limit is on connections that
// have not authenticated.
//
// If the address is at its limit, its oldest connection is closed if that one is stalled; otherwise the new connection
// is refused. If the listener is at its limit, admit waits until a connection has authenticated or closed, or until the
// oldest one is stalled and can be closed.
func (u *unauthenticatedClients) admit(ctx context.Context, l *Listener, ip netip.Addr) bool {
	ip = limit.NetworkOf(ip)
	for ctx.Err() == nil {
		u.mu.Lock()
		if of := u.addresses[ip]; of != nil && of.Len() >= u.limits.connectionsPerIP {
			oldest := of.Front().Value.(*Conn)
			stalled := u.timeUntilStalledLocked(oldest)
			u.mu.Unlock()
			if stalled > 0 {
				u.refused.Add(1)
				return false
			}
			u.close(oldest)
			continue
		}
		of := u.listeners[l]
		if of == nil || of.Len() < u.limits.connections {
			u.mu.Unlock()
			return true
		}
		oldest := of.Front().Value.(*Conn)
		wait := u.timeUntilStalledLocked(oldest)
		u.mu.Unlock()
		if wait <= 0 {
			u.close(oldest)
			continue
		}
		time.Sleep(min(wait, 10*time.Millisecond))
	}
	return false
}

// timeUntilStalledLocked returns the time left until the connection counts as stalled. The result is 0 or less if it is already
// stalled.
func (u *unauthenticatedClients) timeUntilStalledLocked(c *Conn) time.Duration {
	return stalledAge - u.now().Sub(c.waiting.since)
}

func (u *unauthenticatedClients) close(c *Conn) {
	u.shed.Add(1)
	u.remove(c)
	c.close()
}

// add adds a connection that has not authenticated yet.
func (u *unauthenticatedClients) add(c *Conn) {
	u.mu.Lock()
	defer u.mu.Unlock()
	c.waiting.since = u.now()
	of := u.listeners[c.listener]
	if of == nil {
		of = list.New()
		u.listeners[c.listener] = of
	}
	c.waiting.listener = of.PushBack(c)
	ip := limit.NetworkOf(c.address())
	if of = u.addresses[ip]; of == nil {
		of = list.New()
		u.addresses[ip] = of
	}
	c.waiting.address = of.PushBack(c)
}

// remove removes a connection that has authenticated or is closed. It does nothing if the connection is not there.
func (u *unauthenticatedClients) remove(c *Conn) {
	if !c.listener.authenticates {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	if c.waiting.listener == nil {
		return
	}
	u.listeners[c.listener].Remove(c.waiting.listener)
	ip := limit.NetworkOf(c.address())
	of := u.addresses[ip]
	of.Remove(c.waiting.address)
	if of.Len() == 0 {
		delete(u.addresses, ip)
	}
	c.waiting = unauthenticatedEntry{}
}

// count returns the number of connections that have not authenticated.
func (u *unauthenticatedClients) count() (n int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, of := range u.listeners {
		n += of.Len()
	}
	return n
}

// Unauthenticated describes the resources that unauthenticated clients currently use, and counts their closed connections.
type Unauthenticated struct {
	Connections int
	Bytes       int64
	Refused     int64 // connections closed right after accept, since the start
	Closed      int64 // connections closed to make room, since the start
}

// Unauthenticated returns the current statistics about clients that have not authenticated.
func (s *Server) Unauthenticated() Unauthenticated {
	u := s.unauthenticated
	return Unauthenticated{Connections: u.count(), Bytes: u.heldMemory(), Refused: u.refused.Load(), Closed: u.shed.Load()}
}

// tryReserveMemory reserves n more bytes for the unauthenticated clients of an address, and reports whether that was allowed. One
// network gets at most half of the limit.
func (u *unauthenticatedClients) tryReserveMemory(ip netip.Addr, n int) bool {
	ip = limit.NetworkOf(ip)
	u.mu.Lock()
	defer u.mu.Unlock()
	u.memory.Max = int(u.limits.bytes / 2)
	if !u.memory.HasRoom(ip, n) {
		return false
	}
	u.memory.Add(ip, n)
	return true
}

func (u *unauthenticatedClients) releaseMemory(ip netip.Addr, n int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.memory.Add(limit.NetworkOf(ip), -n)
}

func (u *unauthenticatedClients) heldMemory() int64 {
	u.mu.Lock()
	defer u.mu.Unlock()
	return int64(u.memory.Len())
}

// acquireCPUSlot waits for one of the slots that limit CPU use by unauthenticated clients.
func (c *Conn) acquireCPUSlot() {
	c.server.unauthenticated.cpuSlots.Acquire(limit.ByNetwork(c.listener.name, c.address()))
}

func (c *Conn) releaseCPUSlot() { c.server.unauthenticated.cpuSlots.Release() }

// handshakeConn is the socket underneath a TLS connection. During the handshake it releases the CPU slot while it
// waits for bytes from the client.
type handshakeConn struct {
	net.Conn
	conn  *Conn
	over  bool // the handshake has ended; used by the reading goroutine alone
	heard bool // the client has sent at least one byte; used by the reading goroutine alone
}

// Read implements net.Conn.
func (h *handshakeConn) Read(b []byte) (int, error) {
	if h.over {
		return h.Conn.Read(b)
	}
	h.conn.releaseCPUSlot()
	n, err := h.Conn.Read(b)
	h.heard = h.heard || n > 0
	h.conn.acquireCPUSlot()
	return n, err
}

package network

import (
	"container/list"
	"context"
	"math"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/limit"
)

const (
	// stalledAge is how long the broker must have waited for a client, in total, before the client's unfinished login counts as stalled. If
	// a limit is reached, a stalled connection is closed to make room for a new one. Time in which the login waits for the broker does not
	// count; see loginClock.
	stalledAge = time.Second
	// protectedDivisor protects the oldest 1/protectedDivisor of the unfinished logins from being closed to make room. Many clients may
	// connect at once, and all may be far away or slow at hashing. Each login then counts as stalled before it can finish. Without this
	// protection, new connections would keep replacing older ones, and no login would finish.
	protectedDivisor = 8
	// admissionInterval is how often a listener at its limit checks whether there is room for a new connection.
	admissionInterval = 10 * time.Millisecond
)

// unauthenticatedClients limits what clients may use before they have authenticated: connections, memory and processors.
//
// Lock order: mu, then loginClock.mu.
type unauthenticatedClients struct {
	limits unauthenticatedLimits
	now    func() time.Time
	// cpuSlots is a semaphore that limits how many CPUs work for unauthenticated clients. Its slots are for short steps
	// only. Long work, such as hashing a password, has a separate limit: see auth.Peer.RunSlowWork.
	cpuSlots *limit.FairSemaphore
	// newLogins is the queue of the logins that have not begun. It lets only a few of them at a time wait for cpuSlots; see acquireCPUSlot.
	newLogins *limit.FairSemaphore

	shed    atomic.Int64 // connections closed to make room for others
	refused atomic.Int64 // connections closed right after they were accepted

	mu        sync.Mutex
	listeners map[*Listener]*loginList    // the connections of each listener
	addresses map[netip.Addr]*loginList   // the same connections by IP network (limit.NetworkOf)
	memory    limit.FairShare[netip.Addr] // bytes of incomplete frames per IP network
}

// unauthenticatedLimits are a server's limits on unauthenticated clients. Only tests change them.
type unauthenticatedLimits struct {
	connections      int // per listener
	connectionsPerIP int
	bytes            int64
}

// authTimeout is how long a client has for the TLS handshake. It gets the same time again for its first SASL token. Like
// saslExchangeTimeout, it is measured by the loginClock.
const authTimeout = 10 * time.Second

// saslExchangeTimeout is how long a client has for the rest of a SASL exchange, after the broker's first challenge. A SCRAM client hashes its
// password in that time, which can take a minute if its CPU is limited. After a timeout it would have to begin again, so the timeout is
// long. The login can still be closed earlier as stalled, if other connections need room.
const saslExchangeTimeout = 2 * time.Minute

func newUnauthenticatedClients(concurrency int, memoryBytes int64) *unauthenticatedClients {
	return &unauthenticatedClients{limits: unauthenticatedLimits{connections: 2048, connectionsPerIP: 1024, bytes: memoryBytes},
		now: time.Now, cpuSlots: limit.NewFairSemaphore(concurrency, math.MaxInt), newLogins: limit.NewOverloadSemaphore(concurrency),
		listeners: map[*Listener]*loginList{}, addresses: map[netip.Addr]*loginList{}}
}

// loginList lists the unauthenticated connections of a listener or of an IP network.
type loginList struct {
	list.List           // of *Conn, oldest first
	searchAt  time.Time // findStalled does not search before this time
	// waited is the used part of the listener's waiting budget. It rises while admit waits for room, and each new connection lowers it a
	// little.
	waited time.Duration
}

// unauthenticatedEntry holds a connection's elements in the lists of unauthenticatedClients. It is zero if the connection
// is in none of them.
type unauthenticatedEntry struct {
	since             time.Time
	listener, address *list.Element
	network           *loginList // the list that address is in
}

// admit reports whether the listener may serve another connection from an address. It limits the unauthenticated connections of each IP
// network and of each listener.
//
// If either limit is reached, admit closes a stalled connection to make room. If there is no stalled connection and the network is at its
// limit, the new connection is refused at once. If the listener is at its limit, admit first waits for room, so that no client fails
// because of a short burst.
//
// That wait must be limited, because it also delays all connections in the kernel's backlog. A flood of logins that wait for the broker
// itself never counts as stalled, and could otherwise keep out every other client. So each listener has a waiting budget of stalledAge.
// Each new connection refills a little of the budget, and about 1,500 connections refill all of it.
//
// If the budget is used up, admit does not wait. It closes a login from a network that has more unauthenticated connections than the new
// connection's network (see findEvictable). If there is no such login, admit refuses the new connection.
func (u *unauthenticatedClients) admit(ctx context.Context, l *Listener, ip netip.Addr) bool {
	ip = limit.NetworkOf(ip)
	u.addWait(l, -stalledAge*4/3/time.Duration(u.limits.connections)) // each new connection refills a part of the budget
	for ctx.Err() == nil {
		switch step, other := u.nextAdmissionStep(l, ip); step {
		case admitNow:
			return true
		case refuseNow:
			u.refused.Add(1)
			return false
		case closeOther:
			u.close(other)
		case awaitPlace:
			began := u.now()
			time.Sleep(admissionInterval)
			u.addWait(l, u.now().Sub(began))
		}
	}
	return false
}

// admissionStep is what admit does next.
type admissionStep int

const (
	admitNow admissionStep = iota
	refuseNow
	closeOther
	awaitPlace
)

func (u *unauthenticatedClients) nextAdmissionStep(l *Listener, ip netip.Addr) (_ admissionStep, other *Conn) {
	u.mu.Lock()
	defer u.mu.Unlock()
	now, own := u.now(), 0
	if network := u.addresses[ip]; network != nil {
		own = network.Len()
	}
	if own >= u.limits.connectionsPerIP {
		if stalled := u.addresses[ip].findStalled(now); stalled != nil {
			return closeOther, stalled
		}
		return refuseNow, nil
	}
	all := u.listeners[l]
	if all == nil || all.Len() < u.limits.connections {
		return admitNow, nil
	}
	if stalled := all.findStalled(now); stalled != nil {
		return closeOther, stalled
	}
	if all.waited < stalledAge {
		return awaitPlace, nil
	}
	if surplus := all.findEvictable(own, now); surplus != nil {
		return closeOther, surplus
	}
	return refuseNow, nil
}

// addWait adds d to the used part of the listener's waiting budget. A negative d refills the budget.
func (u *unauthenticatedClients) addWait(l *Listener, d time.Duration) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if all := u.listeners[l]; all != nil {
		all.waited = max(0, all.waited+d)
	}
}

// unprotected yields the connections that may be closed to make room, oldest first.
func (ls *loginList) unprotected(yield func(*Conn) bool) {
	at := ls.Front()
	for range ls.Len() / protectedDivisor {
		at = at.Next()
	}
	for at != nil && yield(at.Value.(*Conn)) {
		at = at.Next()
	}
}

// findStalled returns the oldest stalled connection that is not protected, or nil. After a search that finds none, all calls during the
// next admissionInterval return nil at once. Otherwise each connection of a flood would cost a walk through the whole list.
func (ls *loginList) findStalled(now time.Time) *Conn {
	if now.Before(ls.searchAt) {
		return nil
	}
	for c := range ls.unprotected {
		if c.loginClock.elapsed() >= stalledAge && !c.hasUnreadInput() {
			return c
		}
	}
	ls.searchAt = now.Add(admissionInterval)
	return nil
}

// findEvictable returns a connection to close in favor of a new one, or nil. own is the number of unauthenticated connections that the new
// connection's network has already.
//
// The result comes from the network with the most unauthenticated connections, and only if that network has more than own. Within that
// network, findEvictable takes the oldest unprotected login. It prefers a login that has not begun, so that no work on a handshake is
// wasted.
//
// If that network has only one connection more than own, closing one of them does not make the distribution more even. We must still allow
// that, or a flood from thousands of networks, with one connection each, would keep out all other clients. But in this case the closed
// connection must be at least stalledAge old. Otherwise each new connection could be replaced at once by the next.
func (ls *loginList) findEvictable(own int, now time.Time) (found *Conn) {
	most := own
	for c := range ls.unprotected {
		places := c.waiting.network.Len()
		mayGive := places > own+1 || now.Sub(c.waiting.since) >= stalledAge
		isCheaper := found != nil && places == most && found.hasLoginBegun.Load() && !c.hasLoginBegun.Load()
		if mayGive && (places > most || isCheaper) {
			found, most = c, places
		}
	}
	return found
}

// close closes a connection to make room for a new one.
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
		of = new(loginList)
		u.listeners[c.listener] = of
	}
	c.waiting.listener = of.PushBack(c)
	ip := limit.NetworkOf(c.address())
	if of = u.addresses[ip]; of == nil {
		of = new(loginList)
		u.addresses[ip] = of
	}
	c.waiting.address, c.waiting.network = of.PushBack(c), of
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

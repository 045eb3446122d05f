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
	// stalledAge is how long the broker must have waited for a client, in all, before its unfinished login counts as stalled. A stalled
	// client is closed to make room for another. Time in which the login waits for the broker does not count; see loginClock.
	stalledAge = time.Second
	// protectedDivisor gives the oldest part of the unfinished logins, which is never closed to make room. If all clients of a storm are
	// far away or hash slowly, each counts as stalled before it has finished. Without this protection, none of them would get in.
	protectedDivisor = 8
	// admissionInterval is how often a full listener looks for a place.
	admissionInterval = 10 * time.Millisecond
)

// unauthenticatedClients limits what clients may use before they have authenticated: connections, memory and processors.
//
// Lock order: mu, then loginClock.mu.
type unauthenticatedClients struct {
	limits unauthenticatedLimits
	now    func() time.Time
	// cpuSlots is a semaphore that limits how many CPUs work for unauthenticated clients. Its slots are for short steps
	// only. Long work, such as hashing a password, has a separate limit: see auth.Peer.Aside.
	cpuSlots *limit.FairSemaphore
	// newLogins is the queue of the logins that have not begun. It lets only a few at a time wait for cpuSlots; see acquireCPUSlot.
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
// proofTimeout, it is measured by the loginClock.
const authTimeout = 10 * time.Second

// proofTimeout is how long a client has for the rest of a SASL exchange. It hashes its password then, which can take a minute
// under a CPU limit, and would have to begin again after a timeout. It still counts as stalled when others need its place.
const proofTimeout = 2 * time.Minute

func newUnauthenticatedClients(concurrency int, memoryBytes int64) *unauthenticatedClients {
	return &unauthenticatedClients{limits: unauthenticatedLimits{connections: 2048, connectionsPerIP: 1024, bytes: memoryBytes},
		now: time.Now, cpuSlots: limit.NewFairSemaphore(concurrency, math.MaxInt), newLogins: limit.NewOverloadSemaphore(concurrency),
		listeners: map[*Listener]*loginList{}, addresses: map[netip.Addr]*loginList{}}
}

// loginList has the unauthenticated connections of a listener or of an IP network.
type loginList struct {
	list.List           // of *Conn, oldest first
	searchAt  time.Time // findStalled does not search before this time
	// waited is how long a full listener has held up its backlog. Each new connection lowers it a little; see admit.
	waited time.Duration
}

// unauthenticatedEntry holds a connection's elements in the lists of unauthenticatedClients. It is zero if the connection
// is in none of them.
type unauthenticatedEntry struct {
	since             time.Time
	listener, address *list.Element
	network           *loginList // the list that address is in
}

// admit reports whether the listener may serve another connection from an address. Each limit is on connections that
// have not authenticated.
//
// If the address or the listener is at its limit, a stalled connection is closed to make room. Without one, an address is refused at once.
// A listener first waits for a free place, so that a short burst fails no client.
//
// That wait also holds up all connections behind this one in the kernel's backlog. If the logins wait for the broker itself, none ever
// stalls, and a flood of them could keep out every other client. So a listener has a budget of stalledAge for waiting, which refills
// while about 1,500 connections arrive. Without that budget, it closes a login of a network that has more places, or refuses the new one.
func (u *unauthenticatedClients) admit(ctx context.Context, l *Listener, ip netip.Addr) bool {
	ip = limit.NetworkOf(ip)
	u.addWait(l, -stalledAge*4/3/time.Duration(u.limits.connections)) // what one arrival earns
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
	if surplus := all.findOfLargerNetwork(own, now); surplus != nil {
		return closeOther, surplus
	}
	return refuseNow, nil
}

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

// findStalled returns the oldest stalled connection that is not protected, or nil. After a search in vain it does not search for a
// moment, because each connection of a storm would otherwise cost a walk through the whole list.
func (ls *loginList) findStalled(now time.Time) *Conn {
	if now.Before(ls.searchAt) {
		return nil
	}
	for c := range ls.unprotected {
		if c.loginClock.elapsed() >= stalledAge && !c.isBehindClient() {
			return c
		}
	}
	ls.searchAt = now.Add(admissionInterval)
	return nil
}

// findOfLargerNetwork returns the connection to close for a new one, or nil. The new connection's network has the number own of places.
// The result belongs to the network that has the most. There it is the oldest unprotected login that has not begun, if there is
// one, so that no handshake is wasted.
//
// If that network has only one place more, the two networks merely swap roles. That is still needed, or a flood from thousands of
// networks would keep out all others. But the connection then first gets stalledAge, or the next arrival would displace it at once.
func (ls *loginList) findOfLargerNetwork(own int, now time.Time) (found *Conn) {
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

package network

import (
	"container/list"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
)

const (
	// largeRequest is the size above which a request counts as large. A large request is limited to a smaller share of the pool than other
	// requests, so that it does not delay requests of the usual size.
	largeRequest = 1 << 20
	// maxStall is how long a request may wait for its client without progress before it counts as stalled. If other requests need its
	// memory, its connection may then be closed. The value is below 10 seconds, because after that time the clients that wait for the
	// memory may give up and retry.
	maxStall = 5 * time.Second
	// progressDivisor defines progress: a request makes progress each time that another 1/progressDivisor of its bytes has arrived. So the
	// slowest request that never stalls takes about a minute to arrive (progressDivisor times maxStall).
	progressDivisor = 12
	// sparedDivisor sets how much memory stalled requests may keep. The stalled requests of one client may keep 1/sparedDivisor of the
	// pool, and the stalled requests of all clients together may keep twice as much.
	sparedDivisor = 6
)

// incomingPool limits the memory of requests that do not fit their connection's buffer. Such a request counts from the time at which it
// needs a larger buffer until its handler returns.
//
// The pool counts the request's buffer, which grows as bytes arrive. If half-read requests filled the pool, each would wait for the others
// forever. So a buffer may grow only if the client's share has room for the whole request. The request that grew last can therefore always
// finish. That frees memory for the request that grew before it, and so on.
//
// If a request has had to wait for room, it gets the memory for its whole size at once, so that it waits only once.
//
// Some requests can never fit their client's share, because they are very large or because the pool has shrunk. Such a request needs an
// overflow slot, which is the permission to grow beyond the limit without waiting. There is one slot for large requests and one for all
// other requests. Clients get the slots in turn.
type incomingPool struct {
	memory *mempool.Account // counts all requests, including those in the slots

	mu          sync.Mutex          // a leaf
	requests    list.List           // of *incomingRequest, the oldest first
	waiting     int                 // the number of requests that are blocked in grow
	sharedBytes int64               // the memory of all requests that have no slot
	slots       [2]*incomingRequest // the request in each slot, or nil; indexed by incomingRequest.slot
	turns       int64               // how often a slot was given out
}

// incomingShare is the state of one client in an [incomingPool]. The lock of the pool guards it.
type incomingShare struct {
	sharedBytes int64    // the memory of the client's requests that have no slot
	lastTurn    [2]int64 // for each slot, the value of incomingPool.turns when the client last got it
}

// incomingRequest is the request that a connection is receiving.
type incomingRequest struct {
	// Constant from the first call of grow until release. Only the reading goroutine writes them.
	pool      *incomingPool // nil if the connection holds nothing of a pool
	conn      *Conn
	client    *incomingShare
	size      int64 // the size of the frame
	fullBytes int64 // the size of the buffer that will hold the whole frame

	arrived atomic.Int64 // counts the bytes that are read; only differences matter

	// Guarded by pool.mu.
	place                  *list.Element
	heldBytes, wantedBytes int64
	granted                chan struct{} // nil unless the request waits
	progressBytes          int64         // the value of arrived when the request last made progress
	stalledFor             time.Duration // how long it has waited for its client since then
}

// slot returns the index of the overflow slot that the request can use.
func (r *incomingRequest) slot() int {
	if r.fullBytes > largeRequest {
		return 1
	}
	return 0
}

// grow waits until the request may hold the given number of bytes in total, and returns how long it has waited.
func (p *incomingPool) grow(r *incomingRequest, bytes int64) time.Duration {
	p.mu.Lock()
	if r.place == nil {
		r.place, r.progressBytes, r.stalledFor = p.requests.PushBack(r), r.arrived.Load(), 0
	}
	r.wantedBytes = bytes
	if bytes <= r.heldBytes || p.hasSlotLocked(r) || p.fitsLocked(r) {
		p.holdLocked(r, max(bytes, r.heldBytes))
		p.mu.Unlock()
		return 0
	}
	granted, began := make(chan struct{}), time.Now()
	r.granted = granted
	p.waiting++
	// If an overflow slot is free, this call may grant the request at once.
	p.grantWaitingLocked()
	p.mu.Unlock()
	<-granted
	return time.Since(began)
}

// release removes a request from the pool, and gives its memory and its slot to waiting requests.
func (p *incomingPool) release(r *incomingRequest) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.holdLocked(r, 0)
	if p.hasSlotLocked(r) {
		p.slots[r.slot()] = nil
	}
	p.requests.Remove(r.place)
	r.place = nil
	p.grantWaitingLocked()
}

// hasPlenty reports whether the pool would be at most a quarter full with that many more bytes. Only then may makeRoom allocate memory for
// bytes that have not arrived yet.
func (p *incomingPool) hasPlenty(bytes int) bool {
	return p.memory.Held()+int64(bytes) <= p.memory.Limit()/4
}

func (p *incomingPool) hasSlotLocked(r *incomingRequest) bool { return p.slots[r.slot()] == r }

// sharedLimitLocked returns how much memory all requests without a slot may use together. That is the pool's limit minus the memory in the
// slots, but at least half of the limit, so that a huge request in a slot does not block all other requests.
func (p *incomingPool) sharedLimitLocked() int64 {
	all, inSlots := p.memory.Limit(), p.memory.Held()-p.sharedBytes
	return max(all-inSlots, all/2)
}

// fitsLocked reports whether the rest of a request fits its client's share. The share must also keep room for one more request of the same
// size, or of largeRequest bytes if that is less.
func (p *incomingPool) fitsLocked(r *incomingRequest) bool {
	priority := limit.CannotWait
	if r.fullBytes > largeRequest {
		priority = limit.CanWait
	}
	own, rest, forSmaller := r.client.sharedBytes, r.fullBytes-r.heldBytes, min(r.fullBytes, largeRequest)
	return own+rest+forSmaller <= limit.Share(p.sharedLimitLocked(), p.sharedBytes-own, priority)
}

// holdLocked sets the memory of a request to bytes, and updates the sums.
func (p *incomingPool) holdLocked(r *incomingRequest, bytes int64) {
	more := bytes - r.heldBytes
	r.heldBytes = bytes
	p.memory.Add(more)
	if !p.hasSlotLocked(r) {
		p.sharedBytes += more
		r.client.sharedBytes += more
	}
}

func (p *incomingPool) allLocked(yield func(*incomingRequest) bool) {
	for at := p.requests.Front(); at != nil; at = at.Next() {
		if !yield(at.Value.(*incomingRequest)) {
			return
		}
	}
}

// grantWaitingLocked wakes the waiting requests that now fit their shares. It then gives the free slots to requests that still wait.
func (p *incomingPool) grantWaitingLocked() {
	if p.waiting == 0 {
		return
	}
	for r := range p.allLocked {
		if r.granted != nil && p.fitsLocked(r) {
			// Grant the memory for the whole request. Otherwise other waiting requests would take the room, and this request would wait
			// again each time that its buffer grows.
			r.wantedBytes = max(r.wantedBytes, r.fullBytes)
			p.grantLocked(r)
		}
	}
	for slot, next := range p.nextForSlotsLocked() {
		if next != nil && p.slots[slot] == nil {
			// Remove the request's memory from its client's share before the request gets the slot. grantLocked counts it again.
			p.holdLocked(next, 0)
			p.turns++
			p.slots[slot], next.client.lastTurn[slot] = next, p.turns
			p.grantLocked(next)
		}
	}
}

func (p *incomingPool) grantLocked(r *incomingRequest) {
	p.holdLocked(r, r.wantedBytes)
	close(r.granted)
	r.granted = nil
	p.waiting--
}

// nextForSlotsLocked returns, for each slot, the waiting request that gets the slot next, or nil. It prefers the client that has gone
// longest without that slot.
//
// One client should not occupy both its share and the slots. So a request is skipped if its client's older requests hold more than
// 1/sparedDivisor of the pool. Older requests that wait or have a slot do not count in that sum.
func (p *incomingPool) nextForSlotsLocked() (next [2]*incomingRequest) {
	older, much := map[*incomingShare]int64{}, p.memory.Limit()/sparedDivisor
	for r := range p.allLocked {
		if r.granted == nil {
			if !p.hasSlotLocked(r) {
				older[r.client] += r.heldBytes
			}
			continue
		}
		slot := r.slot()
		if best := next[slot]; older[r.client] <= much && (best == nil || r.client.lastTurn[slot] < best.client.lastTurn[slot]) {
			next[slot] = r
		}
	}
	return next
}

// connections returns the connections that have a request in the pool.
func (p *incomingPool) connections() (conns []*Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for r := range p.allLocked {
		if r.conn != nil {
			conns = append(conns, r.conn)
		}
	}
	return conns
}

// sweep records the progress of each request, and returns the connections to close, because their stalled requests hold memory that other
// requests need. It runs every second. It spares the oldest stalled requests (see sparedDivisor), so that a few very slow clients can
// always finish.
//
// A request can stall only while waitsForClient is true for its connection. A request that waits for a slow handler or disk does not stall,
// because closing its connection would free no memory. The request's records would still be appended, and the client would then send them
// again.
//
// A client must not be able to get other clients disconnected by using up its own share. So a stalled request without a slot is chosen only
// if its client holds at least as much memory as one of the waiting clients. That condition is dropped if the pool has shrunk below the
// memory that is in use.
func (p *incomingPool) sweep(waitsForClient map[*Conn]bool) (inTheWay []*Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	leastOfWaiting := int64(math.MaxInt64)
	for r := range p.allLocked {
		if arrived := r.arrived.Load(); r.granted != nil || arrived-r.progressBytes >= r.size/progressDivisor {
			r.progressBytes, r.stalledFor = arrived, 0
		} else if waitsForClient[r.conn] {
			r.stalledFor += time.Second
		}
		if r.granted != nil {
			leastOfWaiting = min(leastOfWaiting, r.client.sharedBytes)
		}
	}
	p.grantWaitingLocked() // other pools may have given memory back
	hasShrunk := p.sharedBytes > p.memory.Limit()
	if p.waiting == 0 && !hasShrunk {
		return nil
	}
	next, most := p.nextForSlotsLocked(), p.memory.Limit()/sparedDivisor
	spared, allSpared := map[*incomingShare]int64{}, int64(0)
	for r := range p.allLocked {
		// The cases are: the request is not stalled; it is stalled in a slot; it is stalled but spared; it is stalled and must give way.
		switch {
		case r.stalledFor <= maxStall || !waitsForClient[r.conn]:
		case p.hasSlotLocked(r):
			if next[r.slot()] != nil {
				inTheWay = append(inTheWay, r.conn)
			}
		case spared[r.client]+r.heldBytes <= most && allSpared+r.heldBytes <= 2*most:
			spared[r.client] += r.heldBytes
			allSpared += r.heldBytes
		case hasShrunk || r.client.sharedBytes >= leastOfWaiting:
			inTheWay = append(inTheWay, r.conn)
		}
	}
	return inTheWay
}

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
	// largeRequest is the size above which a request has a smaller share, so that it does not delay those of the usual size.
	largeRequest = 1 << 20
	// maxStall is how long a request may wait for its client without progress while others need its memory. It is shorter than the 10
	// seconds or more after which a client gives up on a request that the broker is not reading, and retries.
	maxStall = 5 * time.Second
	// progressDivisor gives the part of a request whose arrival is progress. At that rate, the request takes a minute.
	progressDivisor = 12
	// sparedDivisor gives the part of a pool that the stalled requests of one client may keep. All clients may keep twice as much.
	sparedDivisor = 6
)

// incomingPool limits the memory of requests that do not fit their connection's buffer, until their handlers return.
//
// A request pays for its buffer, which grows with the bytes that arrive. It may grow only if the whole rest of it fits its client's
// share. So the request that has grown last can finish, then the one before it, and half-read requests do not deadlock. A request that
// had to wait for room gets all that it will need, so it waits only once.
//
// A request may never fit, because it is very large or the pool has shrunk. It then needs an overflow slot, in which it grows without
// waiting. There is one slot for large requests and one for the others, and clients get them in turn.
type incomingPool struct {
	memory *mempool.Account // counts the slots too

	mu          sync.Mutex // a leaf
	requests    list.List  // of *incomingRequest, the oldest first
	waiting     int
	sharedBytes int64               // of the requests without a slot
	slots       [2]*incomingRequest // by incomingRequest.slot
	turns       int64               // how often a slot was given out
}

// incomingShare is what an [incomingPool] knows of one client. The lock of the pool guards it.
type incomingShare struct {
	sharedBytes int64
	lastTurn    [2]int64 // incomingPool.turns when the client last got each slot
}

// incomingRequest is the request that a connection is receiving.
type incomingRequest struct {
	// Constant from the first call of grow until release. Only the reading goroutine writes them.
	pool      *incomingPool // nil if the connection holds nothing of a pool
	conn      *Conn
	client    *incomingShare
	size      int64 // of the frame
	fullBytes int64 // of its last buffer

	arrived atomic.Int64 // rises by the bytes that are read

	// Guarded by pool.mu.
	place                  *list.Element
	heldBytes, wantedBytes int64
	granted                chan struct{} // nil unless the request waits
	progressBytes          int64         // arrived at its last progress
	stalledFor             time.Duration // how long it has waited for its client since then
}

func (r *incomingRequest) slot() int {
	if r.fullBytes > largeRequest {
		return 1
	}
	return 0
}

// grow waits until the request may hold bytes in all, and returns the time of that wait.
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
	p.grantWaitingLocked()
	p.mu.Unlock()
	<-granted
	return time.Since(began)
}

// release frees all that a request holds.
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

// hasPlenty reports whether a request may take memory for bytes that have yet to arrive.
func (p *incomingPool) hasPlenty(bytes int) bool {
	return p.memory.Held()+int64(bytes) <= p.memory.Limit()/4
}

func (p *incomingPool) hasSlotLocked(r *incomingRequest) bool { return p.slots[r.slot()] == r }

// sharedLimitLocked returns the memory for requests without a slot. They keep half of the pool, however much the slots hold.
func (p *incomingPool) sharedLimitLocked() int64 {
	all, inSlots := p.memory.Limit(), p.memory.Held()-p.sharedBytes
	return max(all-inSlots, all/2)
}

// fitsLocked reports whether the rest of a request fits its client's share, and leaves room there for a smaller request.
func (p *incomingPool) fitsLocked(r *incomingRequest) bool {
	priority := limit.CannotWait
	if r.fullBytes > largeRequest {
		priority = limit.CanWait
	}
	own, rest, forSmaller := r.client.sharedBytes, r.fullBytes-r.heldBytes, min(r.fullBytes, largeRequest)
	return own+rest+forSmaller <= limit.Share(p.sharedLimitLocked(), p.sharedBytes-own, priority)
}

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

func (p *incomingPool) grantWaitingLocked() {
	if p.waiting == 0 {
		return
	}
	for r := range p.allLocked {
		if r.granted != nil && p.fitsLocked(r) {
			r.wantedBytes = max(r.wantedBytes, r.fullBytes) // or other waiting requests take the room, and it waits at each step
			p.grantLocked(r)
		}
	}
	for slot, next := range p.nextForSlotsLocked() {
		if next != nil && p.slots[slot] == nil {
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

// nextForSlotsLocked returns the waiting requests whose turn it is. A request gets no slot while older ones of its client are being
// read and hold much, because one client could otherwise occupy both its share and the slots.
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

// sweep notes the progress of requests, and returns the connections whose stalled requests hold memory that is needed. The oldest ones
// are spared, so that a few very slow clients always get through. It runs every second.
//
// That second counts only against the connections in waitsForClient. If a request waits for a slow handler or disk, a close would free
// no memory. The request would still be appended, and its client would send it again.
//
// A client must not be able to displace others by using up its own share. So it displaces only clients that hold at least as much.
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

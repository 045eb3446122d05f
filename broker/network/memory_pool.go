package network

import (
	"sync"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
)

// MemoryPool limits the total memory held by the requests of all connections. For decoded requests the limit is queued.max.request.bytes.
// If that is not set, the limit is the size of the pool mempool.Decoded. A connection whose next request does not fit stops reading until
// other requests have completed. A request is always admitted if the pool is otherwise empty.
//
// Waiting requests are admitted in arrival order. Each takes a ticket number, and only the request whose number equals the
// field turn may acquire memory.
type MemoryPool struct {
	memory  *mempool.Account // supplies the limit
	isShare bool             // this is one client's share of a parent pool; only the parent adds to the account
	held    atomic.Int64

	waiting atomic.Int32
	mu      sync.Mutex
	room    sync.Cond
	closed  bool
	// The ticket number that is admitted next, and the next ticket number to hand out.
	turn, nextTurn uint64
}

func newMemoryPool(memory *mempool.Account) *MemoryPool {
	p := &MemoryPool{memory: memory}
	p.room.L = &p.mu
	return p
}

// newShare returns a pool for one client's share of p. A request reserves from the share first, and then from p. The share is half of p's
// limit, however much other clients hold. If they hold too much, the request waits in the queue of p.
func (p *MemoryPool) newShare() *MemoryPool {
	share := newMemoryPool(p.memory)
	share.isShare = true
	return share
}

// acquire waits until size bytes fit. Requests are admitted in arrival order, so that small requests cannot starve a large
// one.
func (p *MemoryPool) acquire(size int64) {
	if p.tryAcquire(size) {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waiting.Add(1)
	turn := p.nextTurn
	p.nextTurn++
	for !p.closed && (turn != p.turn || !p.take(size)) {
		p.room.Wait()
	}
	p.turn++
	p.waiting.Add(-1)
	p.room.Broadcast()
}

// tryAcquire reserves size bytes without waiting, if they fit and no other request is waiting.
func (p *MemoryPool) tryAcquire(size int64) bool { return p.waiting.Load() == 0 && p.take(size) }

// take reserves size bytes if they fit or if the pool is empty. It ignores the queue of waiting requests.
func (p *MemoryPool) take(size int64) bool {
	for {
		held := p.held.Load()
		if held > 0 && held+size > p.Limit() {
			return false
		}
		if p.held.CompareAndSwap(held, held+size) {
			p.count(size)
			return true
		}
	}
}

// forceAcquire reserves size bytes without waiting, even beyond the limit. It is for a response that grows. Other requests then have
// to wait.
func (p *MemoryPool) forceAcquire(size int64) {
	p.held.Add(size)
	p.count(size)
}

func (p *MemoryPool) count(size int64) {
	if !p.isShare {
		p.memory.Add(size)
	}
}

// HasRoomToWait reports whether a request may keep its memory during a long wait, for example while a fetch waits for records. That is
// allowed if no other request is waiting for memory and at least half of the pool is free. So requests in long waits never keep more than
// half of the pool.
func (p *MemoryPool) HasRoomToWait() bool {
	return p.waiting.Load() == 0 && p.held.Load() <= p.Limit()/2
}

// Release returns reserved memory to the pool.
func (p *MemoryPool) Release(size int64) {
	if size == 0 {
		return
	}
	p.held.Add(-size)
	p.count(-size)
	if p.waiting.Load() > 0 {
		p.mu.Lock()
		p.room.Broadcast()
		p.mu.Unlock()
	}
}

// close admits all requests that wait now or later, so that their goroutines can end when the server stops.
func (p *MemoryPool) close() {
	p.mu.Lock()
	p.closed = true
	p.room.Broadcast()
	p.mu.Unlock()
}

// Limit returns how many bytes all requests may hold together now.
func (p *MemoryPool) Limit() int64 {
	if p.isShare {
		return limit.Share(p.memory.Limit(), 0, limit.CanWait)
	}
	return p.memory.Limit()
}

// Held returns how many bytes all requests hold now.
func (p *MemoryPool) Held() int64 { return p.held.Load() }

// DecodeLimit returns how many bytes a single request may hold. It fits the 32-bit int in which decoders count.
func (p *MemoryPool) DecodeLimit() int { return int(min(p.memory.Max(), 1<<31-1)) }

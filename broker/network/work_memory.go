package network

import (
	"fmt"
	"time"
)

// workPoolID identifies one of the pools for work memory, which is the memory that a request uses from decoding until its response. There
// are several pools because requests wait for each other. For example, a write waits for the fetches of followers. If both used one pool,
// waiting writes could fill it, and the fetches could never start. A request may wait only for requests of a later pool in the list below.
//
// One client's share is half of a pool. A single larger request is admitted if the client holds nothing else. A request reserves from its
// client's share first, and then from the pool. A request waits for work memory at most once, and holds none when that wait begins.
type workPoolID uint8

const (
	clientWork   workPoolID = iota // Server.Memory
	nodeWork                       // requests between nodes, except Fetch
	followerWork                   // fetches of followers
	workPools
)

// SmallDecodeBytes is how much memory the handler of an [API.OwnDecoder] API may decode into without a reservation. For a
// larger request it must count the elements without allocating, reserve their memory, and only then decode them.
const SmallDecodeBytes = 32 << 10

// WorkMemory is memory that a request has reserved. The zero value holds none.
type WorkMemory struct {
	conn  *Conn
	pool  workPoolID
	bytes int64
}

// Release returns the memory. It must be called once.
func (m WorkMemory) Release() {
	if m.bytes > 0 {
		m.conn.releaseMemory(m.pool, m.bytes)
	}
}

func (c *Conn) releaseMemory(id workPoolID, bytes int64) {
	c.server.work[id].Release(bytes)
	if client := c.memoryAccount(); client != nil {
		client.work[id].Release(bytes)
	}
}

// acquireMemory waits until there is memory for a request. Only the reading goroutine calls it.
//
// Before it blocks, acquireMemory sends the responses that are ready. Otherwise there could be a deadlock: the client may need one of these
// responses before it sends its next request, and the requests that hold the memory may be waiting for that next request.
func (r *Request) acquireMemory(id workPoolID, bytes int64) WorkMemory {
	c := r.Conn
	memory := WorkMemory{conn: c, pool: id, bytes: bytes}
	share, pool := c.memoryAccount().work[id], c.server.work[id]
	if share.tryAcquire(bytes) {
		if pool.tryAcquire(bytes) {
			return memory
		}
		// Give the share back before the flush below, because the flush blocks if the client does not read.
		share.Release(bytes)
	}
	defer r.noteQueued(time.Now())
	_ = c.flush() // an error is reported again by the next write
	share.acquire(bytes)
	pool.acquire(bytes)
	return memory
}

// growMemory adds to the request's memory without waiting, even beyond the limits.
func (r *Request) growMemory(bytes int64) {
	c := r.Conn
	client := c.memoryAccount()
	c.mu.Lock()
	defer c.mu.Unlock()
	r.admitted.conn = c
	r.admitted.bytes += bytes
	c.server.work[r.admitted.pool].forceAcquire(bytes)
	if client != nil {
		client.work[r.admitted.pool].forceAcquire(bytes)
	}
}

// ReserveFetch waits for the memory of a Fetch request, or returns an error if that is more than a single request may use. The request
// holds the memory until it has its response. claimsFollower means that the request says it comes from a follower. The request then uses
// the followers' pool, but only if [Options.IsBetweenNodes] confirms the claim. The handler may call ReserveFetch once, before it returns.
func (r *Request) ReserveFetch(bytes int64, claimsFollower bool) error {
	if bytes > r.Conn.server.maxWorkBytes {
		return fmt.Errorf("its topics and partitions would take about %d MiB", bytes>>20)
	}
	pool := clientWork
	if claimsFollower && r.isBetweenNodes() {
		pool = followerWork
	}
	memory := r.acquireMemory(pool, bytes)
	r.Conn.mu.Lock()
	defer r.Conn.mu.Unlock()
	r.admitted = memory
	return nil
}

// IsReserved reports whether m holds any memory.
func (m WorkMemory) IsReserved() bool { return m.bytes > 0 }

// isNeeded reports whether other requests need the memory m, so that its owner must end a long wait. That is the case if the pool has too
// little room (see [MemoryPool.HasRoomToWait]), or if another request of the same client waits for the client's share.
func (m WorkMemory) isNeeded() bool {
	if !m.IsReserved() {
		return false
	}
	client := m.conn.memoryAccount()
	return client == nil || client.work[m.pool].waiting.Load() > 0 || !m.conn.server.work[m.pool].HasRoomToWait()
}

func (r *Request) isBetweenNodes() bool {
	between := r.Conn.server.options.IsBetweenNodes
	return between != nil && between(r.Session, r.Key)
}

// WorkBytes returns how much memory the decoded requests of clients and nodes hold.
func (s *Server) WorkBytes() (sum int64) {
	for _, pool := range s.work {
		sum += pool.Held()
	}
	return sum
}

// closeWorkPools admits all requests that wait for a pool or for a share of it, now or later.
func (s *Server) closeWorkPools() {
	s.clients.mu.Lock()
	defer s.clients.mu.Unlock()
	s.clients.closed = true
	for id, pool := range s.work {
		pool.close()
		for _, client := range s.clients.of {
			client.work[id].close()
		}
	}
}

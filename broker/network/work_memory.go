package network

import (
	"fmt"
	"time"
)

// workPoolID identifies one of the pools for the memory that requests take from decoding to their response. A request of one
// pool may wait for requests of a later pool, such as a write for the fetches of followers, so they cannot share a queue.
//
// One client may use half of a pool, or have a single larger request in it. A request first reserves
// from its client's share, and only then from the pool. It waits at most once, and holds nothing of these pools before that.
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

// acquireMemory waits until there is memory for a request. Only the reading goroutine calls it. Before it blocks, it sends
// the responses that are ready. The client may be waiting for them before it sends the request that lets other requests
// finish and release their memory.
func (r *Request) acquireMemory(id workPoolID, bytes int64) WorkMemory {
	c := r.Conn
	memory := WorkMemory{conn: c, pool: id, bytes: bytes}
	share, pool := c.memoryAccount().work[id], c.server.work[id]
	if share.tryAcquire(bytes) {
		if pool.tryAcquire(bytes) {
			return memory
		}
		share.Release(bytes) // flush blocks if the client does not read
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

// ReserveFetch waits for the memory of a Fetch request, or returns an error if no request may take that much. The request
// holds the memory until it has its response. claimsFollower has an effect only with the
// permission of a node. The handler may call ReserveFetch once, before it returns.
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

// isNeeded reports whether a request must not keep m during a long wait. It may keep m if its pool has room, and no other request
// waits for its client's share.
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

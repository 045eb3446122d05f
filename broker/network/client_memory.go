package network

import (
	"sync"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/internal/base/limit"
)

// clientMemory tracks the memory that all connections of one client hold together.
type clientMemory struct {
	key         limit.Client
	connections int // guarded by clientMemoryTable.mu

	incoming  [workPools]incomingShare // for requests that are being received
	work      [workPools]*MemoryPool   // the client's share of each pool for decoded requests; indexed by workPoolID
	converted atomic.Int64             // bytes of unsent records; see convertedMemory
}

// clientMemoryTable has an entry for each client with an open connection that has needed memory.
//
// Lock order: mu, then MemoryPool.mu.
type clientMemoryTable struct {
	mu     sync.Mutex
	of     map[limit.Client]*clientMemory
	closed bool // the server has stopped
}

// memoryAccount returns the memory accounting entry of the connection's client. The entry is chosen on the first call, by
// [Session.Client] at that time. The result may be nil after releaseMemoryAccount. It is safe for concurrent use.
func (c *Conn) memoryAccount() *clientMemory {
	c.clientOnce.Do(func() {
		key, all := c.session.Load().Client(), &c.server.clients
		all.mu.Lock()
		defer all.mu.Unlock()
		entry := all.of[key]
		if entry == nil {
			entry = &clientMemory{key: key}
			for id, pool := range c.server.work {
				entry.work[id] = pool.newShare()
				entry.work[id].closed = all.closed
			}
			all.of[key] = entry
		}
		entry.connections++
		c.clientMemory = entry
	})
	return c.clientMemory
}

// releaseMemoryAccount removes the client's entry if this was its last connection. The reading goroutine calls it once, when it ends.
func (c *Conn) releaseMemoryAccount() {
	c.clientOnce.Do(func() {}) // a later call of Conn.memoryAccount must not create an entry
	entry, all := c.clientMemory, &c.server.clients
	if entry == nil {
		return
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	entry.connections--
	if entry.connections == 0 {
		delete(all.of, entry.key)
	}
}

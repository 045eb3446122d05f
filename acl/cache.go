package acl

import (
	"hash/maphash"
	"net/netip"
	"sync"

	"github.com/barnabas-broker/barnabas/auth"
)

const (
	// cacheMin and cacheMax bound the number of decisions that a Cache has room for. The cache grows as long as the
	// connection uses more resources than fit into it.
	cacheMin, cacheMax = 16, 1024
	// cacheWays is how many slots a decision can be stored in; its hash chooses them.
	cacheWays = 4
	// cacheNameMax is the longest name that is kept. Topics cannot have longer ones, and clients
	// must not be able to fill the memory with names that they make up.
	cacheNameMax = 249
)

// Cache keeps decisions of one connection. Its zero value is empty and ready. A change of
// ACLs, of groups, of the connection's principal or of its address empties it.
type Cache struct {
	mu       sync.Mutex
	snapshot *Snapshot
	who      auth.Principal
	host     netip.Addr
	slots    []cachedDecision
	missed   int // cache misses since the last growth or reset
	hand     int
}

type cachedDecision struct {
	name     string
	t        ResourceType
	op       Operation
	decision Decision
}

// Authorize is like a.Authorize, but returns a cached decision if there is one.
func (c *Cache) Authorize(a *StandardAuthorizer, who auth.Principal, host netip.Addr, op Operation, resource Resource) Decision {
	s := a.snapshot.Load()
	if len(resource.Name) > cacheNameMax {
		return a.decide(s, who, host, op, resource)
	}
	hash := maphash.String(seed, resource.Name) + uint64(op)<<8 + uint64(resource.Type)
	c.mu.Lock()
	if c.snapshot != s || c.who != who || c.host != host {
		c.reset(s, who, host)
	}
	set := c.slotsForHash(hash)
	for i := range set {
		if e := &set[i]; e.op == op && e.t == resource.Type && e.name == resource.Name {
			d := e.decision
			c.mu.Unlock()
			return d
		}
	}
	c.mu.Unlock()
	d := a.decide(s, who, host, op, resource)
	c.mu.Lock()
	if c.snapshot == s && c.who == who && c.host == host {
		c.put(hash, cachedDecision{name: resource.Name, t: resource.Type, op: op, decision: d})
	}
	c.mu.Unlock()
	return d
}

// slotsForHash returns the slots for a hash, or nil before the first decision is stored.
func (c *Cache) slotsForHash(hash uint64) []cachedDecision {
	if len(c.slots) == 0 {
		return nil
	}
	at := int(hash%uint64(len(c.slots)/cacheWays)) * cacheWays
	return c.slots[at : at+cacheWays]
}

func (c *Cache) put(hash uint64, e cachedDecision) {
	if len(c.slots) == 0 || (c.missed >= len(c.slots) && len(c.slots) < cacheMax) {
		c.slots = make([]cachedDecision, max(cacheMin, 2*len(c.slots)))
		c.missed = 0
	}
	c.missed++
	set := c.slotsForHash(hash)
	for i := range set {
		if set[i].t == UnknownResource {
			set[i] = e
			return
		}
	}
	c.hand++
	set[c.hand%cacheWays] = e
}

// reset empties the cache and keeps its size.
func (c *Cache) reset(s *Snapshot, who auth.Principal, host netip.Addr) {
	c.snapshot = s
	c.who = who
	c.host = host
	c.missed = 0
	clear(c.slots)
}

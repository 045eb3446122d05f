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
	// cacheWays is the number of slots in a set. The hash of a check selects one set, and the decision may be stored in any slot
	// of that set.
	cacheWays = 4
	// cacheNameMax is the length of the longest resource name whose decision is cached. No topic has a longer name. Clients
	// choose the names, so without a limit the cached names could use a lot of memory.
	cacheNameMax = 249
)

// Cache holds the recent decisions of one connection, in a set-associative table. The zero value is an empty cache that is ready
// for use.
//
// The decisions are valid only for one snapshot, one principal and one address. If a call finds that any of the three has
// changed, it empties the cache. So a change of the ACLs or the groups takes effect at the next check, and needs no notification.
type Cache struct {
	mu       sync.Mutex
	snapshot *Snapshot
	who      auth.Principal
	host     netip.Addr
	slots    []cachedDecision
	missed   int // cache misses since the last growth or reset
	hand     int // counts evictions, and so selects the slot to overwrite in a full set
}

type cachedDecision struct {
	name     string
	t        ResourceType
	op       Operation
	decision Decision
}

// Authorize is like [StandardAuthorizer.Authorize], but returns a cached decision if there is one.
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
	// The lock was not held during the decision, so another goroutine may have reset the cache for a different snapshot,
	// principal or address. Our decision must not be stored then, because later calls would take it for a current one.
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

// put stores a decision. If its set is full, it overwrites another decision.
func (c *Cache) put(hash uint64, e cachedDecision) {
	// If there have been as many misses as there are slots, double the table. The old decisions are dropped, not copied.
	if len(c.slots) == 0 || (c.missed >= len(c.slots) && len(c.slots) < cacheMax) {
		c.slots = make([]cachedDecision, max(cacheMin, 2*len(c.slots)))
		c.missed = 0
	}
	c.missed++
	set := c.slotsForHash(hash)
	for i := range set {
		if set[i].t == UnknownResource { // an empty slot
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

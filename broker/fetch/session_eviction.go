package fetch

import (
	"cmp"
	"net/netip"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
)

// sessionEvictionAge is how long a session must have been unused before any other session may evict it, as in Apache Kafka.
const sessionEvictionAge = 2 * time.Minute

// followerReserve is how many sessions the cache may hold beyond its slots. Only followers get these places, and only if no session can
// be evicted.
const followerReserve = 1000

// resource is something that the session cache can run out of.
type resource int

const (
	sessionSlots resource = iota
	sessionBytes
)

// usage is how much of each resource a set of sessions uses. Its index is a resource.
type usage [2]int64

// holder is a set of clients whose sessions are counted together for fair eviction: either all clients of a principal, or the clients of
// a principal in one network.
type holder struct {
	client limit.Client
	usage  usage
}

// sessionHolders are the two holders to which a session is charged. The network tells apart clients that share a principal, such as
// ANONYMOUS.
type sessionHolders struct{ principal, network *holder }

// holdersLocked returns the holders of a client. If a holder is not in s.holders, it returns a new one, which chargeLocked adds later.
func (s *sessionCache) holdersLocked(owner auth.Principal, from netip.Addr) sessionHolders {
	find := func(client limit.Client) *holder {
		if h := s.holders[client]; h != nil {
			return h
		}
		return &holder{client: client}
	}
	if !from.IsValid() {
		from = netip.IPv4Unspecified() // without an address, both holders would have the same key
	}
	return sessionHolders{find(limit.ByPrincipal(owner)), find(limit.ByPrincipalAndNetwork(owner, from))}
}

// chargeLocked charges slots and bytes to a session and its holders. Negative numbers release them.
func (s *sessionCache) chargeLocked(session *session, slots, bytes int64) {
	s.memory.Add(bytes)
	session.held += bytes
	for _, h := range [...]*holder{session.holders.principal, session.holders.network} {
		h.usage[sessionSlots] += slots
		h.usage[sessionBytes] += bytes
		s.holders[h.client] = h
		if h.usage[sessionSlots] == 0 {
			delete(s.holders, h.client)
		}
	}
}

// evictLocked removes one session to make room for another session, the claimant. The claimant needs the given amount of the resource r.
// evictLocked reports whether it has found a session to remove. It tries these rules in order:
//
//   - Evict the session that has been unused for the longest time, if that time is at least sessionEvictionAge.
//   - Evict a consumer's session that belongs to the holder with the highest usage. A follower may always claim such a session's place. A
//     consumer may do so only if its own holder, with the new amount added, would still use less than that holder.
//   - If the claimant needs a slot, evict the smallest session that is older than sessionEvictionAge and has fewer partitions than the
//     claimant (KIP-227).
//
// In Apache Kafka, the second rule does not exist between consumers. So a client that opens a session with each request can take all
// slots there.
func (s *sessionCache) evictLocked(now time.Time, claimant *session, r resource, amount int64) bool {
	var idlest, greediest, smallest *session
	for _, c := range s.byID.All() {
		if c == claimant {
			continue
		}
		if now.Sub(c.lastUsed()) >= sessionEvictionAge && (idlest == nil || c.lastUsed().Before(idlest.lastUsed())) {
			idlest = c
		}
		if c.yieldsShareTo(claimant, r, amount) && (greediest == nil || c.isGreedierThan(greediest, r)) {
			greediest = c
		}
		isOutgrown := r == sessionSlots && now.Sub(c.created) >= sessionEvictionAge && c.yieldsToLarger(claimant)
		if isOutgrown && (smallest == nil || c.size < smallest.size) {
			smallest = c
		}
	}
	victim := cmp.Or(idlest, greediest, smallest)
	if victim == nil {
		return false
	}
	s.deleteLocked(victim)
	s.evicted++
	return true
}

// shrink evicts sessions until they fit into their memory limit, which can fall while the broker runs. It begins with the consumers that
// use the most, and evicts the sessions of followers last.
func (s *sessionCache) shrink() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.memory.Held() > s.memory.Limit() {
		var victim *session
		for _, c := range s.byID.All() {
			if victim == nil || c.shrinksBefore(victim) {
				victim = c
			}
		}
		s.deleteLocked(victim)
		s.evicted++
	}
}

func (f *session) shrinksBefore(other *session) bool {
	if f.isOfFollower() != other.isOfFollower() {
		return other.isOfFollower()
	}
	return f.isGreedierThan(other, sessionBytes)
}

// competingHolders returns the holders whose usage is compared when two sessions compete for a place. These are the principals of the
// sessions, or their networks if both have the same principal.
func competingHolders(a, b *session) (ofA, ofB *holder) {
	if a.holders.principal != b.holders.principal {
		return a.holders.principal, b.holders.principal
	}
	return a.holders.network, b.holders.network
}

// yieldsShareTo reports whether the second rule of evictLocked allows the eviction of f, even if f is in use. The claimant needs the
// given amount of the resource r.
func (f *session) yieldsShareTo(claimant *session, r resource, amount int64) bool {
	if f.isOfFollower() {
		return false
	}
	own, other := competingHolders(f, claimant)
	return claimant.isOfFollower() || own.usage[r] > other.usage[r]+amount
}

// yieldsToLarger reports whether f must give its slot to a claimant with more partitions. A follower never gives its slot to a consumer.
// If the two sessions have different holders, the claimant's holder must also have fewer slots than f's holder. Otherwise a client could
// take all slots by opening large sessions.
func (f *session) yieldsToLarger(claimant *session) bool {
	if f.size >= claimant.size || (f.isOfFollower() && !claimant.isOfFollower()) {
		return false
	}
	own, other := competingHolders(f, claimant)
	return own == other || own.usage[sessionSlots] > other.usage[sessionSlots]
}

// isGreedierThan reports whether f should be evicted before other, because its holder uses more of the resource r. If both holders use
// the same amount, the session that has been unused for longer is evicted first.
func (f *session) isGreedierThan(other *session, r resource) bool {
	own, others := competingHolders(f, other)
	if own.usage[r] != others.usage[r] {
		return own.usage[r] > others.usage[r]
	}
	return f.lastUsed().Before(other.lastUsed())
}

package fetch

import (
	"cmp"
	"net/netip"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
)

// sessionEvictionAge is how long a session must have been unused before any other may take its place, as on Apache.
const sessionEvictionAge = 2 * time.Minute

// followerReserve is how many sessions followers may have beyond the slots of the cache, when no consumer has one to give up.
const followerReserve = 1000

// resource is what a cache can run out of.
type resource int

const (
	sessionSlots resource = iota
	sessionBytes
)

// usage is how much of each resource some sessions hold.
type usage [2]int64

// holder is a principal, or the clients of a principal in one network.
type holder struct {
	client limit.Client
	usage  usage
}

// sessionHolders are those for whom a session counts. The network distinguishes clients of one principal, such as ANONYMOUS.
type sessionHolders struct{ principal, network *holder }

// holdersLocked returns the entries of a client in s.holders, or new ones that chargeLocked adds.
func (s *sessionCache) holdersLocked(owner auth.Principal, from netip.Addr) sessionHolders {
	find := func(client limit.Client) *holder {
		if h := s.holders[client]; h != nil {
			return h
		}
		return &holder{client: client}
	}
	if !from.IsValid() {
		from = netip.IPv4Unspecified() // the two keys must differ
	}
	return sessionHolders{find(limit.ByPrincipal(owner)), find(limit.ByPrincipalAndNetwork(owner, from))}
}

// chargeLocked counts slots and bytes for a session. They are negative when it gives them back.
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

// evictLocked removes one session, because the session claimant needs the given amount of a resource. It reports whether it
// could. It removes the first of these:
//
//   - The session that was unused for the longest time, if that is at least sessionEvictionAge.
//   - A session of the consumer that holds the most, if the claimant is a follower or would still hold less.
//   - For a slot, the smallest session that is older than sessionEvictionAge, if it is smaller than the claimant (KIP-227).
//
// Apache Kafka lacks the second rule for consumers: there, a client that opens a session with each request takes all slots.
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

// shrink evicts sessions until they fit their limit: those of the greediest consumers first, and those of followers last.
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

// competingHolders returns the holders that compete when one session claims the place of another: their principals, or their networks if
// they have the same principal.
func competingHolders(a, b *session) (ofA, ofB *holder) {
	if a.holders.principal != b.holders.principal {
		return a.holders.principal, b.holders.principal
	}
	return a.holders.network, b.holders.network
}

// yieldsShareTo reports whether the session, although it is in use, must give way to one that needs an amount of a resource.
func (f *session) yieldsShareTo(claimant *session, r resource, amount int64) bool {
	if f.isOfFollower() {
		return false
	}
	own, other := competingHolders(f, claimant)
	return claimant.isOfFollower() || own.usage[r] > other.usage[r]+amount
}

// yieldsToLarger reports whether the session gives its slot to a session of more partitions. A client cannot gain more slots than
// another in this way, and a consumer none from a follower.
func (f *session) yieldsToLarger(claimant *session) bool {
	if f.size >= claimant.size || (f.isOfFollower() && !claimant.isOfFollower()) {
		return false
	}
	own, other := competingHolders(f, claimant)
	return own == other || own.usage[sessionSlots] > other.usage[sessionSlots]
}

// isGreedierThan reports whether the session is evicted before another: its holder has more, or it was unused for longer.
func (f *session) isGreedierThan(other *session, r resource) bool {
	own, others := competingHolders(f, other)
	if own.usage[r] != others.usage[r] {
		return own.usage[r] > others.usage[r]
	}
	return f.lastUsed().Before(other.lastUsed())
}

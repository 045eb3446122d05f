package fetch

import (
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/replication"
)

// Options configures the handlers.
type Options struct {
	SessionSlots int // max.incremental.fetch.session.cache.slots
	// Sending limits the traffic to followers for replicas that an operator throttles (KIP-73).
	Sending replication.Throttle
}

// Handlers serves Fetch, ListOffsets, OffsetForLeaderEpoch and replica streams for all connections. It is safe for concurrent use.
type Handlers struct {
	*request.Context

	// Separate metrics for consumers' and followers' fetches. A follower is almost always waiting for new records, which
	// would distort the wait times of consumers.
	ByConsumers, ByFollowers network.APIMetrics

	sending    replication.Throttle
	sessions   *sessionCache
	redirected redirectedClients
	hurryUntil atomic.Int64 // Unix time in ns until which followers' fetches wait at most hurriedWait

	detachedReplies  *semaphore.Weighted // see maxDetachedReplies
	outOfRangeProofs *semaphore.Weighted // see maxOutOfRangeProofs
}

// New returns the handlers of a broker. It opens their accounts in the memory budget c.Memory.
func New(c *request.Context, opts Options) *Handlers {
	sessions := newSessionCache(opts.SessionSlots, c.Memory.Open(mempool.Caches))
	h := &Handlers{Context: c, sending: opts.Sending, sessions: sessions, detachedReplies: semaphore.NewWeighted(maxDetachedReplies),
		outOfRangeProofs: semaphore.NewWeighted(maxOutOfRangeProofs)}
	h.redirected.memory = c.Memory.Open(mempool.Tasks)
	c.Memory.OnTick(sessions.shrink)
	c.Memory.OnTick(h.redirected.count)
	return h
}

// Sessions returns the number of fetch sessions, the number of partitions in them, and how many sessions were evicted
// since the start.
func (h *Handlers) Sessions() (sessions, partitions int, evicted int64) {
	return h.sessions.statistics()
}

// When this broker becomes the leader of a partition, a follower may have a fetch waiting here that does not include the partition. The
// follower can add it only in its next request, so its replication would not begin until that wait ends. For hurriedPeriod after such a
// change, followers' fetches therefore wait at most hurriedWait.
const (
	hurriedWait   = 20 * time.Millisecond
	hurriedPeriod = time.Second
)

// HurryFollowers shortens the waits of followers' fetches for the next second, including the fetches that are waiting now. It is called
// when this broker has begun to lead partitions, so that the followers can soon add them to a request.
func (h *Handlers) HurryFollowers() {
	h.hurryUntil.Store(time.Now().Add(hurriedPeriod).UnixNano())
	for _, feed := range h.sessions.feeds() {
		if feed.Follower != noFollower {
			feed.Interrupt()
		}
	}
}

// WakeSessions makes the waiting fetches of all sessions read their partitions again. It is called after a change of the ACLs, so that a
// client that has lost a permission gets its error without delay.
func (h *Handlers) WakeSessions() {
	for _, feed := range h.sessions.feeds() {
		feed.Interrupt()
	}
}

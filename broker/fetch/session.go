package fetch

import (
	"math/rand/v2"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/reading"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/internal/base/syncmap"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// Session epochs with a special meaning in a Fetch request (KIP-227). Both mean a full fetch and close the session that the request
// names. The initial epoch also asks for a new session.
const (
	initialSessionEpoch = 0
	finalSessionEpoch   = -1
)

// noFollower is the value of [replication.Feed.Follower] in the session of a consumer.
const noFollower = -1

// fetchKey identifies a partition in a session: by topic name up to Fetch v12, and by topic id from v13 on.
type fetchKey struct {
	name      string
	id        protocol.UUID
	partition int32
}

// session is an incremental fetch session (KIP-227). The broker remembers a client's partitions and the offsets that it
// last sent for each. A request then lists only the partitions that the client wants to change, and a response includes
// only those with new data or offsets.
//
// A request reads only the active partitions, see active.go.
//
// The session's lock is held while a request selects its partitions and while a response is built, but not while a request
// waits.
type session struct {
	id      int32
	owner   auth.Principal // only this principal may continue the session
	usesIDs bool
	feed    *replication.Feed // reports the partitions that change

	mu         sync.Mutex
	epoch      int32 // the epoch that the next request must carry
	partitions map[fetchKey]*sessionPartition
	memory     int64 // approximate bytes used by the partitions
	order      request.ReadOrder
	requests   int64 // counts the requests; only the last one may take changes from the feed

	active []*sessionPartition
	view   readView                 // the view with which the quiet partitions were last read
	taken  []*replication.FeedEntry // a buffer that is reused for Feed.Take

	created   time.Time
	usedAfter atomic.Int64 // nanoseconds from the creation to the last request; see lastUsed

	// Guarded by sessionCache.mu.
	size    int   // the number of partitions
	held    int64 // the bytes that are charged to sessionCache.memory for this session
	holders sessionHolders
}

// notReported is stored as a sessionPartition's high watermark to force the partition into the next response. It differs from
// -1, which responses use for an unknown high watermark.
const notReported = -2

// sessionPartition is one partition of a session, with the offsets that were last sent to the client.
type sessionPartition struct {
	fetchPartition
	highWatermark  int64
	logStartOffset int64
	entry          *replication.FeedEntry // in the session's feed; nil until the partition has been found on this broker
	rank           request.Rank           // the partition's place in session.order
	notedBy        int64                  // the fetch.number of the last request for which fetch.reportFollowerOffset has run
	isActive       bool                   // Invariant: an active partition is in session.active
	isRemoved      bool                   // the client has removed the partition, but a request may still refer to it

	hint reading.Hint
}

// isOfFollower reports whether the session was created by a follower, that is, with a replica id and the permission to replicate.
func (f *session) isOfFollower() bool { return f.feed.Follower >= 0 }

// lastUsed returns the time of the session's last request.
func (f *session) lastUsed() time.Time { return f.created.Add(time.Duration(f.usedAfter.Load())) }

// sessionCache holds all fetch sessions. The field slots limits their number (max.incremental.fetch.session.cache.slots), and the field
// memory limits their approximate total size in bytes. When a limit is reached, sessionCache.evictLocked chooses a session to remove.
//
// Lock order: session.mu, then sessionCache.mu.
type sessionCache struct {
	slots  int
	memory *mempool.Account

	byID syncmap.Map[int32, session] // read without mu, written with it held

	mu      sync.Mutex
	holders map[limit.Client]*holder // the principals and networks that have at least one session
	evicted int64
}

func newSessionCache(slots int, memory *mempool.Account) *sessionCache {
	return &sessionCache{
		slots: slots, memory: memory,
		holders: map[limit.Client]*holder{},
	}
}

// get returns a session, and records that it was used now. It returns nil if the session does not exist or belongs to another principal.
// That is stricter than Apache Kafka, which lets every client that knows the id continue the session.
func (s *sessionCache) get(id int32, who auth.Principal) *session {
	session := s.byID.Get(id)
	if session == nil || session.owner.WithoutGroups() != who.WithoutGroups() {
		return nil
	}
	session.usedAfter.Store(int64(time.Since(session.created)))
	return session
}

// updateTotals updates the cache's count of memory after a request has changed a session. The caller holds the session's lock. If the
// session has grown and no memory can be freed for it, updateTotals deletes the session and returns false.
func (s *sessionCache) updateTotals(session *session) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byID.Get(session.id) != session {
		return true // it was evicted, and the next request gets an error
	}
	growth := session.memory - session.held
	if growth > 0 && !s.freeMemoryLocked(time.Now(), session, growth) {
		s.deleteLocked(session)
		return false
	}
	s.chargeLocked(session, 0, growth)
	session.size = len(session.partitions)
	return true
}

func (s *sessionCache) deleteLocked(session *session) {
	s.byID.Remove(session.id, session)
	session.feed.Close()
	s.chargeLocked(session, -1, -session.held)
}

// remove deletes a session, if it exists and belongs to the given principal.
func (s *sessionCache) remove(id int32, who auth.Principal) {
	s.mu.Lock()
	if session := s.byID.Get(id); session != nil && session.owner.WithoutGroups() == who.WithoutGroups() {
		s.deleteLocked(session)
	}
	s.mu.Unlock()
}

// feeds returns the feeds of all sessions.
func (s *sessionCache) feeds() []*replication.Feed {
	s.mu.Lock()
	defer s.mu.Unlock()
	feeds := make([]*replication.Feed, 0, s.byID.Len())
	for _, session := range s.byID.All() {
		feeds = append(feeds, session.feed)
	}
	return feeds
}

// statistics returns the number of sessions, the number of partitions in them, and the number of evictions.
func (s *sessionCache) statistics() (sessions, partitions int, evicted int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, session := range s.byID.All() {
		partitions += session.size
	}
	return s.byID.Len(), partitions, s.evicted
}

// create makes a session for the partitions of a full fetch from the given address. It returns nil if there is no room: the client
// is then served without a session.
func (s *sessionCache) create(partitions []fetchPartition, owner auth.Principal, from netip.Addr, usesIDs bool, feed *replication.Feed) *session {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	memory := int64(0)
	for i := range partitions {
		memory += partitions[i].sessionMemory()
	}
	session := &session{owner: owner, feed: feed, usesIDs: usesIDs, epoch: 1, requests: 1, created: now}
	session.size = len(partitions)
	session.holders = s.holdersLocked(owner, from)
	if memory > s.memory.Limit() || !s.freeMemoryLocked(now, session, memory) || !s.freeSlotLocked(now, session) {
		return nil
	}
	for {
		session.id = rand.Int32N(1<<31-2) + 1
		if s.byID.Get(session.id) == nil {
			break
		}
	}
	session.partitions = make(map[fetchKey]*sessionPartition, len(partitions))
	for i := range partitions {
		partitions[i].member = session.put(partitions[i])
	}
	session.size = len(session.partitions)
	s.chargeLocked(session, 1, session.memory)
	s.byID.Set(session.id, session) // last, because get takes no lock and must not see an incomplete session
	return session
}

// freeMemoryLocked makes room for a session (the claimant) to grow by the given number of bytes. It evicts other sessions if necessary,
// and reports whether there is enough room now.
func (s *sessionCache) freeMemoryLocked(now time.Time, claimant *session, bytes int64) bool {
	for s.memory.Held()+bytes > s.memory.Limit() {
		if !s.evictLocked(now, claimant, sessionBytes, bytes) {
			return false
		}
	}
	return true
}

// freeSlotLocked reports whether a new session gets a slot. It may evict another session for that.
func (s *sessionCache) freeSlotLocked(now time.Time, claimant *session) bool {
	if s.byID.Len() < s.slots || s.evictLocked(now, claimant, sessionSlots, 1) {
		return true
	}
	return claimant.isOfFollower() && s.byID.Len()-s.slots < followerReserve
}

// put adds a partition to the session, or replaces its settings, and makes it active. The caller holds the session's lock, unless the
// session is not in the cache yet.
func (f *session) put(p fetchPartition) *sessionPartition {
	member := f.partitions[p.key]
	if member == nil {
		member = &sessionPartition{highWatermark: notReported, logStartOffset: -1}
		f.order.MoveToEnd(&member.rank)
		f.partitions[p.key] = member
	} else {
		f.memory -= member.sessionMemory()
		if f.isOfFollower() && member.currentLeaderEpoch != p.currentLeaderEpoch {
			// Send the offsets again: the follower ignores responses to requests that it sent in an earlier leader epoch.
			member.highWatermark = notReported
		}
	}
	f.memory += p.sessionMemory()
	p.member = member
	member.fetchPartition = p
	f.activate(member)
	return member
}

// sessionMemory returns about how many bytes the partition takes in a session.
func (p *fetchPartition) sessionMemory() int64 {
	return request.SessionPartitionMemory + int64(len(p.name))
}

// removePartition removes a partition from the session, if it is there. The caller holds the session's lock.
func (f *session) removePartition(key fetchKey) {
	if p := f.partitions[key]; p != nil {
		f.memory -= p.sessionMemory()
		if p.entry != nil {
			p.entry.Remove()
		}
		p.isRemoved = true
		delete(f.partitions, key)
	}
}

// updateSentOffsets reports whether an incremental response must include the partition, and records the offsets that are sent to the
// client. If an incremental response has records, the partition moves to the end of the session's order, so that the other partitions get
// their turn. The caller holds the session's lock.
func (f *session) updateSentOffsets(out *protocol.FetchResponsePartition, p *sessionPartition, full bool) bool {
	if p.isRemoved {
		return out.RecordsSize > 0 || out.ErrorCode != protocol.None
	}
	must := out.RecordsSize > 0 || out.PreferredReadReplica >= 0 || out.DivergingEpoch != nil
	if out.HighWatermark != p.highWatermark {
		must = true
		p.highWatermark = out.HighWatermark
	}
	if out.LogStartOffset != p.logStartOffset {
		must = true
		p.logStartOffset = out.LogStartOffset
	}
	if out.ErrorCode != protocol.None {
		p.highWatermark = notReported // the partition must be sent again when it has recovered, whatever its offsets are then
		must = true
	}
	if out.DivergingEpoch != nil {
		p.highWatermark = notReported // the follower truncates its log, and does not know yet which of its records are committed
	}
	if out.PreferredReadReplica >= 0 {
		p.highWatermark = notReported // a client that ignores the redirection may have discarded these offsets too
	}
	if must {
		f.activate(p) // a later request of the session may have made the partition quiet since our read
	}
	if !full && out.RecordsSize > 0 {
		f.order.MoveToEnd(&p.rank)
	}
	return must
}

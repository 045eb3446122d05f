package fetch

import (
	"container/list"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// Session epochs with a special meaning in a Fetch request (KIP-227): begin a session, end it.
const (
	initialSessionEpoch = 0
	finalSessionEpoch   = -1
)

// sessionEvictionAge is how long a session must have been unused before another may take its slot, as on Apache.
const sessionEvictionAge = 2 * time.Minute

// fetchKey names a partition in a session: by topic name up to Fetch v12, by id after.
type fetchKey struct {
	name      string
	id        protocol.UUID
	partition int32
}

// session is an incremental fetch session (KIP-227). The broker remembers a client's partitions and the offsets that it
// last sent for each. A request then lists only the partitions that the client wants to change, and a response includes
// only those with new data or offsets.
//
// The session's lock is held while a request selects its partitions and while a response is built, but not while a request
// waits.
type session struct {
	id      int32
	owner   auth.Principal // only this principal may continue the session
	usesIDs bool
	replica bool

	mu         sync.Mutex
	epoch      int32 // the epoch that the next request must carry
	partitions map[fetchKey]*list.Element
	order      list.List // a list of *sessionPartition; partitions that have returned data move to the end
	memory     int64     // approximate bytes used by the partitions
	reads      uint32    // counts the incremental fetches of a follower; see sessionPartition.read

	// feed is set only in a follower's session, and never changes. It tracks the partitions that have changed, so that the
	// others need not be read.
	feed *replication.Feed
	// replicaEpoch is the broker epoch that the follower sent in its last fetch.
	replicaEpoch int64
	// unhosted has the partitions of a follower's session that this broker did not host when it last checked.
	unhosted map[*sessionPartition]struct{}

	lastUsed time.Time // guarded by sessionCache.mu, as are the fields below
	created  time.Time
	size     int
	held     int64 // this session's share of sessionCache.held
}

// notTold is stored as a sessionPartition's high watermark to force the partition into the next response. It differs from
// -1, which responses use for an unknown high watermark.
const notTold = -2

// sessionPartition is one partition of a session, with the offsets that the client was last told.
type sessionPartition struct {
	fetchPartition
	highWatermark  int64
	logStartOffset int64
	// The entry in the session's feed; nil without a feed, or if the partition is not hosted here.
	entry *replication.FeedEntry
	read  uint32 // the value of session.reads when a request last selected this partition for reading
}

// sessionCache holds all fetch sessions. The field slots limits their number (max.incremental.fetch.session.cache.slots), and
// the field memory their approximate total size in bytes.
//
// Lock order: session.mu, sessionCache.mu.
type sessionCache struct {
	slots  int
	memory int64

	mu      sync.Mutex
	byID    map[int32]*session
	held    int64 // the bytes that all sessions currently use
	evicted int64
}

func newSessionCache(slots int, memory int64) *sessionCache {
	return &sessionCache{slots: slots, memory: max(memory, request.MinSessionMemory), byID: map[int32]*session{}}
}

// get returns a session and its number of partitions. It returns nil if the session does not exist or
// belongs to another principal. Apache Kafka lets every client that knows the id continue the session.
func (s *sessionCache) get(id int32, who auth.Principal) (*session, int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	session := s.byID[id]
	if session == nil || session.owner != who {
		return nil, 0
	}
	session.lastUsed = time.Now()
	return session, session.size
}

// updateTotals updates the totals after a request has changed a session. The session's lock is held. If the session has grown
// and there is not enough memory, updateTotals deletes it and reports false.
func (s *sessionCache) updateTotals(session *session) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byID[session.id] != session {
		return true // it was evicted, and the next request gets an error
	}
	grows := session.memory > session.held
	s.held += session.memory - session.held
	session.held, session.size = session.memory, len(session.partitions)
	if grows && s.held > s.memory {
		s.deleteLocked(session)
		return false
	}
	return true
}

func (s *sessionCache) deleteLocked(session *session) {
	delete(s.byID, session.id)
	if session.feed != nil {
		session.feed.Close()
	}
	s.held -= session.held
	session.held = 0
}

func (s *sessionCache) remove(id int32, who auth.Principal) {
	s.mu.Lock()
	if session := s.byID[id]; session != nil && session.owner == who {
		s.deleteLocked(session)
	}
	s.mu.Unlock()
}

// followerFeeds returns the feeds of all followers.
func (s *sessionCache) followerFeeds() []*replication.Feed {
	s.mu.Lock()
	defer s.mu.Unlock()
	var feeds []*replication.Feed
	for _, session := range s.byID {
		if session.feed != nil {
			feeds = append(feeds, session.feed)
		}
	}
	return feeds
}

// statistics returns the number of sessions, the number of partitions in them, and the number of evictions.
func (s *sessionCache) statistics() (sessions, partitions int, evicted int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, session := range s.byID {
		partitions += session.size
	}
	return len(s.byID), partitions, s.evicted
}

// create makes a session for the partitions of a full fetch. It returns nil if there is no room: the client is then served
// without a session. feed is nil except for a follower.
func (s *sessionCache) create(partitions []fetchPartition, owner auth.Principal, usesIDs, replica bool, feed *replication.Feed) *session {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	memory := int64(0)
	for i := range partitions {
		memory += partitions[i].sessionMemory()
	}
	for s.held+memory > s.memory {
		if memory > s.memory || !s.evictLocked(now, 0, false) { // a session that is in use is not evicted to free memory
			return nil
		}
	}
	if len(s.byID) >= s.slots && !s.evictLocked(now, len(partitions), replica) {
		return nil
	}
	session := &session{
		owner: owner, feed: feed,
		usesIDs: usesIDs, replica: replica, epoch: 1, lastUsed: now, created: now,
		partitions: make(map[fetchKey]*list.Element, len(partitions)),
	}
	for {
		session.id = rand.Int32N(1<<31-2) + 1
		if s.byID[session.id] == nil {
			break
		}
	}
	for i := range partitions {
		session.put(partitions[i])
	}
	session.size, session.held = len(session.partitions), session.memory
	s.held += session.held
	s.byID[session.id] = session
	return session
}

// evictLocked removes one session to make room for a new one with size partitions, and reports whether it could. As in
// Apache (KIP-227), it removes
//
//   - the session that was unused for the longest time, if that is at least sessionEvictionAge;
//   - otherwise the smallest session that is older than sessionEvictionAge, if it is smaller than the new one. A
//     follower's new session removes a consumer's of any size, and a consumer's never removes a follower's.
func (s *sessionCache) evictLocked(now time.Time, size int, replica bool) bool {
	var oldest, smallest *session
	for _, c := range s.byID {
		if oldest == nil || c.lastUsed.Before(oldest.lastUsed) {
			oldest = c
		}
		if c.replica && !replica || now.Sub(c.created) < sessionEvictionAge {
			continue
		}
		if smallest == nil || c.size < smallest.size {
			smallest = c
		}
	}
	victim := oldest
	if victim == nil {
		return false
	}
	if now.Sub(oldest.lastUsed) < sessionEvictionAge {
		if smallest == nil || smallest.size >= size && !(replica && !smallest.replica) {
			return false
		}
		victim = smallest
	}
	s.deleteLocked(victim)
	s.evicted++
	return true
}

// put adds a partition to the session, or replaces its settings. The caller holds the lock, or the session is not in the
// table yet.
func (f *session) put(p fetchPartition) {
	f.memory += p.sessionMemory()
	if e := f.partitions[p.key]; e != nil {
		known := e.Value.(*sessionPartition)
		f.memory -= known.sessionMemory()
		if f.replica && known.currentLeaderEpoch != p.currentLeaderEpoch {
			// Send the offsets again: the follower ignores responses to requests that it sent in an earlier leader epoch.
			known.highWatermark = notTold
		}
		known.fetchPartition = p
		return
	}
	f.partitions[p.key] = f.order.PushBack(&sessionPartition{fetchPartition: p, highWatermark: notTold, logStartOffset: -1})
}

// sessionMemory returns about how many bytes the partition takes in a session.
func (p *fetchPartition) sessionMemory() int64 {
	return request.SessionPartitionMemory + int64(len(p.name))
}

func (f *session) removePartitions(key fetchKey) {
	if e := f.partitions[key]; e != nil {
		f.memory -= e.Value.(*sessionPartition).sessionMemory()
		if entry := e.Value.(*sessionPartition).entry; entry != nil {
			entry.Remove()
		}
		f.order.Remove(e)
		delete(f.partitions, key)
	}
}

// updateSentOffsets reports whether an incremental response must include the partition, and records the offsets that the client is
// sent. Only incremental responses change the order of the partitions.
func (f *session) updateSentOffsets(out *protocol.FetchResponsePartition, key fetchKey, full bool) bool {
	e := f.partitions[key]
	if e == nil {
		return out.RecordsSize > 0 || out.ErrorCode != protocol.None
	}
	p := e.Value.(*sessionPartition)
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
		p.highWatermark = notTold // the partition must be sent again when it has recovered, whatever its offsets are then
		must = true
	}
	if out.DivergingEpoch != nil {
		p.highWatermark = notTold // the follower truncates its log, and does not know yet which of its records are committed
	}
	if !full && out.RecordsSize > 0 {
		f.order.MoveToBack(e)
	}
	return must
}

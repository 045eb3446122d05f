package share

import (
	"slices"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/broker/share/locks"
	"github.com/barnabas-broker/barnabas/broker/share/sharestate"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Special epochs in the requests of a share session (KIP-932).
const (
	shareSessionOpens  = 0
	shareSessionCloses = -1
)

// shareMember identifies a session. A member has one session on each broker.
type shareMember struct{ group, member string }

// shareSession is what a broker remembers between the requests of a share group member: that the member is connected, and
// which partitions it reads. The session ends with the connection that opened it, and the member's acquired records then
// become available again. Its fields are guarded by sharedPartitions.mu.
type shareSession struct {
	shareMember
	client     limit.Client // no other principal may use the session
	connection uint64
	epoch      int32            // the epoch that the next request must carry
	partitions []sharestate.Key // in the order in which the member added them; its elements are never modified
	watch      *sessionWatch
	has        map[sharestate.Key]struct{}
}

// shareClientOf returns the client for the limits on share sessions, which keep one client from using up all sessions.
func shareClientOf(r *network.Request) limit.Client {
	return limit.ByPrincipalAndNetwork(r.Session.Principal, r.Session.Host)
}

// sessionRequest has the session fields of a ShareFetch or a ShareAcknowledge.
type sessionRequest struct {
	shareMember
	client      limit.Client
	connection  uint64
	epoch       int32
	add, forget []sharestate.Key
	fetches     bool // the request is a ShareFetch; only a ShareFetch can open a session

	watch *sessionWatch    // of the session; set by findOrOpenSession
	added []sharestate.Key // the partitions that are new in a session that was already open; set by findOrOpenSession
}

// findOrOpenSession finds or opens the session of a request. It returns the partitions that the member reads.
func (s *sharedPartitions) findOrOpenSession(r *sessionRequest) ([]sharestate.Key, protocol.ErrorCode) {
	if r.epoch == shareSessionOpens && r.fetches {
		return s.openNewSession(r)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	session := s.sessions[r.shareMember]
	switch {
	case r.epoch == shareSessionOpens:
		return nil, protocol.ErrInvalidShareSessionEpoch
	case session == nil || session.client.Principal != r.client.Principal:
		return nil, protocol.ErrShareSessionNotFound
	case r.epoch == shareSessionCloses:
		return nil, protocol.None // the caller closes the session after it has applied the acknowledgements
	case r.epoch != session.epoch:
		return nil, protocol.ErrInvalidShareSessionEpoch
	case !s.hasRoomLocked(session.client, session.has, r.add):
		return nil, protocol.ErrShareSessionLimitReached
	}
	session.epoch = request.NextSessionEpoch(session.epoch)
	r.watch = session.watch
	known := len(session.partitions)
	s.addToSessionLocked(session, r.add) // add first: a partition that is only being acknowledged is in both r.add and r.forget
	for _, key := range r.forget {
		if _, ok := session.has[key]; ok {
			delete(session.has, key)
			s.onRemovedFromSessionLocked(session, key)
		}
	}
	for _, key := range session.partitions[known:] {
		if _, ok := session.has[key]; ok {
			r.added = append(r.added, key)
		}
	}
	if len(session.has) < len(session.partitions) {
		session.partitions = slices.DeleteFunc(slices.Clone(session.partitions), func(key sharestate.Key) bool {
			_, ok := session.has[key]
			return !ok
		})
	}
	return session.partitions, protocol.None
}

// hasRoomLocked reports whether the client's limit allows a session to add the given partitions. The map argument (has)
// holds the partitions that are already in the session, which do not count.
func (s *sharedPartitions) hasRoomLocked(client limit.Client, has map[sharestate.Key]struct{}, add []sharestate.Key) bool {
	if s.held.HasRoom(client, int64(len(add))*request.SessionPartitionMemory, limit.CanWait) {
		return true
	}
	n := 0
	for _, key := range add {
		if _, ok := has[key]; !ok {
			n++
		}
	}
	return s.held.HasRoom(client, int64(n)*request.SessionPartitionMemory, limit.CanWait)
}

// addToSessionLocked adds keys to a session's partitions.
func (s *sharedPartitions) addToSessionLocked(session *shareSession, add []sharestate.Key) {
	for _, key := range add {
		key.Group = session.group // share one copy of the string
		if _, ok := session.has[key]; !ok {
			session.has[key] = struct{}{}
			session.partitions = append(session.partitions, key)
			s.readers[key]++
			s.held.Add(session.client, request.SessionPartitionMemory)
		}
	}
}

// onRemovedFromSessionLocked updates the counts after a partition has been removed from a session.
func (s *sharedPartitions) onRemovedFromSessionLocked(session *shareSession, key sharestate.Key) {
	s.held.Add(session.client, -request.SessionPartitionMemory)
	s.readers[key]--
	if s.readers[key] <= 0 {
		delete(s.readers, key)
		s.dropIdleLocked(key)
	}
}

// dropIdleLocked forgets a partition that no session reads and that has no acquired or delayed records. The
// next member begins with the stored state.
func (s *sharedPartitions) dropIdleLocked(key sharestate.Key) {
	if p := s.partitions[key]; p != nil && s.readers[key] == 0 && p.isIdle() {
		delete(s.partitions, key)
	}
}

func (s *sharedPartitions) openNewSession(r *sessionRequest) ([]sharestate.Key, protocol.ErrorCode) {
	s.mu.Lock()
	old := s.sessions[r.shareMember]
	if old != nil && old.client.Principal != r.client.Principal {
		s.mu.Unlock()
		return nil, protocol.ErrGroupAuthorizationFailed // the member id belongs to another principal
	}
	var has map[sharestate.Key]struct{}
	if old != nil {
		has = old.has
	}
	if old == nil {
		s.places.Max = s.h.Config().Broker().Group.ShareMaxSessions
	}
	if (old == nil && !s.places.HasRoom(r.client, 1)) || !s.hasRoomLocked(r.client, has, r.add) {
		s.mu.Unlock()
		return nil, protocol.ErrShareSessionLimitReached
	}
	next := &shareSession{shareMember: r.shareMember, client: r.client, connection: r.connection, epoch: 1, has: make(map[sharestate.Key]struct{}, len(r.add))}
	next.watch = newSessionWatch(r.group)
	r.watch = next.watch
	s.addToSessionLocked(next, r.add)
	if old != nil {
		old.watch.feed.Close()
		s.places.Add(old.client, -1)
	}
	s.places.Add(next.client, 1)
	s.sessions[r.shareMember] = next
	for _, key := range next.partitions {
		if p := s.partitions[key]; p != nil {
			p.invalidateIfIdle()
		}
	}
	s.mu.Unlock()
	if old != nil {
		// Records that were delivered over the old connection can no longer be acknowledged, so release them.
		s.releaseSession(old, old.connection != r.connection)
	}
	return next.partitions, protocol.None
}

// closeMemberSession ends the session of a member.
func (s *sharedPartitions) closeMemberSession(m shareMember) {
	s.mu.Lock()
	session := s.sessions[m]
	if session != nil {
		s.deleteLocked(session)
	}
	s.mu.Unlock()
	if session != nil {
		s.releaseSession(session, true)
	}
}

// closeConnectionSessions ends the sessions that were opened over a connection.
func (s *sharedPartitions) closeConnectionSessions(id uint64) {
	var ended []*shareSession
	s.mu.Lock()
	for _, session := range s.sessions {
		if session.connection == id {
			s.deleteLocked(session)
			ended = append(ended, session)
		}
	}
	s.mu.Unlock()
	for _, session := range ended {
		s.releaseSession(session, true)
	}
}

func (s *sharedPartitions) deleteLocked(session *shareSession) {
	delete(s.sessions, session.shareMember)
	session.watch.feed.Close()
	s.places.Add(session.client, -1)
}

// releaseSession releases the partitions of a session that is no longer in the table. If the parameter releases is true, the records
// that the member has acquired become available again.
func (s *sharedPartitions) releaseSession(session *shareSession, releases bool) {
	if releases {
		// Check all partitions of the group, because the member may still hold records in partitions that it has removed
		// from its session.
		s.mu.Lock()
		var partitions []*sharedPartition
		for key, p := range s.partitions {
			if key.Group == session.group && p.isLoaded() {
				partitions = append(partitions, p)
			}
		}
		s.mu.Unlock()
		for _, p := range partitions {
			p.changeAndStore(func(core *locks.Partition, limits locks.Limits) (*locks.Write, error) {
				return core.Release(session.member, s.h.nowMs(), limits), nil
			}, nil)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, key := range session.partitions {
		s.onRemovedFromSessionLocked(session, key)
	}
}

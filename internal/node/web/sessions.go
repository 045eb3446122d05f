package web

import (
	"container/list"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/security"
)

const (
	// A session ends when its user has opened no page for sessionIdle, and in any case sessionLifetime after the login.
	sessionIdle     = 30 * time.Minute
	sessionLifetime = 12 * time.Hour
	// maxSessionsOf is the number of sessions that one principal can have. A further login ends the principal's least
	// recently used session.
	maxSessionsOf = 8
	// maxSessions bounds the sessions of all principals. Above it the session that was used least recently ends.
	maxSessions = 4096
)

// sessionKey identifies a session: a digest of the random value that only the browser has.
type sessionKey [32]byte

// session is the login of one browser.
type session struct {
	security.Login
	key  sessionKey
	ends time.Time // when the session ends even if it is in use
	used time.Time // when its user last opened a page
}

func (s *session) isExpired(now time.Time) bool {
	return now.Sub(s.used) > sessionIdle || now.After(s.ends) || !s.IsValid()
}

// sessionTable are the logins of a Site. The zero value is ready.
type sessionTable struct {
	mu     sync.Mutex
	byKey  map[sessionKey]*list.Element
	byUse  list.List // of *session, the least recently used first
	counts map[auth.Principal]int
}

// find returns the principal of a session. If opened is true, the user opened the page, and the session's idle timer
// restarts. Automatic reloads by a script do not restart it.
func (s *sessionTable) find(key sessionKey, opened bool, now time.Time) (auth.Principal, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	e := s.byKey[key]
	if e == nil {
		return auth.Principal{}, false
	}
	found := e.Value.(*session)
	if found.isExpired(now) {
		s.removeLocked(e)
		return auth.Principal{}, false
	}
	if opened {
		found.used = now
		s.byUse.MoveToBack(e)
	}
	return found.Principal, true
}

// add starts a session.
func (s *sessionTable) add(key sessionKey, login security.Login, now time.Time) {
	who := login.Principal.WithoutGroups()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byKey == nil {
		s.byKey, s.counts = map[sessionKey]*list.Element{}, map[auth.Principal]int{}
	}
	for e := s.byUse.Front(); e != nil && e.Value.(*session).isExpired(now); e = s.byUse.Front() {
		s.removeLocked(e)
	}
	if s.counts[who] >= maxSessionsOf {
		for e := s.byUse.Front(); e != nil; e = e.Next() {
			if e.Value.(*session).Principal.WithoutGroups() == who {
				s.removeLocked(e)
				break
			}
		}
	}
	if s.byUse.Len() >= maxSessions {
		s.removeLocked(s.byUse.Front())
	}
	s.byKey[key] = s.byUse.PushBack(&session{Login: login, key: key, ends: now.Add(sessionLifetime), used: now})
	s.counts[who]++
}

// remove ends a session, if there is one.
func (s *sessionTable) remove(key sessionKey) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if e := s.byKey[key]; e != nil {
		s.removeLocked(e)
	}
}

func (s *sessionTable) removeLocked(e *list.Element) {
	gone := s.byUse.Remove(e).(*session)
	delete(s.byKey, gone.key)
	who := gone.Principal.WithoutGroups()
	s.counts[who]--
	if s.counts[who] == 0 {
		delete(s.counts, who)
	}
}

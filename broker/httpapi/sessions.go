package httpapi

import (
	"container/list"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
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
	key       sessionKey
	principal auth.Principal
	ends      time.Time   // when the session ends even if it is in use
	used      time.Time   // when its user last opened a page
	holds     func() bool // reports whether the password used to log in is still unchanged; may be nil
}

func (s *session) isOver(now time.Time) bool {
	return now.Sub(s.used) > sessionIdle || now.After(s.ends) || s.holds != nil && !s.holds()
}

// sessions are the logins of a Site. The zero value is ready.
type sessions struct {
	mu     sync.Mutex
	byKey  map[sessionKey]*list.Element
	byUse  list.List // of *session, the least recently used first
	counts map[auth.Principal]int
}

// find returns the principal of a session. If opened is true, the user opened the page, and the session's idle timer
// restarts. Automatic reloads by a script do not restart it.
func (s *sessions) find(key sessionKey, opened bool, now time.Time) (auth.Principal, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	e := s.byKey[key]
	if e == nil {
		return auth.Principal{}, false
	}
	found := e.Value.(*session)
	if found.isOver(now) {
		s.removeLocked(e)
		return auth.Principal{}, false
	}
	if opened {
		found.used = now
		s.byUse.MoveToBack(e)
	}
	return found.principal, true
}

// add starts a session. The argument expires is when the login's credential expires, or zero if it does not. For the
// argument holds, see session.holds.
func (s *sessions) add(key sessionKey, who auth.Principal, now, expires time.Time, holds func() bool) {
	ends := now.Add(sessionLifetime)
	if !expires.IsZero() && expires.Before(ends) {
		ends = expires
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byKey == nil {
		s.byKey, s.counts = map[sessionKey]*list.Element{}, map[auth.Principal]int{}
	}
	for e := s.byUse.Front(); e != nil && e.Value.(*session).isOver(now); e = s.byUse.Front() {
		s.removeLocked(e)
	}
	if s.counts[who] >= maxSessionsOf {
		for e := s.byUse.Front(); e != nil; e = e.Next() {
			if e.Value.(*session).principal == who {
				s.removeLocked(e)
				break
			}
		}
	}
	if s.byUse.Len() >= maxSessions {
		s.removeLocked(s.byUse.Front())
	}
	s.byKey[key] = s.byUse.PushBack(&session{key: key, principal: who, ends: ends, used: now, holds: holds})
	s.counts[who]++
}

// remove ends a session, if there is one.
func (s *sessions) remove(key sessionKey) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if e := s.byKey[key]; e != nil {
		s.removeLocked(e)
	}
}

// removeOf ends all sessions of a principal.
func (s *sessions) removeOf(who auth.Principal) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for e := s.byUse.Front(); e != nil && s.counts[who] > 0; {
		next := e.Next()
		if e.Value.(*session).principal == who {
			s.removeLocked(e)
		}
		e = next
	}
}

func (s *sessions) removeLocked(e *list.Element) {
	gone := s.byUse.Remove(e).(*session)
	delete(s.byKey, gone.key)
	if s.counts[gone.principal]--; s.counts[gone.principal] == 0 {
		delete(s.counts, gone.principal)
	}
}

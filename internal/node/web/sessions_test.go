package web

import (
	"encoding/binary"
	"net/netip"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/security"
)

func TestSessionsEndAndAreBounded(t *testing.T) {
	var s sessionTable
	now := time.Unix(1_800_000_000, 0)
	key := func(n int) (k sessionKey) {
		binary.BigEndian.PutUint64(k[:], uint64(n))
		return k
	}
	removed := ""
	loginOf := func(user string) security.Login {
		return security.Login{Principal: auth.User(user), IsValid: func() bool { return user != removed }}
	}
	alice, bob := loginOf("alice"), loginOf("bob")
	wants := func(what string, n int, at time.Time, want bool) {
		t.Helper()
		if _, ok := s.find(key(n), false, at); ok != want {
			t.Errorf("%s: found is %v", what, ok)
		}
	}
	s.add(key(1), alice, now)
	wants("a session", 1, now.Add(sessionIdle), true)
	wants("a session that only scripts use", 1, now.Add(sessionIdle+1), false)

	s.add(key(1), alice, now)
	last := now
	for at := now; at.Before(now.Add(sessionLifetime)); at = at.Add(sessionIdle - 1) {
		if _, ok := s.find(key(1), true, at); !ok {
			t.Fatalf("a session in use ends after %v", at.Sub(now))
		}
		last = at
	}
	wants("a session that is in use for very long", 1, last.Add(sessionIdle-1), false)

	s.add(key(100), bob, now)
	for n := range maxSessionsOf + 1 {
		s.add(key(n), alice, now)
	}
	wants("the oldest of too many", 0, now, false)
	wants("the second", 1, now, true)
	wants("that of another user", 100, now, true)
	removed = "alice"
	wants("a session of a user that is removed", 1, now, false)
	wants("that of another user", 100, now, true)

	for n := range 2 * maxSessions {
		var name [4]byte
		binary.BigEndian.PutUint32(name[:], uint32(n))
		s.add(key(1000+n), loginOf(string(name[:])), now)
	}
	if s.byUse.Len() != maxSessions || len(s.byKey) != maxSessions || len(s.counts) != maxSessions {
		t.Errorf("there are %d sessions, %d keys and %d users", s.byUse.Len(), len(s.byKey), len(s.counts))
	}
}

func TestGuessesAreBounded(t *testing.T) {
	var g loginLimiter
	now := time.Unix(1_800_000_000, 0)
	home := netip.MustParseAddr("192.0.2.1")
	for n := range guessBurst {
		if wait := g.countAttempt(home, "alice", now); wait > 0 {
			t.Fatalf("guess %d has to wait %v", n, wait)
		}
	}
	if wait := g.countAttempt(home, "alice", now); wait != guessInterval {
		t.Errorf("one guess too many waits %v", wait)
	}
	if wait := g.countAttempt(netip.MustParseAddr("192.0.2.2"), "alice", now); wait > 0 {
		t.Errorf("another network has to wait %v", wait)
	}
	if wait := g.countAttempt(home, "alice", now.Add(guessInterval)); wait > 0 {
		t.Errorf("after the wait it has to wait %v", wait)
	}
	users := 0
	for ; g.countAttempt(home, string(rune('a'+users)), now) == 0 && users < 1000; users++ {
	}
	if users > guessBurst*networkFactor || users < guessBurst*(networkFactor-2) {
		t.Errorf("a network can try %d users", users)
	}
	for range 100 {
		g.refundAttempt(home, "alice", now)
	}
	for n := range 3 * maxGuesses {
		var address [4]byte
		binary.BigEndian.PutUint32(address[:], uint32(n))
		g.countAttempt(netip.AddrFrom4(address), "alice", now)
	}
	if len(g.until) > maxGuesses+2 {
		t.Errorf("%d entries", len(g.until))
	}
}

package zkstore

import "time"

// EndSession ends the ZooKeeper session, as its expiry would.
func (s *Store) EndSession() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.session.close()
}

// HoldChanges has the store take up nothing but rights from ZooKeeper until resume is called.
func (s *Store) HoldChanges() (resume func()) {
	s.mu.Lock()
	return s.mu.Unlock
}

// EndSessionAnd ends the ZooKeeper session, and lets a new one begin when f has returned.
func (s *Store) EndSessionAnd(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.session.close()
	f()
}

// Resign is resign, for a test that has called HoldChanges.
func (s *Store) Resign() error { return s.resign() }

// PurgeNotifications removes the change notifications that were created before the given time.
func (s *Store) PurgeNotifications(before time.Time) { s.purgeNotifications(s.current.Load(), before) }

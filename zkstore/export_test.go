package zkstore

import (
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-broker/barnabas/internal/base/failover"
)

// EndSession ends the ZooKeeper session, as its expiry would.
func (s *Store) EndSession() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.session.close()
}

// HoldChanges makes the store apply only changes of security data from ZooKeeper until resume is called.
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

// MissChanges drops the events of watches while f runs, as two lost connections in a row can.
func (s *Store) MissChanges(f func()) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
	err := s.session.barrier()
	s.session.watches.cluster.take()
	s.session.watches.noteEverything()
	return err
}

// WriteAndRemove creates, changes and deletes a znode in one transaction, without the checks of commands.
func (s *Store) WriteAndRemove(path string, data []byte) error {
	_, err := s.currentSession.Load().multi(s.creation(path, data), &zk.SetDataRequest{Path: path, Version: -1},
		&zk.CheckVersionRequest{Path: path, Version: -1}, &zk.DeleteRequest{Path: path, Version: -1})
	return err
}

// Peek reads a znode.
func (s *Store) Peek(path string) error {
	_, _, err := s.currentSession.Load().peek(path)
	return err
}

// CountConnection counts a new connection, without the second that the client library waits before one.
func (s *Store) CountConnection() {
	s.currentSession.Load().connects.Add(1)
	s.opts.events.connects.Add(1)
}

// Resign is resign, for a test that has called HoldChanges.
func (s *Store) Resign() error { return s.resign() }

// PurgeNotifications removes the change notifications that were created before the given time.
func (s *Store) PurgeNotifications(before time.Time) {
	s.purgeNotifications(s.currentSession.Load(), before)
}

// SetACL replaces the ACL of a znode.
func (s *Store) SetACL(path string, acl []zk.ACL) error {
	session := s.currentSession.Load()
	_, err := session.conn.SetACL(session.rooted(path), acl, -1)
	return err
}

// SetResolver replaces DNS.
func (opts *Options) SetResolver(r failover.Resolver) { opts.rotation = failover.NewRotation(r) }

// IsClosed reports whether Close has been called.
func (s *Store) IsClosed() bool {
	select {
	case <-s.closing:
		return true
	default:
		return false
	}
}

package zkstore

import (
	"maps"
	"slices"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/metadata"
)

// sessionEvents counts what has happened to the sessions of a store.
type sessionEvents struct {
	connects, disconnects, expirations, authFailures atomic.Int64
	// lastFailure is nil after a successful connection.
	lastFailure atomic.Pointer[error]
}

// ConnectError returns why the last attempt to connect and log in has failed, or nil.
func (s *Store) ConnectError() error {
	if err := s.opts.events.lastFailure.Load(); err != nil {
		return *err
	}
	return nil
}

// ZooKeeperStatus implements metadata.ZooKeeperStore. It takes no lock.
func (s *Store) ZooKeeperStatus() metadata.ZooKeeperStatus {
	events := s.opts.events
	return metadata.ZooKeeperStatus{
		IsConnected:         s.follower.Load().session.isConnected(),
		HasMoved:            s.move.isCommitted.Load(),
		HasLostRegistration: s.hasLostZnode.Load(),
		HasApacheController: s.followsApache.Load() && !s.isController.Load(),
		Connects:            events.connects.Load(),
		Disconnects:         events.disconnects.Load(),
		Expirations:         events.expirations.Load(),
		AuthFailures:        events.authFailures.Load(),
		AwaitedBrokers:      *s.awaitedBrokers.Load(),
		Unreadable:          slices.Sorted(maps.Keys(s.security.unreadableZnodes())),
	}
}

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
}

// ZooKeeperStatus implements metadata.ZooKeeperStore. It takes no lock.
func (s *Store) ZooKeeperStatus() metadata.ZooKeeperStatus {
	events := s.opts.events
	return metadata.ZooKeeperStatus{
		IsConnected:  s.follower.Load().session.isConnected(),
		Connects:     events.connects.Load(),
		Disconnects:  events.disconnects.Load(),
		Expirations:  events.expirations.Load(),
		AuthFailures: events.authFailures.Load(),
		Unreadable:   slices.Sorted(maps.Keys(s.security.unreadableZnodes())),
	}
}

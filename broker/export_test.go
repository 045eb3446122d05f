package broker

import (
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/coordinator/internaltopic"
	"github.com/barnabas-broker/barnabas/broker/group"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/security"
	"github.com/barnabas-broker/barnabas/metadata"
)

// APIKeys returns the keys of the table of APIs.
func APIKeys() (keys []int16) {
	for _, row := range apiTable() {
		keys = append(keys, row.Key)
	}
	return keys
}

// FollowController executes the commands of a controller on ZooKeeper, for tests.
func (b *Broker) FollowController(image *metadata.Image, commands []metadata.ReplicaCommand) []error {
	return b.applyControllerCommands(image, commands)
}

// ServedAPIs returns the rows of the API table, with those that ApiVersions does not list.
func (b *Broker) ServedAPIs() (served []network.API) {
	for _, a := range b.apis {
		if a != nil {
			served = append(served, a.API)
		}
	}
	return served
}

// ReloadTLS checks the key and certificate files of all listeners for changes, for tests.
func (b *Broker) ReloadTLS() error {
	for _, l := range b.listeners {
		if err := l.security.ReloadTLS(); err != nil {
			return err
		}
	}
	return nil
}

// PutSessionsForward changes the clock that authentication uses on later connections. Each call of advance moves it
// forward.
func (b *Broker) PutSessionsForward() (advance func(time.Duration)) {
	var ahead atomic.Int64
	b.Sockets.Testing().ForNewClients(func() {
		for _, l := range b.listeners {
			l.security.Gate().Now = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
		}
	})
	return func(d time.Duration) { ahead.Add(int64(d)) }
}

// FetchSessions returns the number of fetch sessions.
func (b *Broker) FetchSessions() int {
	n, _, _ := b.fetches.Sessions()
	return n
}

// Hosts reports whether this broker has a replica of a partition.
func (b *Broker) Hosts(topic string, partition int32) bool {
	return b.Replicas.Get(topic, partition) != nil
}

// panicking is a mechanism whose exchanges panic.
type panicking struct{ auth.Mechanism }

func (p panicking) Start(auth.Peer) auth.Exchange { panic("the exchange failed at a-secret") }

// PanicInAuthentication makes every authentication panic when it begins. The function that it returns ends that.
func (b *Broker) PanicInAuthentication() (over func()) {
	var undo []func()
	for _, l := range b.listeners {
		for _, m := range l.security.Gate().Mechanisms {
			m := m.(interface {
				Swap(auth.Mechanism) auth.Mechanism
			})
			good := m.Swap(nil)
			m.Swap(panicking{good})
			undo = append(undo, func() { m.Swap(good) })
		}
	}
	return func() {
		for _, f := range undo {
			f()
		}
	}
}

// Panics returns how many panics have ended a connection, and how much memory requests hold.
func (b *Broker) Panics() (ended, held int64) {
	return b.Sockets.Metrics.Panics.Load(), b.Sockets.WorkBytes()
}

// SlowClosed returns how many connections were closed because of slow requests and responses.
func (b *Broker) SlowClosed() (requests, responses int64) {
	return b.Sockets.Metrics.SlowRequests.Load(), b.Sockets.Metrics.StalledResponses.Load()
}

// OffsetsMaxBatchBytes is the largest batch that a partition of the offsets topic takes.
func (b *Broker) OffsetsMaxBatchBytes(partition int32) int {
	return internaltopic.Storage{Context: b.Context, Topic: group.OffsetsTopic}.MaxBatchBytes(partition)
}

// SharedPartitions returns the number of share-group partitions in memory.
func (b *Broker) SharedPartitions() int { return b.shares.Partitions() }

// ForgetFetchedNames makes fetch sessions look as if their topics had been unknown when the client first asked for them.
func (b *Broker) ForgetFetchedNames() { b.fetches.Testing().ForgetNames() }

// CheckBrokersAreKnown is checkBrokersAreKnown, which a start calls.
func (b *Broker) CheckBrokersAreKnown() error { return b.checkBrokersAreKnown() }

// DelegationTokens returns what the broker's handlers know about delegation tokens.
func (b *Broker) DelegationTokens() *security.Tokens { return b.security.Tokens() }

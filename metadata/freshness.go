package metadata

import "time"

// ZooKeeperStatus describes a store's session with ZooKeeper.
type ZooKeeperStatus struct {
	// IsConnected is true while the store has a session that has read all ACLs, users and quotas, and that is notified of changes.
	IsConnected bool
	// HasMoved is true once the cluster has left ZooKeeper. No change of the metadata reaches this store any more.
	HasMoved bool
	// HasLostRegistration is true from the moment the broker finds its znode gone until it has registered again.
	HasLostRegistration bool
	// HasApacheController is true if the last controller that this broker has followed runs Apache Kafka.
	HasApacheController bool
	// These count events since the store was opened.
	Connects, Disconnects, Expirations, AuthFailures int64
	// Unreadable has the sorted paths of the znodes with ACLs, users, quotas or tokens that cannot be read or parsed.
	Unreadable []string
	// AwaitedBrokers has the brokers for which deletions of topics wait, by id. Only the controller knows them. The caller must not
	// change it.
	AwaitedBrokers map[int32]AwaitedBroker
}

// AwaitedBroker is a broker that has not deleted its replicas of deleted topics yet. Until it has, their names cannot be used again.
type AwaitedBroker struct {
	Topics []string  // sorted
	Since  time.Time // when this controller began to wait
}

// ZooKeeperStore is a Store that keeps the metadata in ZooKeeper.
type ZooKeeperStore interface {
	Store
	// ZooKeeperStatus returns at once, also while ZooKeeper does not respond.
	ZooKeeperStatus() ZooKeeperStatus
}

// IsCutOff reports whether metadata changes currently do not reach the store. Its image may then be outdated; for example, it may still
// have ACLs that were deleted. IsCutOff uses only local state, and sends no request.
func IsCutOff(store Store) bool {
	if IsStale(store) {
		return true
	}
	switch store := Serving(store).(type) {
	case interface{ KnowsLeader() bool }: // cheaper than LocalQuorum, which lists all nodes
		return !store.KnowsLeader()
	case QuorumStore:
		return store.LocalQuorum().LeaderID < 0
	case ZooKeeperStore:
		status := store.ZooKeeperStatus()
		return !status.IsConnected || status.HasMoved
	}
	return false
}

// IsStale reports whether a store is cut off, and the cluster goes on without the store's broker. With the embedded store, this means
// that the controller has fenced the broker; see [CheckedStore]. With ZooKeeper, it means that another process has taken the broker's id.
func IsStale(store Store) bool {
	checked, ok := store.(interface{ IsStale() bool })
	return ok && checked.IsStale()
}

// Serving returns the store that is currently in use behind store. When a cluster migrates away from ZooKeeper or from Apache Kafka's
// controllers, a running broker switches stores, so store may be a wrapper. Callers use Serving before they test for methods that only
// some kinds of store have.
func Serving(store Store) Store {
	if changing, ok := store.(interface{ Serving() Store }); ok {
		return changing.Serving()
	}
	return store
}

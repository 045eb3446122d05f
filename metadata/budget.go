package metadata

import "github.com/barnabas-broker/barnabas/internal/base/mempool"

// BudgetKey is the setting of a node's [Budget].
const BudgetKey = "barnabas.metadata.max.bytes"

// Budget is the bytes of metadata that a node can hold. 0 means no limit. Only the controller enforces it, when it decides on a
// change. A node loads all stored metadata, also above its budget.
type Budget int64

// BudgetOf returns the budget of a store's cluster as far as this node knows it, or 0 if the store enforces none.
func BudgetOf(s Store) Budget {
	if store, ok := s.(interface{ Budget() Budget }); ok {
		return store.Budget().InCluster(s.Image())
	}
	return 0
}

// Share is a fixed part of a [Budget]. Each share needs other permissions, so a client that fills one share takes nothing from
// the others.
type Share int

// The shares of a budget.
const (
	TopicsShare Share = iota
	TopicSettingsShare
	GroupSettingsShare
	TokensShare
	AccessShare
	ClusterShare

	// ShareCount is the number of shares.
	ShareCount
)

var shares = [ShareCount]struct {
	label, content string
	sixteenths     int64
}{
	TopicsShare:        {label: "topics", content: "topics and partitions", sixteenths: 5},
	TopicSettingsShare: {label: "topic_settings", content: "settings of topics", sixteenths: 3},
	GroupSettingsShare: {label: "group_settings", content: "settings of groups", sixteenths: 2},
	TokensShare:        {label: "tokens", content: "delegation tokens", sixteenths: 1},
	AccessShare:        {label: "access", content: "ACLs, users and quotas", sixteenths: 4},
	ClusterShare:       {label: "cluster", content: "settings of brokers, client metrics and mirrors", sixteenths: 1},
}

// String describes the content of the share.
func (s Share) String() string { return shares[s].content }

// Label returns the name of the share in metrics.
func (s Share) Label() string { return shares[s].label }

// Share returns the share in which the settings of such a resource count.
func (t ResourceType) Share() Share {
	switch t {
	case TopicResource, EncryptedNamesResource:
		return TopicSettingsShare
	case GroupResource:
		return GroupSettingsShare
	}
	return ClusterShare
}

// Limit returns the bytes of a share.
func (b Budget) Limit(s Share) int64 { return int64(b) / 16 * shares[s].sixteenths }

// HasSeveralBrokers reports whether more than one broker is registered.
func (m *Image) HasSeveralBrokers() bool { return len(m.brokers) > 1 }

// The live heap of a replica with one active producer, on the broker that hosts it.
const (
	SoleReplicaBytes    = 3900
	ClusterReplicaBytes = 7200 // includes the state of its replication
)

// ReplicaBytes returns what a replica counts in this cluster.
func ReplicaBytes(m *Image) int64 {
	if m.HasSeveralBrokers() {
		return ClusterReplicaBytes
	}
	return SoleReplicaBytes
}

// MaxReplicas returns how many replicas of new partitions a broker with this budget may host.
func (b Budget) MaxReplicas(m *Image) int64 {
	return mempool.Replicas.InProportion(mempool.Metadata, int64(b)) / ReplicaBytes(m)
}

// InCluster returns the smallest of b and the budgets of the registered brokers, because each of them holds all metadata. A
// broker that is down counts too: it must be able to start again.
func (b Budget) InCluster(m *Image) Budget {
	for _, broker := range m.brokers {
		if broker.Budget > 0 {
			b = min(b, broker.Budget)
		}
	}
	return b
}

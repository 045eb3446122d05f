package broker

import (
	"context"

	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/broker/drift"
	"github.com/barnabas-broker/barnabas/broker/group"
	"github.com/barnabas-broker/barnabas/broker/interbroker/brokerclient"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/security"
	"github.com/barnabas-broker/barnabas/broker/share"
	"github.com/barnabas-broker/barnabas/broker/txn"
	"github.com/barnabas-broker/barnabas/broker/txn/hanging"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Parts are the components of a broker that the programs around it use: the node for its services and HTTP listeners, and
// package brokertest to trigger events.
type Parts struct {
	Logs         *log.Manager
	Groups       *group.Coordinator
	Shares       *share.Handlers
	Transactions *txn.Coordinator
	Security     *security.Manager
	Peers        *brokerclient.Pool
	Offsets      *brokerclient.OffsetSearcher
	Drift        *drift.Monitor
	// Budget returns the use of the memory for groups and transactions.
	Budget func() limit.Usage
	// OpenTransactions and FindHanging are the methods of [txn.Handlers].
	OpenTransactions func() []hanging.Transaction
	FindHanging      func([]hanging.Transaction) (hanging.Result, error)
	// EnsureTopic creates an internal topic unless it exists.
	EnsureTopic func(ctx context.Context, name string) error
	// ReserveProducerIDs is [txn.Handlers.ReserveProducerIDs].
	ReserveProducerIDs func(context.Context) error
}

// Parts returns the components. They are the same from Open to Close.
func (b *Broker) Parts() Parts {
	return Parts{
		Logs:               b.logs,
		Groups:             b.groups,
		Shares:             b.shares,
		Transactions:       b.transactions.Coordinator(),
		Security:           b.security,
		Peers:              b.peers,
		Offsets:            b.offsets,
		Drift:              b.drift,
		Budget:             b.budgetUsage,
		OpenTransactions:   b.transactions.OpenTransactions,
		FindHanging:        b.transactions.FindHanging,
		EnsureTopic:        b.admin.EnsureTopic,
		ReserveProducerIDs: b.transactions.ReserveProducerIDs,
	}
}

// Load says how busy a broker is. The numbers of requests count from its start.
type Load struct {
	IdleShare                                  float64 // of the CPU time in the last minute or two, from 0 to 1
	Produces, ConsumerFetches, FollowerFetches int64
}

// Load returns the present figures.
func (b *Broker) Load() Load {
	return Load{
		IdleShare:       b.cpu.idleShare(),
		Produces:        b.Sockets.Metrics.APIs[network.Slot(protocol.KeyProduce)].Requests(),
		ConsumerFetches: b.fetches.ByConsumers.Requests(),
		FollowerFetches: b.fetches.ByFollowers.Requests(),
	}
}

// OpenListener is the state of a listener of any protocol.
type OpenListener struct {
	Name        string
	Connections int
	Expiries    []tlsconf.Expiry // of its certificates
}

// OpenListeners returns the state of the listeners for Kafka's clients.
func (b *Broker) OpenListeners() (all []OpenListener) {
	for _, l := range b.listeners {
		all = append(all, OpenListener{Name: l.name, Connections: l.Open(), Expiries: l.security.Expiries()})
	}
	return all
}

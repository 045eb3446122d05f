package broker

import (
	"context"

	"github.com/barnabas-broker/barnabas/broker/group"
	"github.com/barnabas-broker/barnabas/broker/interbroker/brokerclient"
	"github.com/barnabas-broker/barnabas/broker/security"
	"github.com/barnabas-broker/barnabas/broker/txn"
	"github.com/barnabas-broker/barnabas/internal/node/stats"
	"github.com/barnabas-broker/barnabas/log"
)

// Parts are the components of a broker that the programs around it use: the node for its HTTP listeners, and package
// brokertest to trigger events.
type Parts struct {
	Logs         *log.Manager
	Groups       *group.Coordinator
	Transactions *txn.Coordinator
	Security     *security.Manager
	Peers        *brokerclient.Pool
	Stats        *stats.Recorder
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
		Transactions:       b.transactions.Coordinator(),
		Security:           b.security,
		Peers:              b.peers,
		Stats:              b.recorder,
		EnsureTopic:        b.admin.EnsureTopic,
		ReserveProducerIDs: b.transactions.ReserveProducerIDs,
	}
}

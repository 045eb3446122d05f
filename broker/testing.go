package broker

import (
	"context"

	"github.com/barnabas-broker/barnabas/broker/group"
	"github.com/barnabas-broker/barnabas/broker/txn"
	"github.com/barnabas-broker/barnabas/log"
)

// Parts are the components of a broker that package brokertest needs in order to trigger events.
type Parts struct {
	Logs         *log.Manager
	Groups       *group.Coordinator
	Transactions *txn.Coordinator
	// ReserveProducerIDs is [txn.Handlers.ReserveProducerIDs].
	ReserveProducerIDs func(context.Context) error
}

// Parts is for tests.
func (b *Broker) Parts() Parts {
	return Parts{Logs: b.logs, Groups: b.groups, Transactions: b.transactions.Coordinator(), ReserveProducerIDs: b.transactions.ReserveProducerIDs}
}

package broker

import (
	"github.com/barnabas-broker/barnabas/broker/group"
	"github.com/barnabas-broker/barnabas/broker/txn"
	"github.com/barnabas-broker/barnabas/log"
)

// Parts are the parts of a broker on which package brokertest causes events.
type Parts struct {
	Logs         *log.Manager
	Groups       *group.Coordinator
	Transactions *txn.Coordinator
}

// Parts is for tests.
func (b *Broker) Parts() Parts {
	return Parts{Logs: b.logs, Groups: b.groups, Transactions: b.transactions.Coordinator()}
}

package health

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/txn/hanging"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
)

// hangingInterval is the time between two looks at the open transactions. The coordinators are asked only about those
// that were open, and got no record, from one look to the next.
const hangingInterval = time.Minute

// transactionState holds the transactions as of the last look.
type transactionState struct {
	looked  time.Time
	open    map[hanging.Transaction]bool
	hanging []hanging.Found
}

// checkHangingTransactions finds the transactions that are open in a partition that this broker leads, but not at their coordinator.
func (w *Watch) checkHangingTransactions(now time.Time) []finding {
	s := &w.transactions
	due := now.Sub(s.looked) >= hangingInterval
	if !due && len(s.hanging) == 0 {
		return nil
	}
	open := map[hanging.Transaction]bool{}
	var candidates []hanging.Transaction
	for _, t := range w.OpenTransactions() {
		open[t] = true
		if s.open[t] {
			candidates = append(candidates, t)
		}
	}
	if due {
		s.looked, s.open = now, open
		// If a coordinator does not respond, the last result stands. The cause is another incident, such as a broker that is gone.
		if found, err := w.FindHanging(candidates); err == nil {
			s.hanging = found
		} else {
			w.Logger.Debug("cannot determine whether open transactions hang", "err", err)
		}
	}
	if s.hanging = slices.DeleteFunc(s.hanging, func(f hanging.Found) bool { return !open[f.Transaction] }); len(s.hanging) == 0 {
		return nil
	}
	first := slices.MinFunc(s.hanging, func(a, b hanging.Found) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.StartOffset, b.StartOffset))
	})
	return []finding{{key: fmt.Sprint(incident.KindHanging, " ", w.NodeID), names: []acl.Resource{acl.Topic(first.Topic)}, over: "No transaction hangs any more",
		subject: incident.Subject{Topic: first.Topic},
		cause: fmt.Sprintf("A transaction hangs: producer %d has it open in %s-%d from offset %d, "+
			"and no coordinator will end it, so readers of committed records stop there. Broker %d has %s",
			first.ProducerID, first.Topic, first.Partition, first.StartOffset, w.NodeID, incident.Count(len(s.hanging), "hanging transaction", "hanging transactions")),
		do: "`" + commandLineForTopic("cluster hanging-transactions", fmt.Sprintf("%s:%d", first.Topic, first.Partition)) +
			"` shows it, and how to commit or abort it"}}
}

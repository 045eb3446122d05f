package health

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/txn/hanging"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
)

// hangingInterval is the time between two looks at the open transactions. The coordinators are asked only about those
// that were open, and got no record, from one look to the next.
const hangingInterval = time.Minute

// An application has left a transaction open if that gets no record for idleAfter. Clients' default timeout ends it far sooner.
// maxIdle limits the incidents about such transactions.
const (
	idleAfter = 5 * time.Minute
	maxIdle   = 10
)

// transactionState holds the transactions as of the last look.
type transactionState struct {
	looked  time.Time
	open    map[hanging.Transaction]time.Time // the first look that saw each; a new record makes another key
	hanging []hanging.Found
	idle    []hanging.Found // see findIdle
}

// checkTransactions finds the transactions that hold back readers in the partitions that this broker leads.
func (w *Watch) checkTransactions(now time.Time) []incident.Incident {
	s := &w.transactions
	due := now.Sub(s.looked) >= hangingInterval
	if !due && len(s.hanging)+len(s.idle) == 0 {
		return nil
	}
	open := map[hanging.Transaction]time.Time{}
	var candidates []hanging.Transaction
	for _, t := range w.OpenTransactions() {
		open[t] = now
		if since, known := s.open[t]; known {
			open[t] = since
			candidates = append(candidates, t)
		}
	}
	if due {
		s.looked, s.open = now, open
		// If a coordinator does not respond, the last result stands. The cause is another incident, such as a broker that is gone.
		if result, err := w.FindHanging(candidates); err == nil {
			s.hanging, s.idle = result.Hanging, findIdle(result.Ongoing, open, now)
		} else {
			w.Logger.Debug("cannot determine whether open transactions hang", "err", err)
		}
	}
	hasChanged := func(f hanging.Found) bool { return open[f.Transaction].IsZero() }
	s.hanging = slices.DeleteFunc(s.hanging, hasChanged)
	s.idle = slices.DeleteFunc(s.idle, hasChanged)
	return append(w.checkHangingTransactions(), w.checkIdleTransactions()...)
}

// findIdle returns one partition for each ongoing transaction that has had no record in any partition of open for idleAfter.
func findIdle(ongoing []hanging.Found, open map[hanging.Transaction]time.Time, now time.Time) (idle []hanging.Found) {
	skipped := map[int64]bool{} // by producer id
	for t, since := range open {
		if now.Sub(since) < idleAfter {
			skipped[t.ProducerID] = true
		}
	}
	for _, f := range slices.SortedFunc(slices.Values(ongoing), compareTransactions) {
		if !skipped[f.ProducerID] && len(idle) < maxIdle {
			idle = append(idle, f)
			skipped[f.ProducerID] = true
		}
	}
	return idle
}

func compareTransactions(a, b hanging.Found) int {
	return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.StartOffset, b.StartOffset))
}

// checkIdleTransactions reports the transactions that their application neither continues nor ends.
func (w *Watch) checkIdleTransactions() (found []incident.Incident) {
	for _, t := range w.transactions.idle {
		found = append(found, incident.Incident{Kind: incident.KindHanging, Key: fmt.Sprint("producer ", t.ProducerID),
			Subject:  incident.Subject{Topic: t.Topic},
			Names:    []acl.Resource{acl.Topic(t.Topic), acl.TransactionalID(t.TransactionalID)},
			Summary:  "is held up by the open transaction of " + incident.QuoteUnlessPlain(t.TransactionalID),
			Since:    w.transactions.open[t.Transaction],
			Headline: "A producer leaves its transaction open",
			Detail: fmt.Sprintf("transactional id %.200q has written nothing to %s-%d for over %.0f minutes, "+
				"and readers of committed records wait at offset %d", t.TransactionalID, t.Topic, t.Partition, idleAfter.Minutes(), t.StartOffset),
			Advice: "restart that application if it hangs, or wait for its transaction.timeout.ms; both abort the transaction"})
	}
	return found
}

// checkHangingTransactions reports the transactions that are open in a partition, but not at their coordinator.
func (w *Watch) checkHangingTransactions() []incident.Incident {
	s := &w.transactions
	if len(s.hanging) == 0 {
		return nil
	}
	first := slices.MinFunc(s.hanging, compareTransactions)
	return []incident.Incident{{Kind: incident.KindHanging, Key: fmt.Sprint(w.NodeID),
		Subject:  incident.Subject{Topic: first.Topic},
		Names:    []acl.Resource{acl.Topic(first.Topic)},
		Summary:  "is held up by a transaction that no coordinator will end",
		Headline: "A transaction hangs",
		Detail: fmt.Sprintf("producer %d has it open in %s-%d from offset %d, "+
			"and no coordinator will end it, so readers of committed records stop there. Broker %d has %s",
			first.ProducerID, first.Topic, first.Partition, first.StartOffset, w.NodeID, incident.Count(len(s.hanging), "hanging transaction", "hanging transactions")),
		Advice: suggest.Command("barnabas cluster hanging-transactions %s:%d", first.Topic, first.Partition).String() +
			" shows it, and how to commit or abort it"}}
}

package txn

import (
	"context"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/broker/txn/hanging"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// findTimeout is how long FindHanging waits for all coordinators together.
const findTimeout = 5 * time.Second

// OpenTransactions returns the transactions that hold back readers of committed records in the partitions that this broker
// leads.
func (h *Handlers) OpenTransactions() (open []hanging.Transaction) {
	for p := range h.Replicas.All() {
		l, _, err := p.Leader(-1)
		if err != nil || l.LastStableOffset() >= l.HighWatermark() {
			continue
		}
		for _, a := range l.ActiveProducers() {
			if a.TxnStartOffset >= 0 {
				open = append(open, hanging.Transaction{Topic: p.Topic, Partition: p.Partition, ProducerID: a.ProducerID, ProducerEpoch: a.ProducerEpoch,
					CoordinatorEpoch: a.CoordinatorEpoch, StartOffset: a.TxnStartOffset, LastSequence: a.LastSequence, LastTimestamp: a.LastTimestamp})
			}
		}
	}
	return open
}

// FindHanging asks the coordinators which of the candidates hang; see [hanging.Classify]. The candidates come from an earlier
// call of OpenTransactions.
func (h *Handlers) FindHanging(candidates []hanging.Transaction) (hanging.Result, error) {
	ctx, cancel := context.WithTimeout(h.Ctx, findTimeout)
	defer cancel()
	c := hanging.Cluster{
		Open: func(context.Context) ([]hanging.Transaction, error) { return h.OpenTransactions(), nil },
		Request: func(ctx context.Context, broker int32, req kmsg.Request) (kmsg.Response, error) {
			if broker == h.NodeID {
				return h.serveLocally(req), nil
			}
			return h.opts.Peers.Broker(broker).Request(ctx, req)
		},
	}
	if t := h.Image().Topic(StateTopic); t != nil {
		for _, p := range t.Partitions {
			c.Coordinators = append(c.Coordinators, p.Leader)
		}
	}
	return hanging.Classify(ctx, c, candidates)
}

// serveLocally serves a request of [hanging.Classify] from this broker's coordinator, with the fields that it reads. A
// standalone broker cannot connect to itself.
func (h *Handlers) serveLocally(req kmsg.Request) kmsg.Response {
	if req, ok := req.(*kmsg.ListTransactionsRequest); ok {
		slices.Sort(req.ProducerIDFilters)
		list, code := h.coordinator.List(func(d *Description) bool {
			_, asked := slices.BinarySearch(req.ProducerIDFilters, d.Producer.ID)
			return asked
		})
		resp := &kmsg.ListTransactionsResponse{ErrorCode: int16(code)}
		for _, d := range list {
			resp.TransactionStates = append(resp.TransactionStates,
				kmsg.ListTransactionsResponseTransactionState{TransactionalID: d.TransactionalID, ProducerID: d.Producer.ID})
		}
		return resp
	}
	resp := &kmsg.DescribeTransactionsResponse{}
	for _, id := range req.(*kmsg.DescribeTransactionsRequest).TransactionalIDs {
		d, code := h.coordinator.Describe(id)
		out := kmsg.DescribeTransactionsResponseTransactionState{TransactionalID: id, ErrorCode: int16(code)}
		if code == protocol.None {
			out.State = d.State.String()
		}
		for _, t := range d.Topics {
			out.Topics = append(out.Topics, kmsg.DescribeTransactionsResponseTransactionStateTopic{Topic: t.Topic, Partitions: t.Partitions})
		}
		resp.TransactionStates = append(resp.TransactionStates, out)
	}
	return resp
}

package hanging

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Transaction is a transaction that is open in one partition, as the partition's leader has it.
type Transaction struct {
	Topic            string `json:"topic"`
	Partition        int32  `json:"partition"`
	ProducerID       int64  `json:"producerId"`
	ProducerEpoch    int16  `json:"producerEpoch"`
	CoordinatorEpoch int32  `json:"coordinatorEpoch"` // of the producer's last marker in the partition; -1 if there is none
	StartOffset      int64  `json:"startOffset"`
	LastSequence     int32  `json:"lastSequence"`
	LastTimestamp    int64  `json:"lastTimestamp"` // in milliseconds
}

// Found is an open transaction, with what the coordinator has of its producer. The state is that of the producer's latest
// transaction, which need not be this one.
type Found struct {
	Transaction
	TransactionalID string `json:"transactionalId,omitempty"` // empty if no coordinator knows the producer id
	State           string `json:"state,omitempty"`
}

// Cluster is what [Find] asks.
type Cluster struct {
	// Coordinators has the leader of each partition of __transaction_state; -1 if it has none.
	Coordinators []int32
	// Request sends a request to a broker. The client needs Describe on all transactional ids, and on the topics of the
	// transactions.
	Request func(ctx context.Context, broker int32, req kmsg.Request) (kmsg.Response, error)
	// Open returns the transactions that are open now.
	Open func(ctx context.Context) ([]Transaction, error)
}

// Find returns those of the candidates that hang. It returns an error unless every coordinator has responded in full: a
// transaction that only seems to have no coordinator must never be ended.
//
// The order of the questions matters. A coordinator calls a transaction complete only after its markers are written. So a
// transaction that was open before the coordinators responded, and is unchanged afterwards, did not just end in between.
func Find(ctx context.Context, c Cluster, candidates []Transaction) ([]Found, error) {
	result, err := Classify(ctx, c, candidates)
	return result.Hanging, err
}

// Result has the candidates that are still open, and that no coordinator is ending.
type Result struct {
	Hanging []Found
	// Ongoing are open at their coordinator too. Their producer or their timeout ends them; an operator must not write their markers.
	Ongoing []Found
}

// Classify is [Find], and also returns the candidates that wait for their producer.
func Classify(ctx context.Context, c Cluster, candidates []Transaction) (result Result, _ error) {
	if len(candidates) == 0 {
		return result, nil
	}
	producers := map[int64]bool{}
	for _, t := range candidates {
		producers[t.ProducerID] = true
	}
	known := map[int64]describedTransaction{}
	for broker, probes := range probeIDsByCoordinator(c.Coordinators) {
		if err := c.collectCoordinatorTransactions(ctx, broker, probes, slices.Collect(maps.Keys(producers)), known); err != nil {
			return result, err
		}
	}
	open, err := c.Open(ctx)
	if err != nil {
		return result, err
	}
	unchanged := map[Transaction]bool{}
	for _, t := range open {
		unchanged[t] = true
	}
	for _, t := range candidates {
		d := known[t.ProducerID]
		found := Found{Transaction: t, TransactionalID: d.TransactionalID, State: d.State}
		switch {
		case !unchanged[t]:
		case !coordinatorWillWriteMarker(d, t):
			result.Hanging = append(result.Hanging, found)
		case d.State == "Ongoing":
			result.Ongoing = append(result.Ongoing, found)
		}
	}
	return result, nil
}

type describedTransaction = kmsg.DescribeTransactionsResponseTransactionState

// coordinatorWillWriteMarker reports whether the coordinator is going to write a marker for the producer into the transaction's partition.
func coordinatorWillWriteMarker(d describedTransaction, t Transaction) bool {
	switch d.State {
	case "", "Empty", "CompleteCommit", "CompleteAbort", "Dead":
		return false
	case "Ongoing":
		return slices.ContainsFunc(d.Topics, func(topic kmsg.DescribeTransactionsResponseTransactionStateTopic) bool {
			return topic.Topic == t.Topic && slices.Contains(topic.Partitions, t.Partition)
		})
	}
	return true // the markers are being written; when that is done, the next call decides
}

// probeIDsByCoordinator makes up one transactional id for each partition of __transaction_state, and returns the ids by the
// partition's leader.
func probeIDsByCoordinator(leaders []int32) map[int32][]string {
	probes, covered := map[int32][]string{}, map[int32]bool{}
	for n := 0; len(covered) < len(leaders); n++ {
		id := "barnabas-probe-" + strconv.Itoa(n)
		if p := coordinator.PartitionOf(id, int32(len(leaders))); !covered[p] {
			covered[p] = true
			probes[leaders[p]] = append(probes[leaders[p]], id)
		}
	}
	return probes
}

// collectCoordinatorTransactions adds to known what one broker's coordinator has of the producers.
//
// ListTransactions silently leaves out the ids that the client may not describe, and those of partitions that the broker
// does not coordinate at that moment. DescribeTransactions has an error for both, so the probes are described before and
// after the listing.
func (c Cluster) collectCoordinatorTransactions(ctx context.Context, broker int32,
	probes []string, producers []int64, known map[int64]describedTransaction) error {
	if broker < 0 {
		return fmt.Errorf("a partition of __transaction_state has no leader: %w", protocol.ErrCoordinatorNotAvailable)
	}
	if _, err := c.describeTransactions(ctx, broker, probes); err != nil {
		return err
	}
	req := kmsg.NewPtrListTransactionsRequest()
	req.ProducerIDFilters = producers
	resp, err := c.Request(ctx, broker, req)
	if err != nil {
		return fmt.Errorf("list the transactions of broker %d: %w", broker, err)
	}
	list := resp.(*kmsg.ListTransactionsResponse)
	if list.ErrorCode != 0 {
		return fmt.Errorf("list the transactions of broker %d: %w", broker, protocol.ErrorCode(list.ErrorCode))
	}
	ids := slices.Clone(probes)
	for _, t := range list.TransactionStates {
		ids = append(ids, t.TransactionalID)
	}
	slices.Sort(ids)
	states, err := c.describeTransactions(ctx, broker, slices.Compact(ids))
	if err != nil {
		return err
	}
	// The listing's producer id counts. The transactional id gets another one when its epochs are used up.
	for _, t := range list.TransactionStates {
		known[t.ProducerID] = states[t.TransactionalID]
	}
	return nil
}

// describeTransactions returns the states of those ids that exist.
func (c Cluster) describeTransactions(ctx context.Context, broker int32, ids []string) (map[string]describedTransaction, error) {
	resp, err := c.Request(ctx, broker, &kmsg.DescribeTransactionsRequest{TransactionalIDs: ids})
	if err != nil {
		return nil, fmt.Errorf("describe the transactions of broker %d: %w", broker, err)
	}
	responses := resp.(*kmsg.DescribeTransactionsResponse).TransactionStates
	if len(responses) != len(ids) {
		return nil, fmt.Errorf("broker %d has described %d of %d transactional ids", broker, len(responses), len(ids))
	}
	states := map[string]describedTransaction{}
	for _, d := range responses {
		switch code := protocol.ErrorCode(d.ErrorCode); code {
		case protocol.None:
			states[d.TransactionalID] = d
		case protocol.ErrTransactionalIDNotFound:
		default:
			return nil, fmt.Errorf("describe the transactions of broker %d: %w", broker, code)
		}
	}
	return states, nil
}

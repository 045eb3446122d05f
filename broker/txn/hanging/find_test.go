package hanging

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var open = Transaction{Topic: "orders", Partition: 1, ProducerID: 7, StartOffset: 40}

// clusterWith returns two coordinators, of which broker 2 has producer 7 in the given state, with the given partitions of
// the topic orders. Without a state, neither knows the producer. rejection is the error code for one partition of the state topic.
func clusterWith(state string, rejection protocol.ErrorCode, partitions ...int32) Cluster {
	return Cluster{Coordinators: []int32{1, 2, 1, 2},
		Open: func(context.Context) ([]Transaction, error) { return []Transaction{open}, nil },
		Request: func(_ context.Context, broker int32, req kmsg.Request) (kmsg.Response, error) {
			describe, ok := req.(*kmsg.DescribeTransactionsRequest)
			if !ok {
				resp := &kmsg.ListTransactionsResponse{}
				if broker == 2 && state != "" {
					resp.TransactionStates = []kmsg.ListTransactionsResponseTransactionState{{TransactionalID: "billing", ProducerID: 7}}
				}
				return resp, nil
			}
			resp := &kmsg.DescribeTransactionsResponse{}
			for _, id := range describe.TransactionalIDs {
				d := describedTransaction{TransactionalID: id, ErrorCode: int16(protocol.ErrTransactionalIDNotFound)}
				if id == "billing" {
					d = describedTransaction{TransactionalID: id, State: state,
						Topics: []kmsg.DescribeTransactionsResponseTransactionStateTopic{{Topic: "orders", Partitions: partitions}}}
				} else if rejection != protocol.None && coordinator.PartitionOf(id, 4) == 3 {
					d.ErrorCode = int16(rejection)
				}
				resp.TransactionStates = append(resp.TransactionStates, d)
			}
			return resp, nil
		}}
}

func TestTransactionHangsOnlyIfNoMarkerWillCome(t *testing.T) {
	for _, tt := range []struct {
		state      string
		partitions []int32
		hangs      bool
	}{
		{"", nil, true},
		{"Empty", nil, true},
		{"CompleteCommit", nil, true},
		{"CompleteAbort", nil, true},
		{"Ongoing", []int32{0}, true},
		{"Ongoing", []int32{0, 1}, false},
		{"PrepareCommit", nil, false},
		{"PrepareAbort", []int32{1}, false},
		{"StateOfALaterRelease", nil, false},
	} {
		found, err := Find(t.Context(), clusterWith(tt.state, protocol.None, tt.partitions...), []Transaction{open})
		if err != nil || (len(found) == 1) != tt.hangs {
			t.Errorf("%q with partitions %v: found %+v, %v", tt.state, tt.partitions, found, err)
		}
	}
}

func TestTransactionThatChangesDuringTheCheckDoesNotHang(t *testing.T) {
	next := open
	next.StartOffset = 50
	for _, afterwards := range [][]Transaction{nil, {next}} {
		c := clusterWith("CompleteCommit", protocol.None)
		c.Open = func(context.Context) ([]Transaction, error) { return slices.Clone(afterwards), nil }
		if found, err := Find(t.Context(), c, []Transaction{open}); len(found) > 0 || err != nil {
			t.Errorf("found %+v, %v", found, err)
		}
	}
}

func TestEmptyListOfAnIncompleteCoordinatorProvesNothing(t *testing.T) {
	for _, code := range []protocol.ErrorCode{protocol.ErrTransactionalIDAuthorizationFailed, protocol.ErrNotCoordinator, protocol.ErrCoordinatorLoadInProgress} {
		if found, err := Find(t.Context(), clusterWith("", code), []Transaction{open}); len(found) > 0 || !errors.Is(err, code) {
			t.Errorf("%v: found %+v, %v", code, found, err)
		}
	}
	c := clusterWith("", protocol.None)
	c.Coordinators[2] = -1
	if found, err := Find(t.Context(), c, []Transaction{open}); len(found) > 0 || err == nil {
		t.Errorf("without a leader: found %+v, %v", found, err)
	}
}

package txn

import (
	"testing"

	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// If a request has two entries for one transaction, Apache's coordinator returns the partitions of the second one twice.
func TestPartitionsWithoutAResultAreNotVerified(t *testing.T) {
	response := &kmsg.AddPartitionsToTxnResponseTransaction{TransactionalID: "tx", Topics: []kmsg.AddPartitionsToTxnResponseTransactionTopic{
		{Topic: "orders", Partitions: []kmsg.AddPartitionsToTxnResponseTransactionTopicPartition{{Partition: 1}}}}}
	for partition, want := range []protocol.ErrorCode{protocol.ErrCoordinatorNotAvailable, protocol.None} {
		code, missing := verificationOutcome(response, []protocol.TopicPartition{{Topic: "orders", Partition: int32(partition)}})
		if code != want || len(missing) > 0 {
			t.Errorf("partition %d: %v, missing %v", partition, code, missing)
		}
	}
}

// Apache's coordinator responds in the order in which it has finished: a transaction that needs no write comes first.
func TestResultsAreFoundByTransactionalID(t *testing.T) {
	asked := []struct {
		id        string
		partition int32
		code      protocol.ErrorCode
	}{{"slow", 0, protocol.None}, {"fenced", 0, protocol.ErrProducerFenced}, {"slow", 1, protocol.ErrInvalidProducerIDMapping}}
	items, got := make([]remoteVerification, len(asked)), make([]protocol.ErrorCode, len(asked))
	for i, a := range asked {
		items[i] = remoteVerification{Write: Write{ID: a.id, Version: 2}, partitions: []protocol.TopicPartition{{Topic: "orders", Partition: a.partition}},
			done: func(code protocol.ErrorCode, _ []protocol.TopicPartition) { got[i] = code }}
	}
	response := kmsg.NewPtrAddPartitionsToTxnResponse()
	response.SetVersion(5)
	for _, i := range []int{1, 0, 2} {
		response.Transactions = append(response.Transactions, kmsg.AddPartitionsToTxnResponseTransaction{TransactionalID: asked[i].id,
			Topics: []kmsg.AddPartitionsToTxnResponseTransactionTopic{{Topic: "orders",
				Partitions: []kmsg.AddPartitionsToTxnResponseTransactionTopicPartition{{Partition: asked[i].partition, ErrorCode: int16(asked[i].code)}}}}})
	}
	new(Handlers).completeVerifications(items, response, nil)
	for i, a := range asked {
		if got[i] != a.code {
			t.Errorf("%s, partition %d: got %v, want %v", a.id, a.partition, got[i], a.code)
		}
	}
}

// The responses for two producers of one transactional id would be indistinguishable in one request.
func TestFencedProducerIsAskedAboutAlone(t *testing.T) {
	ask := func(id string, epoch int16) remoteVerification {
		return remoteVerification{Write: Write{ID: id, Producer: Producer{ID: 7, Epoch: epoch}, Version: 2}}
	}
	taken := []remoteVerification{ask("other", 0), ask("tx", 2)}
	for _, tt := range []struct {
		next remoteVerification
		want bool
	}{{ask("tx", 1), false}, {ask("tx", 2), true}, {ask("third", 1), true}} {
		if got := canBatchVerification(taken, &tt.next); got != tt.want {
			t.Errorf("%+v goes into the request: %v", tt.next.Write, got)
		}
	}
}

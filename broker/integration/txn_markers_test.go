package integration

import (
	"fmt"
	"testing"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A coordinator may learn of a new partition later than the partition's leader. If it added the partition to a transaction
// before, it would find no leader for the marker, and the transaction would stay open there.
func TestCoordinatorTakesNoUnknownPartition(t *testing.T) {
	p := newTransactor(t, brokertest.Start(t), "tx")
	p.init(4)
	req := kmsg.NewPtrAddPartitionsToTxnRequest()
	req.SetVersion(5)
	tx := kmsg.NewAddPartitionsToTxnRequestTransaction()
	tx.TransactionalID, tx.ProducerID, tx.ProducerEpoch = "tx", p.producer, p.epoch
	tx.Topics = []kmsg.AddPartitionsToTxnRequestTransactionTopic{{Topic: "new", Partitions: []int32{0}}, {Topic: "__transaction_state", Partitions: []int32{0}}}
	req.Transactions = []kmsg.AddPartitionsToTxnRequestTransaction{tx}
	var codes []protocol.ErrorCode
	for _, topic := range p.Call(req).(*kmsg.AddPartitionsToTxnResponse).Transactions[0].Topics {
		codes = append(codes, protocol.ErrorCode(topic.Partitions[0].ErrorCode))
	}
	if len(codes) != 2 || codes[0] != protocol.ErrUnknownTopicOrPartition || codes[1] != protocol.ErrOperationNotAttempted {
		t.Errorf("got %v", codes)
	}
	if got := p.describe(); got != "0 Empty e0 []" {
		t.Errorf("the transaction is %s", got)
	}
}

// When leaders move, Apache's coordinator sends the markers of a transaction again, in several parts that may be in one
// request. If the response has several entries for a producer, the coordinator reads only the last one, and would wait
// forever for the partitions of the others.
func TestMarkersGetOneResultForEachProducer(t *testing.T) {
	b := brokertest.Start(t)
	for _, topic := range []string{"a", "b", "c"} {
		fixture.CreateTopic(t, b, topic)
	}
	req := kmsg.NewPtrWriteTxnMarkersRequest()
	req.SetVersion(1)
	for _, part := range []struct {
		producer int64
		topic    string
	}{{7, "a"}, {8, "b"}, {7, "c"}, {7, "unknown"}} {
		m := kmsg.NewWriteTxnMarkersRequestMarker()
		m.ProducerID, m.Committed = part.producer, true
		m.Topics = []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: part.topic, Partitions: []int32{0}}}
		req.Markers = append(req.Markers, m)
	}
	read := map[int64]string{} // as Apache's coordinator does
	for _, m := range fixture.Dial(t, b).Call(req).(*kmsg.WriteTxnMarkersResponse).Markers {
		read[m.ProducerID] = ""
		for _, topic := range m.Topics {
			for _, p := range topic.Partitions {
				read[m.ProducerID] += fmt.Sprintf("%s:%d ", topic.Topic, p.ErrorCode)
			}
		}
	}
	if read[7] != "a:0 c:0 unknown:3 " || read[8] != "b:0 " {
		t.Errorf("got %v", read)
	}
}

package integration

import (
	"testing"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The first requests wait for a replicated coordinator, while later ones reuse the connection's buffer. Some of those are in
// no transaction, and need not wait for the coordinator.
func TestRequestsBehindAVerificationKeepTheirOrder(t *testing.T) {
	b := brokertest.Start(t, "brokers=2", "transaction.state.log.replication.factor=2")
	b.CreateTopics(brokertest.Topic{Name: "orders", Partitions: 1, Replicas: 2})
	leader := inspect.Store(b).Image().Topic("orders").Partitions[0].Leader
	w := fixture.Dial(t, b.Brokers()[leader-1])
	var offset int64
	for id, valueBytes := range map[string]int{"small": 10, "large": 50_000} {
		var producer protocol.Producer
		client := fixture.NewClient(t, b, kgo.TransactionalID(id))
		testkit.Eventually(t, "a producer id", func() bool {
			var err error
			producer.ID, producer.Epoch, err = client.ProducerID(t.Context())
			return err == nil
		})
		var requests []*kmsg.ProduceRequest
		var frames []byte
		for _, isTransactional := range []bool{true, false, false, true, true, true, false, true} {
			var opts protocol.BatchOptions
			if isTransactional {
				opts = protocol.BatchOptions{Producer: new(producer), Transactional: true}
				producer.BaseSequence++
			}
			batch, err := protocol.AppendBatch(nil, opts, protocol.Record{Value: make([]byte, valueBytes), Timestamp: 1})
			if err != nil {
				t.Fatal(err)
			}
			req := fixture.ProduceOf("orders", -1, batch)
			req.Version, req.TransactionID, req.TimeoutMillis = 12, &id, 30_000
			requests = append(requests, req)
			frames = append(frames, w.Frame(req)...)
		}
		if _, err := w.Conn.Write(frames); err != nil {
			t.Fatal(err)
		}
		for i, req := range requests {
			got := w.ResponseTo(req, int32(offset)+1).(*kmsg.ProduceResponse).Topics[0].Partitions[0]
			if got.ErrorCode != 0 || got.BaseOffset != offset {
				t.Fatalf("%s request %d: %v and offset %d, want %d", id, i, protocol.ErrorCode(got.ErrorCode), got.BaseOffset, offset)
			}
			offset++
		}
	}
}

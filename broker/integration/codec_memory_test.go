package integration

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// While the pool for codecs is full, each request with a large batch waits for it, and a small batch passes them all.
func TestRequestsShareOnePoolForCodecs(t *testing.T) {
	b := brokertest.Start(t)
	fixture.NewTopic(t, b, "logs")
	fixture.NewTopic(t, b, "checked", metadata.ConfigEntry{Name: "confluent.value.schema.validation", Value: new("true")})
	batchOf := func(size int) []byte {
		batch, err := protocol.AppendBatch(nil, protocol.BatchOptions{Codec: protocol.CodecGzip}, protocol.Record{Timestamp: 5, Value: make([]byte, size)})
		if err != nil {
			t.Fatal(err)
		}
		return batch
	}
	w, large := fixture.Dial(t, b), batchOf(5<<20)
	w.ProduceBatch("logs", large)
	w.ProduceTo("logs", 1)
	l, err := inspect.Broker(b).Replicas.Get("logs", 0).Log()
	if err != nil {
		t.Fatal(err)
	}
	oldFetch := fixture.FetchOf("logs", 0, 1<<20)
	oldFetch.SetVersion(3)
	search := &kmsg.ListOffsetsRequest{Version: 1, ReplicaID: -1,
		Topics: []kmsg.ListOffsetsRequestTopic{{Topic: "logs", Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: 1}}}}}
	pool := l.Codecs("").Pool
	for _, req := range []kmsg.Request{fixture.ProduceOf("logs", 1, large), fixture.ProduceOf("checked", 1, large), oldFetch, search} {
		waiting := fixture.Dial(t, b)
		func() {
			defer pool.Acquire(limit.Work{InputBytes: 1 << 40, Bytes: inspect.Broker(b).Memory.MaxOf(mempool.Codecs)}).Release()
			earlier := &kmsg.ApiVersionsRequest{} // its response must be sent during the wait
			waiting.Conn.Write(append(waiting.Frame(earlier), waiting.Frame(req)...))
			waiting.ResponseTo(earlier, waiting.CorrelationID-1)
			testkit.Eventually(t, kmsg.NameForKey(req.Key())+" to wait", func() bool { return pool.Waiting() == 1 })
			w.ProduceBatch("logs", batchOf(100))
		}()
		waiting.ResponseTo(req, waiting.CorrelationID)
	}
	if held := inspect.Broker(b).Memory.Accounts(mempool.Codecs)[0].Held(); held != 0 {
		t.Errorf("%d bytes are still counted", held)
	}
}

package broker_test

import (
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/base/exposition/prom"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// As in Apache Kafka, the counters of failed requests leave out errors from which clients recover by themselves. So an
// alert on them does not fire at every restart.
func TestFailureCountersCountWhatApacheCounts(t *testing.T) {
	b := brokertest.Start(t)
	w := fixture.Dial(t, b)
	fixture.AutoCreateTopic(w, "orders")
	w.ProduceTo("orders", 1)
	sequenced := func(sequence int32) []byte {
		batch, err := protocol.AppendBatch(nil, protocol.BatchOptions{Producer: &protocol.Producer{ID: 1, BaseSequence: sequence}},
			protocol.Record{Value: []byte("x"), Timestamp: 1})
		if err != nil {
			t.Fatal(err)
		}
		return batch
	}
	w.ProduceBatch("orders", sequenced(0))
	corrupt := fixture.OneRecord(t, "k", "v")
	corrupt[len(corrupt)-1] ^= 1
	for _, step := range []struct {
		name            string
		request         kmsg.Request
		want            protocol.ErrorCode
		produces, fetch int // failures counted so far
	}{
		{"corrupt records", fixture.ProduceOf("orders", -1, corrupt), protocol.ErrCorruptMessage, 0, 0},
		{"unknown topic", fixture.ProduceOf("nothing", -1, fixture.OneRecord(t, "k", "v")), protocol.ErrUnknownTopicOrPartition, 0, 0},
		{"offset out of range", fixture.FetchOf("orders", 1000, 1000), protocol.ErrOffsetOutOfRange, 0, 0},
		{"unknown topic", fixture.FetchOf("nothing", 0, 1000), protocol.ErrUnknownTopicOrPartition, 0, 0},
		{"lost records of a producer", fixture.ProduceOf("orders", -1, sequenced(7)), protocol.ErrOutOfOrderSequenceNumber, 1, 0},
	} {
		var got int16
		switch resp := w.Call(step.request).(type) {
		case *kmsg.ProduceResponse:
			got = resp.Topics[0].Partitions[0].ErrorCode
		case *kmsg.FetchResponse:
			got = resp.Topics[0].Partitions[0].ErrorCode
		}
		if got != int16(step.want) {
			t.Errorf("%s: error %d, want %d", step.name, got, step.want)
		}
		var out prom.Samples
		inspect.Broker(b).WriteMetrics(out.Writer(), true)
		for name, want := range map[string]int{"failedproducerequests": step.produces, "failedfetchrequests": step.fetch} {
			for _, topic := range []string{"", `{topic="orders"}`} {
				line := "kafka_server_brokertopicmetrics_" + name + "_total" + topic + " " + string(rune('0'+want)) + "\n"
				if !strings.Contains(string(out.Bytes()), line) {
					t.Errorf("after %s: %q is missing", step.name, line)
				}
			}
		}
	}
}

package integration

import (
	"testing"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func sequencedProduce(t *testing.T, producer int64, sequence int32) *kmsg.ProduceRequest {
	batch, err := protocol.AppendBatch(nil, protocol.BatchOptions{Producer: &protocol.Producer{ID: producer, BaseSequence: sequence}},
		protocol.Record{Value: []byte("x"), Timestamp: 1})
	if err != nil {
		t.Fatal(err)
	}
	return fixture.ProduceOf("orders", -1, batch)
}

func produceSequence(w *fixture.Wire, producer int64, sequence int32) protocol.ErrorCode {
	resp := w.Call(sequencedProduce(w.T, producer, sequence)).(*kmsg.ProduceResponse)
	return protocol.ErrorCode(resp.Topics[0].Partitions[0].ErrorCode)
}

// A new producer has two batches in flight, and the reason for which the first one is rejected ends before the second arrives.
func TestSecondBatchDoesNotOvertakeTheFirst(t *testing.T) {
	b := brokertest.Start(t)
	w := fixture.Dial(t, b)
	// Only the first producer finds the log empty. The last one has written to an earlier topic of this name.
	firstSequences := []int32{0, 0, 40}
	for producer, first := range firstSequences {
		if code := produceSequence(w, int64(producer), first); code != protocol.ErrUnknownTopicOrPartition {
			t.Fatalf("before the topic exists: %v", code)
		}
	}
	fixture.AutoCreateTopic(w, "orders")
	for producer, first := range firstSequences {
		if code := produceSequence(w, int64(producer), first+1); !code.Retriable() {
			t.Errorf("producer %d, the second batch: %v", producer, code)
		}
		for _, sequence := range []int32{first, first + 1} {
			if code := produceSequence(w, int64(producer), sequence); code != protocol.None {
				t.Errorf("producer %d, the retry of sequence %d: %v", producer, sequence, code)
			}
		}
	}
}

// A follower rejects two batches that arrive together, and is the leader when the third arrives.
func TestNewLeaderWaitsForTheBatchesThatItRejected(t *testing.T) {
	b := brokertest.Start(t, "brokers=2")
	b.CreateTopics(brokertest.Topic{Name: "orders", Partitions: 1, Replicas: 2, Records: []brokertest.Record{{Value: []byte("x")}}})
	leader := inspect.Store(b).Image().Topic("orders").Partitions[0].Leader
	w := fixture.Dial(t, b.Brokers()[leader%2])
	if _, err := w.Conn.Write(append(w.Frame(sequencedProduce(t, 77, 0)), w.Frame(sequencedProduce(t, 77, 1))...)); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if _, _, err := w.Receive(); err != nil {
			t.Fatal(err)
		}
	}
	b.Cause(brokertest.Event{Kind: brokertest.NewLeader, Topic: "orders"})
	if code := produceSequence(w, 77, 2); !code.Retriable() {
		t.Errorf("the third batch: %v", code)
	}
	for sequence := range int32(3) {
		if code := produceSequence(w, 77, sequence); code != protocol.None {
			t.Errorf("the retry of sequence %d: %v", sequence, code)
		}
	}
}

package integration

import (
	"bytes"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// randomRequest returns a Produce request of some kind in most cases, otherwise a request that shows the effect of earlier
// ones. It reports whether there will be a response.
func randomRequest(t *testing.T, r *rand.Rand, now int64) (req kmsg.Request, hasResponse bool) {
	t.Helper()
	topic := []string{"a", "a", "a", "b", "nowhere"}[r.IntN(5)]
	partition := int32(r.IntN(8))
	if r.IntN(3) > 0 {
		partition = 0
	}
	if r.IntN(10) == 0 {
		list := kmsg.NewPtrListOffsetsRequest()
		list.SetVersion(5)
		lt := kmsg.NewListOffsetsRequestTopic()
		lt.Topic = topic
		lp := kmsg.NewListOffsetsRequestTopicPartition()
		lp.Partition, lp.Timestamp = partition, -1
		lt.Partitions = append(lt.Partitions, lp)
		list.Topics = append(list.Topics, lt)
		return list, true
	}
	opts := protocol.BatchOptions{}
	if r.IntN(3) == 0 {
		opts.Producer = &protocol.Producer{ID: 1, BaseSequence: int32(r.IntN(4))}
	}
	records := make([]protocol.Record, 1+r.IntN(2))
	for i := range records {
		records[i] = protocol.Record{Value: make([]byte, r.IntN(200)), Timestamp: now}
	}
	batch, err := protocol.AppendBatch(nil, opts, records...)
	if err != nil {
		t.Fatal(err)
	}
	produce := fixture.ProduceOf(topic, int16(r.IntN(3)-1), batch)
	produce.SetVersion(int16(3 + r.IntN(10)))
	if r.IntN(10) == 0 {
		produce.Acks = 7
	}
	produce.Topics[0].Partitions[0].Partition = partition
	switch r.IntN(20) {
	case 0:
		batch[len(batch)-1] ^= 1
	case 1:
		produce.Topics[0].Partitions[0].Records = nil
	case 2:
		produce.Topics = append(produce.Topics, fixture.ProduceOf("b", 1, batch).Topics...)
	}
	if produce.Acks == 0 { // an error would end the connection
		produce.Topics = fixture.ProduceOf("a", 0, fixture.RecordsOf(t, 1)).Topics
	}
	return produce, produce.Acks != 0
}

// Requests have the same responses and effects whether they arrive one by one or all at once.
func TestAPipelineIsServedAsItsRequestsAreOneByOne(t *testing.T) {
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	now := time.Now().UnixMilli()
	var responses [2][][]byte
	for pipelined := range 2 {
		r := rand.New(rand.NewPCG(seed, 1))
		w := fixture.Dial(t, brokertest.Start(t, "num.partitions=3"))
		fixture.AutoCreateTopic(w, "a")
		fixture.AutoCreateTopic(w, "b")
		var all []byte
		due := 0
		receive := func() {
			for ; due > 0; due-- {
				_, body, err := w.Receive()
				if err != nil {
					t.Fatal(err)
				}
				responses[pipelined] = append(responses[pipelined], body)
			}
		}
		for i := range 600 {
			req, hasResponse := randomRequest(t, r, now)
			all = append(all, w.Frame(req)...)
			if hasResponse {
				due++
			}
			if pipelined == 0 || i%200 == 199 {
				if _, err := w.Conn.Write(all); err != nil {
					t.Fatal(err)
				}
				all = nil
				receive()
			}
		}
	}
	if len(responses[0]) != len(responses[1]) {
		t.Fatalf("%d responses and %d", len(responses[0]), len(responses[1]))
	}
	for i := range responses[0] {
		if !bytes.Equal(responses[0][i], responses[1][i]) {
			t.Fatalf("response %d:\n%x one by one\n%x in a pipeline", i, responses[0][i], responses[1][i])
		}
	}
}

// Requests before an invalid frame are executed and get their responses.
func TestRequestsBeforeBadFrameAreServed(t *testing.T) {
	b := brokertest.Start(t)
	w := fixture.Dial(t, b)
	fixture.AutoCreateTopic(w, "a")
	var all []byte
	for range 5 {
		all = append(all, w.Frame(fixture.ProduceOf("a", 1, fixture.RecordsOf(t, 1)))...)
	}
	w.Conn.Write(append(all, 6, 0x40, 0, 1)) // a frame of 100 MiB and a byte
	for i := range 5 {
		if _, _, err := w.Receive(); err != nil {
			t.Fatalf("response %d: %v", i, err)
		}
	}
	if _, _, err := w.Receive(); err == nil {
		t.Fatal("the connection goes on")
	}
}

package broker_test

import (
	"testing"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A read returns whole batches of one segment, but a waiting fetch counts bytes by position. So the positions may promise
// more than a read returns. As in Kafka, such a fetch completes with what the read returns, and does not wait for its
// deadline.
func TestAFetchWhoseMinBytesOnlyAPieceOfABatchWouldFillIsServed(t *testing.T) {
	b := brokertest.Start(t)
	produceN(t, b, "pieces", 1)
	w := dial(t, b)
	w.produceTo("pieces", 3)
	fetch := fetchRequest("pieces", 0)
	fetch.SetVersion(11)
	size := len(oneRecord(t, "k", "v"))
	fetch.MaxWaitMillis, fetch.MinBytes, fetch.MaxBytes = 1<<30, int32(size+size/2), int32(size+size/2)
	resp := w.call(fetch).(*kmsg.FetchResponse)
	got := resp.Topics[0].Partitions[0]
	if got.ErrorCode != 0 || len(got.RecordBatches) == 0 {
		t.Fatalf("error %d, %d bytes", got.ErrorCode, len(got.RecordBatches))
	}
}

func TestAFetchAtTheEndOfAnOlderSegmentDoesNotWaitForMinBytes(t *testing.T) {
	b := brokertest.Start(t)
	w := dial(t, b)
	create := kmsg.NewPtrCreateTopicsRequest()
	create.SetVersion(4)
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic, topic.NumPartitions, topic.ReplicationFactor = "rolled", 1, 1
	config := kmsg.NewCreateTopicsRequestTopicConfig()
	config.Name, config.Value = "segment.bytes", kmsg.StringPtr("150")
	topic.Configs = append(topic.Configs, config)
	create.Topics = append(create.Topics, topic)
	if resp := w.call(create).(*kmsg.CreateTopicsResponse); resp.Topics[0].ErrorCode != 0 {
		t.Fatalf("create: error %d", resp.Topics[0].ErrorCode)
	}
	w.produceTo("rolled", 6)
	fetch := fetchRequest("rolled", 0)
	fetch.SetVersion(11)
	fetch.MaxWaitMillis, fetch.MinBytes, fetch.MaxBytes = 1<<30, 1<<20, 1<<20
	resp := w.call(fetch).(*kmsg.FetchResponse)
	got := resp.Topics[0].Partitions[0]
	if got.ErrorCode != 0 || len(got.RecordBatches) == 0 {
		t.Fatalf("error %d, %d bytes", got.ErrorCode, len(got.RecordBatches))
	}
}

func fetchRequest(topic string, offset int64) *kmsg.FetchRequest {
	fetch := kmsg.NewPtrFetchRequest()
	t := kmsg.NewFetchRequestTopic()
	t.Topic = topic
	p := kmsg.NewFetchRequestTopicPartition()
	p.FetchOffset, p.PartitionMaxBytes = offset, 1<<20
	t.Partitions = append(t.Partitions, p)
	fetch.Topics = append(fetch.Topics, t)
	return fetch
}

// produceTo writes batches of one record each to partition 0.
func (w *wire) produceTo(topic string, count int) {
	w.t.Helper()
	for range count {
		w.produceBatch(topic, oneRecord(w.t, "k", "v"))
	}
}

// produceBatch writes a batch to partition 0.
func (w *wire) produceBatch(topic string, batch []byte) {
	w.t.Helper()
	resp := w.call(produceRequestOf(topic, batch)).(*kmsg.ProduceResponse)
	if code := resp.Topics[0].Partitions[0].ErrorCode; code != 0 {
		w.t.Fatalf("produce: error %d", code)
	}
}

// produceRequestOf is a request that writes a batch to partition 0, with acks=all.
func produceRequestOf(topic string, batch []byte) *kmsg.ProduceRequest {
	produce := kmsg.NewPtrProduceRequest()
	produce.SetVersion(8)
	produce.Acks, produce.TimeoutMillis = -1, 10_000
	t := kmsg.NewProduceRequestTopic()
	t.Topic = topic
	p := kmsg.NewProduceRequestTopicPartition()
	p.Records = batch
	t.Partitions = append(t.Partitions, p)
	produce.Topics = append(produce.Topics, t)
	return produce
}

// A broker may learn of a new topic after a consumer has already asked for the topic id.
func TestAFetchWaitsForATopicThatWasUnknownWhenItsSessionBegan(t *testing.T) {
	b := brokertest.Start(t)
	id := newTopic(t, b, "late")
	reads, writes := dial(t, b), dial(t, b)
	session := reads.call(fetchVersion(13, "", id)).(*kmsg.FetchResponse).SessionID
	inspect.Broker(b).ForgetFetchedNames()
	next := fetchVersion(13, "", id)
	next.SessionID, next.SessionEpoch, next.Topics, next.MaxWaitMillis = session, 1, nil, 3_600_000
	before := inspect.Broker(b).RequestsOf(protocol.KeyFetch)
	reads.send(next)
	testkit.Eventually(t, "the fetch to arrive", func() bool { return inspect.Broker(b).RequestsOf(protocol.KeyFetch) > before })
	writes.produceTo("late", 1)
	if _, _, err := reads.receive(); err != nil {
		t.Errorf("no response though there is a record: %v", err)
	}
}

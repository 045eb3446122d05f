package integration

import (
	"net"
	"testing"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A read returns whole batches of one segment, but a waiting fetch counts bytes by position. So the positions may promise
// more than a read returns. As in Kafka, such a fetch completes with what the read returns, and does not wait for its
// deadline.
func TestAFetchWhoseMinBytesOnlyAPieceOfABatchWouldFillIsServed(t *testing.T) {
	b := brokertest.Start(t)
	fixture.ProduceN(t, b, "pieces", 1)
	w := fixture.Dial(t, b)
	w.ProduceTo("pieces", 3)
	fetch := fixture.FetchRequest("pieces", 0)
	fetch.SetVersion(11)
	size := len(fixture.OneRecord(t, "k", "v"))
	fetch.MaxWaitMillis, fetch.MinBytes, fetch.MaxBytes = 1<<30, int32(size+size/2), int32(size+size/2)
	resp := w.Call(fetch).(*kmsg.FetchResponse)
	got := resp.Topics[0].Partitions[0]
	if got.ErrorCode != 0 || len(got.RecordBatches) == 0 {
		t.Fatalf("error %d, %d bytes", got.ErrorCode, len(got.RecordBatches))
	}
}

func TestAFetchAtTheEndOfAnOlderSegmentDoesNotWaitForMinBytes(t *testing.T) {
	b := brokertest.Start(t)
	w := fixture.Dial(t, b)
	create := kmsg.NewPtrCreateTopicsRequest()
	create.SetVersion(4)
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic, topic.NumPartitions, topic.ReplicationFactor = "rolled", 1, 1
	config := kmsg.NewCreateTopicsRequestTopicConfig()
	config.Name, config.Value = "segment.bytes", kmsg.StringPtr("150")
	topic.Configs = append(topic.Configs, config)
	create.Topics = append(create.Topics, topic)
	if resp := w.Call(create).(*kmsg.CreateTopicsResponse); resp.Topics[0].ErrorCode != 0 {
		t.Fatalf("create: error %d", resp.Topics[0].ErrorCode)
	}
	w.ProduceTo("rolled", 6)
	fetch := fixture.FetchRequest("rolled", 0)
	fetch.SetVersion(11)
	fetch.MaxWaitMillis, fetch.MinBytes, fetch.MaxBytes = 1<<30, 1<<20, 1<<20
	resp := w.Call(fetch).(*kmsg.FetchResponse)
	got := resp.Topics[0].Partitions[0]
	if got.ErrorCode != 0 || len(got.RecordBatches) == 0 {
		t.Fatalf("error %d, %d bytes", got.ErrorCode, len(got.RecordBatches))
	}
}

func TestAnUnfinishedFetchEndsWithItsConnection(t *testing.T) {
	b := brokertest.Start(t)
	fixture.ProduceN(t, b, "gone", 1)
	w := fixture.Dial(t, b)
	fetch := kmsg.NewPtrFetchRequest()
	fetch.SetVersion(4)
	fetch.MaxWaitMillis, fetch.MinBytes, fetch.MaxBytes = 1<<30, 1<<20, 1<<20
	ft := kmsg.NewFetchRequestTopic()
	ft.Topic = "gone"
	fp := kmsg.NewFetchRequestTopicPartition()
	fp.FetchOffset, fp.PartitionMaxBytes = 1, 1<<20
	ft.Partitions = append(ft.Partitions, fp)
	fetch.Topics = append(fetch.Topics, ft)
	w.Send(fetch)
	w.Conn.(*net.TCPConn).CloseWrite()
	w.Conn.Close()
	// Stop waits for every connection and every waiting request; it must not wait 12 days.
	b.Stop()
}

// A longer wait would return records that were written after the client's ticket or token had expired.
func TestFetchWaitsNoLongerThanItsSession(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, fixture.SASLOptions("SASL_PLAINTEXT", "listener.name.sasl_plaintext.plain.connections.max.reauth.ms=3000")...)
	creator, w := fixture.Dial(t, b), fixture.Dial(t, b)
	creator.Authenticate("alice", "secret")
	if err := creator.TryCreateTopic("t"); err != nil {
		t.Fatal(err)
	}
	w.Authenticate("alice", "secret")
	req := fixture.FetchOf("t", 0, 1000)
	req.MinBytes, req.MaxWaitMillis = 1, 3_600_000
	if code := w.Call(req).(*kmsg.FetchResponse).Topics[0].Partitions[0].ErrorCode; code != 0 {
		t.Errorf("the fetch gets error %d", code)
	}
}

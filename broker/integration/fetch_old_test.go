package integration

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"testing"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Clients of Fetch v0–v3 get no control records. The broker has to skip them for these clients, even if the next records
// do not fit into the requested size.
func TestOldFetchesGetPastWhatConversionLeavesNothingOf(t *testing.T) {
	b := brokertest.Start(t)
	w := fixture.Dial(t, b)
	fixture.AutoCreateTopic(w, "old")
	for offset := range int64(3) {
		batch, err := markerAt(offset)
		if err != nil {
			t.Fatal(err)
		}
		if err := appendAsIs(b, "old", 0, batch); err != nil {
			t.Fatal(err)
		}
	}
	if resp := w.Call(fixture.ProduceOf("old", -1, fixture.RecordsOf(t, 1000))).(*kmsg.ProduceResponse); resp.Topics[0].Partitions[0].BaseOffset != 3 {
		t.Fatalf("%+v", resp)
	}
	fetch := func(version int16, most int32) (protocol.ErrorCode, []byte) {
		req := fixture.FetchRequest("old", 0)
		req.SetVersion(version)
		req.ReplicaID, req.MinBytes, req.MaxBytes, req.MaxWaitMillis = -1, 1, most, 10
		req.Topics[0].Partitions[0].PartitionMaxBytes = most
		got := w.Call(req).(*kmsg.FetchResponse).Topics[0].Partitions[0]
		return protocol.ErrorCode(got.ErrorCode), got.RecordBatches
	}
	for version := range int16(4) {
		for _, most := range []int32{40, 100, 500} {
			code, records := fetch(version, most)
			if code != protocol.None || len(records) < int(most) || (version < 3 && len(records) != int(most)) {
				t.Errorf("v%d, up to %d bytes: %v, %d bytes", version, most, code, len(records))
				continue
			}
			if offset := binary.BigEndian.Uint64(records); offset != 3 {
				t.Errorf("v%d, up to %d bytes: offset %d", version, most, offset)
			}
		}
	}
}

// An idle partition of a transactional producer ends with a marker, and a compacted one can end with an empty batch. A client
// of Fetch v0–v3 cannot move past either, so it would repeat a fetch that does not wait as fast as it can.
func TestOldFetchWaitsBehindBatchesWithoutRecords(t *testing.T) {
	b := brokertest.Start(t)
	w := fixture.Dial(t, b)
	reads := &inspect.Broker(b).Metrics.Fetches
	for version := range int16(4) {
		for name, appendBatch := range map[string]func(offset int64) ([]byte, error){"marker": markerAt, "empty": emptyBatchAt} {
			idle, busy := fmt.Sprint("idle-", name, version), fmt.Sprint("busy-", name, version)
			for _, topic := range []string{idle, busy} {
				fixture.AutoCreateTopic(w, topic)
				for offset := range int64(2) {
					batch, err := appendBatch(offset)
					if err == nil {
						err = appendAsIs(b, topic, 0, batch)
					}
					if err != nil {
						t.Fatal(err)
					}
				}
			}
			req := fixture.FetchRequest(idle, 0)
			req.Topics = append(req.Topics, fixture.FetchRequest(busy, 0).Topics...)
			req.SetVersion(version)
			req.ReplicaID, req.MinBytes, req.MaxBytes, req.MaxWaitMillis = -1, 1, 1<<20, 1<<30
			consumer, before := fixture.Dial(t, b), reads.Load()
			consumer.Send(req)
			testkit.Eventually(t, "two more reads", func() bool { return reads.Load() >= before+2 })
			w.ProduceTo(busy, 1)

			_, body, err := consumer.Receive()
			resp := kmsg.FetchResponse{Version: version}
			if err != nil || resp.ReadFrom(body) != nil {
				t.Fatalf("v%d, %s: %v, %x", version, name, err, body)
			}
			if records := resp.Topics[0].Partitions[0].RecordBatches; len(records) != 0 {
				t.Errorf("v%d, %s: the idle partition has %x", version, name, records)
			}
			if records := resp.Topics[1].Partitions[0].RecordBatches; len(records) < 8 || binary.BigEndian.Uint64(records) != 2 {
				t.Errorf("v%d, %s: the fetch did not wait for the record at offset 2, and has %x", version, name, records)
			}
		}
	}
}

func markerAt(offset int64) ([]byte, error) {
	return protocol.AppendBatch(nil, protocol.BatchOptions{BaseOffset: offset, Control: true}, protocol.Record{
		Offset: offset, Key: []byte{0, 0, 0, 2}, Value: make([]byte, 6)})
}

// emptyBatchAt returns a batch as compaction leaves it when it has removed its only record.
func emptyBatchAt(offset int64) ([]byte, error) {
	header := kmsg.RecordBatch{FirstOffset: offset, Length: 49, Magic: 2, ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1}
	header.CRC = int32(crc32.Checksum(header.AppendTo(nil)[21:], crc32.MakeTable(crc32.Castagnoli)))
	return header.AppendTo(nil), nil
}

// appendAsIs writes a batch to a partition as a follower does.
func appendAsIs(b *brokertest.Broker, topic string, partition int32, batch []byte) error {
	l, err := inspect.Broker(b).Replicas.Get(topic, partition).Log()
	if err != nil {
		return err
	}
	epoch := l.LeaderEpoch()
	if err := l.BecomeFollower(epoch); err != nil {
		return err
	}
	_, err = l.AppendAsFollower(batch, epoch)
	l.RaiseHighWatermark(l.LogEndOffset(), epoch)
	if err == nil {
		_, err = l.BecomeLeader(epoch)
	}
	return err
}

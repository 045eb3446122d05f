package broker_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
)

func TestConsumersWaitAtDamageAndAreWokenAtItsEnd(t *testing.T) {
	dir := t.TempDir()
	share := fixture.StartShareReader(t, 3, 0, "log.dirs="+dir)
	b := share.Broker
	b.Stop()
	path := filepath.Join(dir, "jobs-0", "00000000000000000000.log")
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	batchSize := len(data) / 3
	data[2*batchSize-2] ^= 1
	if err := os.WriteFile(path, data, 0o644); err != nil {
		t.Fatal(err)
	}
	b.Restart()
	share.Wire = fixture.Dial(t, b)
	records := func(resp kmsg.Response) (size int, code int16) {
		p := resp.(*kmsg.FetchResponse).Topics[0].Partitions[0]
		return len(p.RecordBatches), p.ErrorCode
	}
	testkit.Eventually(t, "only the record before the damage", func() bool {
		size, _ := records(share.Call(fixture.FetchOf("jobs", 0, 1<<20)))
		return size == batchSize
	})

	// All requests wait at the same time.
	var wires []*fixture.Wire
	var requests []*kmsg.FetchRequest
	for _, version := range []int16{0, 3, 4, 7, 12, 13, 17} {
		req := fixture.FetchVersion(version, "jobs", share.TopicID)
		req.Topics[0].Partitions[0].FetchOffset, req.Topics[0].Partitions[0].PartitionMaxBytes = 1, 1<<20
		wires, requests = append(wires, fixture.Dial(t, b)), append(requests, req)
		wires[len(wires)-1].Send(req)
	}
	for i, w := range wires {
		if size, code := records(w.ResponseTo(requests[i], 1)); size > 0 || code != 0 {
			t.Errorf("Fetch v%d gets %d bytes and the error %v at the damage", requests[i].Version, size, protocol.ErrorCode(code))
		}
	}
	epoch := int32(0)
	acquire := func() []kmsg.ShareFetchResponseTopicPartitionAcquiredRecord {
		epoch++
		return share.Fetch(epoch - 1)
	}
	var acquired []kmsg.ShareFetchResponseTopicPartitionAcquiredRecord
	testkit.Eventually(t, "a share consumer's records", func() bool { acquired = acquire(); return len(acquired) > 0 })
	if acquired = append(acquired, acquire()...); len(acquired) != 1 || acquired[0].LastOffset != 0 {
		t.Errorf("a share consumer acquires %v", acquired)
	}

	waiting := fixture.FetchOf("jobs", 1, 1<<20)
	waiting.MaxWaitMillis = 1 << 30
	fetches := &inspect.Broker(b).Replicas.Get("jobs", 0).Traffic.Fetches
	before := fetches.Load()
	wires[0].Send(waiting)
	testkit.Eventually(t, "the first read", func() bool { return fetches.Load() > before })
	if err := inspect.Broker(b).Parts().Logs.Get(protocol.TopicPartition{Topic: "jobs"}).AcceptLoss(log.OffsetRange{From: 1, To: 2}, nil); err != nil {
		t.Fatal(err)
	}
	if size, code := records(wires[0].ResponseTo(waiting, 2)); size != batchSize || code != 0 {
		t.Errorf("the waiting fetch gets %d bytes and the error %v", size, protocol.ErrorCode(code))
	}
	if acquired = acquire(); len(acquired) == 0 || acquired[len(acquired)-1].LastOffset != 2 {
		t.Errorf("behind the loss, a share consumer acquires %v", acquired)
	}
}

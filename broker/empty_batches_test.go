package broker_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
)

func jobsLog(b *brokertest.Broker) *log.Log {
	return inspect.Broker(b).Parts().Logs.Get(protocol.TopicPartition{Topic: "jobs"})
}

// damageNewBatch appends a batch to the topic jobs, and flips one of its bits during a restart. It returns the offsets.
func damageNewBatch(t *testing.T, b *brokertest.Broker) log.OffsetRange {
	t.Helper()
	fixture.Dial(t, b).ProduceTo("jobs", 1)
	end, dir := jobsLog(b).LogEndOffset(), jobsLog(b).Dir()
	b.Stop()
	paths, _ := filepath.Glob(filepath.Join(dir, "*.log")) // the pattern is right
	content, err := os.ReadFile(slices.Max(paths))
	if err != nil {
		t.Fatal(err)
	}
	content[len(content)-2] ^= 1
	if err := os.WriteFile(slices.Max(paths), content, 0o600); err != nil {
		t.Fatal(err)
	}
	b.Restart()
	if _, err := jobsLog(b).ReadLocal(end-1, 1, log.UpToLogEnd, true); !errors.Is(err, log.ErrDamaged) {
		t.Fatalf("the read of the damaged batch returns %v", err)
	}
	return log.OffsetRange{From: end - 1, To: end}
}

func loseNewBatch(t *testing.T, b *brokertest.Broker) {
	t.Helper()
	lost := damageNewBatch(t, b)
	if err := jobsLog(b).AcceptLoss(lost, nil); err != nil {
		t.Fatal(err)
	}
}

func fetchOfVersion(version int16, offset int64, maxBytes, waitMs int32) *kmsg.FetchRequest {
	req := fixture.FetchOf("jobs", offset, maxBytes)
	req.Version, req.MaxWaitMillis = version, waitMs
	return req
}

// fetchedBatches returns the offsets of the batches for a response's topic. Those of empty batches are negative.
func fetchedBatches(t *testing.T, resp kmsg.Response, topic int) (offsets []int64) {
	t.Helper()
	p := resp.(*kmsg.FetchResponse).Topics[topic].Partitions[0]
	if p.ErrorCode != 0 {
		t.Fatal(protocol.ErrorCode(p.ErrorCode))
	}
	for rest := p.RecordBatches; len(rest) > 0; {
		h, err := protocol.ParseRecordBatch(rest)
		if err != nil {
			t.Fatal(err)
		}
		if h.RecordCount == 0 {
			h.BaseOffset = -h.BaseOffset
		}
		offsets, rest = append(offsets, h.BaseOffset), rest[h.Size():]
	}
	return offsets
}

func TestFetchPassesAcceptedLosses(t *testing.T) {
	const remote = "barnabas.remote.storage."
	b := fixture.StartWithKey(t, remote+"url=file://"+t.TempDir(), remote+"copy.interval.ms=1", remote+"checkpoint.interval.ms=50",
		remote+"verify.delay.ms=20", "remote.log.manager.task.interval.ms=20", "log.local.retention.bytes=0")
	fixture.Dial(t, b).ProduceTo("jobs", 1)
	loseNewBatch(t, b)
	loseNewBatch(t, b)
	w := fixture.Dial(t, b)
	expect := func(req *kmsg.FetchRequest, topic int, want ...int64) {
		t.Helper()
		if got := fetchedBatches(t, w.Call(req), topic); !slices.Equal(got, want) {
			t.Errorf("Fetch v%d with %d bytes gets the batches %v, want %v", req.Version, req.MaxBytes, got, want)
		}
	}

	// At the end of the log, a consumer gets the last empty batch, but only after its whole wait.
	began := time.Now()
	expect(fetchOfVersion(10, 1, 1<<20, 50), 0, -2)
	if took := time.Since(began); took <= 50*time.Millisecond {
		t.Errorf("the empty batch came after %v, so kafka-go would go back", took)
	}

	// The empty batch is not the first batch of the response, which alone may exceed the limits.
	b.CreateTopics(brokertest.Topic{Name: "other", Partitions: 1, Records: []brokertest.Record{{Value: make([]byte, 500)}}})
	both := fetchOfVersion(11, 1, 100, 50)
	both.Topics = append(both.Topics, fixture.FetchOf("other", 0, 100).Topics...)
	expect(both, 1, 0)

	// A new record ends the wait.
	waiter, waiting := fixture.Dial(t, b), fetchOfVersion(11, 1, 1<<20, 1<<30)
	fetches := &inspect.Broker(b).Replicas.Get("jobs", 0).Traffic.Fetches
	before := fetches.Load()
	waiter.Send(waiting)
	testkit.Eventually(t, "the first read", func() bool { return fetches.Load() > before })
	w.ProduceTo("jobs", 1)
	if got := fetchedBatches(t, waiter.ResponseTo(waiting, 1), 0); !slices.Equal(got, []int64{3}) {
		t.Errorf("the waiting fetch gets the batches %v", got)
	}

	expectRecord := func() {
		t.Helper()
		for _, version := range []int16{4, 10, 11} {
			expect(fetchOfVersion(version, 1, 1<<20, 1<<30), 0, 3)
			expect(fetchOfVersion(version, 1, 1, 1<<30), 0, 3)
		}
		expect(fetchOfVersion(12, 1, 1, 1<<30), 0, -1) // a mirror copies every batch
		converted := w.Call(fetchOfVersion(3, 1, 1<<20, 1<<30)).(*kmsg.FetchResponse).Topics[0].Partitions[0].RecordBatches
		if offset, _, _, err := protocol.PeekBatch(converted); err != nil || offset != 3 {
			t.Errorf("Fetch v3 gets the offset %d and the error %v", offset, err)
		}
	}
	expectRecord()
	w.Call(fixture.AlterationOf(kmsg.ConfigResourceTypeTopic, "jobs", kmsg.IncrementalAlterConfigOpSet, "remote.storage.enable", "true"))
	testkit.Eventually(t, "the batches to leave the disk", func() bool { return jobsLog(b).LocalStartOffset() == 4 })
	expectRecord()
}

func TestSearchByTimeWaitsAtDamage(t *testing.T) {
	b := brokertest.Start(t)
	fixture.CreateTopic(t, b, "jobs")
	lost := damageNewBatch(t, b)
	w := fixture.Dial(t, b)
	w.ProduceTo("jobs", 1)
	search := kmsg.NewPtrListOffsetsRequest()
	search.Version, search.ReplicaID, search.TimeoutMillis = 10, -1, 90
	search.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: "jobs", Partitions: []kmsg.ListOffsetsRequestTopicPartition{{CurrentLeaderEpoch: -1}}}}
	began := time.Now()
	got := w.Call(search).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]
	if took := time.Since(began); protocol.ErrorCode(got.ErrorCode) != protocol.ErrNotLeaderOrFollower || took < 60*time.Millisecond {
		t.Errorf("without a repair, the search ends after %v with %+v", took, got)
	}

	search.Version = 2 // as librdkafka and kafka-go, which name no timeout
	waiter := fixture.Dial(t, b)
	waiter.Send(search)
	w.ProduceTo("jobs", 1) // gives the search time to begin
	if err := jobsLog(b).AcceptLoss(lost, nil); err != nil {
		t.Fatal(err)
	}
	if got := waiter.ResponseTo(search, 1).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]; got.ErrorCode != 0 || got.Offset != 1 {
		t.Errorf("after the end of the damage, the search gets %+v", got)
	}
}

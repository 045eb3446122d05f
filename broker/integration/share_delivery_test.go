package integration

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// shareWorker is a member of the share group workers that reads all partitions of the topic jobs from their start.
type shareWorker struct {
	*fixture.Wire
	broker        *brokertest.Broker
	topicID       protocol.UUID
	partitions    int32
	group, member string
	epoch         int32
}

// job is a record that a shareWorker has acquired.
type job struct {
	partition  int32
	offset     int64
	deliveries int16
}

func startShareWorker(t *testing.T, partitions int32, settings ...string) *shareWorker {
	t.Helper()
	b := brokertest.Start(t, settings...)
	fixture.NewWideTopic(t, b, "jobs", partitions)
	w := &shareWorker{Wire: fixture.Dial(t, b), broker: b, partitions: partitions, group: "workers", member: "AAAAAAAAAAAAAAAAAAAAAQ"}
	find := kmsg.NewPtrFindCoordinatorRequest() // makes the offsets topic
	find.CoordinatorKey = w.group
	w.Call(find)
	set := kmsg.NewPtrAlterShareGroupOffsetsRequest()
	set.GroupID, set.Topics = w.group, []kmsg.AlterShareGroupOffsetsRequestTopic{{Topic: "jobs"}}
	for n := range partitions {
		set.Topics[0].Partitions = append(set.Topics[0].Partitions, kmsg.AlterShareGroupOffsetsRequestTopicPartition{Partition: n})
	}
	testkit.Eventually(t, "the share group's offsets to be set", func() bool {
		resp := w.Call(set).(*kmsg.AlterShareGroupOffsetsResponse)
		if resp.ErrorCode != 0 {
			return false
		}
		w.topicID = resp.Topics[0].TopicID
		return !slices.ContainsFunc(resp.Topics[0].Partitions, func(p kmsg.AlterShareGroupOffsetsResponseTopicPartition) bool {
			return p.ErrorCode != 0
		})
	})
	return w
}

// fill writes batches of one record to each partition.
func (w *shareWorker) fill(batches, valueBytes int) {
	w.T.Helper()
	producer := fixture.Dial(w.T, w.broker)
	for i := range batches * int(w.partitions) {
		req := fixture.ProduceRequestOf("jobs", fixture.OneRecord(w.T, "k", strings.Repeat("v", valueBytes)))
		req.Topics[0].Partitions[0].Partition = int32(i) % w.partitions
		if code := producer.Call(req).(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode; code != 0 {
			w.T.Fatalf("produce: error %d", code)
		}
	}
}

// request returns the next fetch of the session.
func (w *shareWorker) request(maxRecords int32) *kmsg.ShareFetchRequest {
	req := kmsg.NewPtrShareFetchRequest()
	req.Version, req.GroupID, req.MemberID, req.ShareSessionEpoch = 2, &w.group, &w.member, w.epoch
	req.MaxWaitMillis, req.MinBytes, req.MaxBytes, req.MaxRecords, req.BatchSize = 5000, 1, 1<<20, maxRecords, maxRecords
	if w.epoch == 0 {
		req.Topics = []kmsg.ShareFetchRequestTopic{{TopicID: w.topicID}}
		for n := range w.partitions {
			req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.ShareFetchRequestTopicPartition{Partition: n})
		}
	}
	w.epoch++
	return req
}

func (w *shareWorker) fetch(req *kmsg.ShareFetchRequest) (jobs []job, throttleMs int32) {
	w.T.Helper()
	resp := w.Call(req).(*kmsg.ShareFetchResponse)
	if resp.ErrorCode != 0 {
		w.T.Fatalf("ShareFetch: error %d", resp.ErrorCode)
	}
	for _, topic := range resp.Topics {
		for _, p := range topic.Partitions {
			for _, r := range p.AcquiredRecords {
				for offset := r.FirstOffset; offset <= r.LastOffset; offset++ {
					jobs = append(jobs, job{partition: p.Partition, offset: offset, deliveries: r.DeliveryCount})
				}
			}
		}
	}
	return jobs, resp.ThrottleMillis
}

// acknowledge sends one request, and returns the error of its first partition.
func (w *shareWorker) acknowledge(jobs []job, kind int8) protocol.ErrorCode {
	req := kmsg.NewPtrShareAcknowledgeRequest()
	req.Version, req.GroupID, req.MemberID, req.ShareSessionEpoch = 2, &w.group, &w.member, w.epoch
	req.IsRenewAck = kind == fixture.RenewJob
	w.epoch++
	var partitions []kmsg.ShareAcknowledgeRequestTopicPartition
	for i, j := range jobs {
		if i == 0 || jobs[i-1].partition != j.partition {
			partitions = append(partitions, kmsg.ShareAcknowledgeRequestTopicPartition{Partition: j.partition})
		}
		p := &partitions[len(partitions)-1]
		p.AcknowledgementBatches = append(p.AcknowledgementBatches, kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{
			FirstOffset: j.offset, LastOffset: j.offset, AcknowledgeTypes: []int8{kind}})
	}
	req.Topics = []kmsg.ShareAcknowledgeRequestTopic{{TopicID: w.topicID, Partitions: partitions}}
	return protocol.ErrorCode(w.Call(req).(*kmsg.ShareAcknowledgeResponse).Topics[0].Partitions[0].ErrorCode)
}

// The controller begins a new leader epoch with the same leader when a replica is removed, or when a follower that serves consumers fails.
func TestLocksOutlastANewEpochOfTheSameLeader(t *testing.T) {
	w := startShareWorker(t, 1)
	w.fill(2, 1)
	held, _ := w.fetch(w.request(1))

	fixture.RegisterFollower(t, w.broker, protocol.UUID{2})
	for _, replicas := range [][]int32{{1, 2}, {1}} {
		r := metadata.Reassignment{TopicPartition: protocol.TopicPartition{Topic: "jobs"}, Replicas: replicas}
		result, err := inspect.Store(w.broker).AlterPartitionReassignments(t.Context(), metadata.AlterReassignments{Reassignments: []metadata.Reassignment{r}})
		if err != nil || result[0].Err != nil {
			t.Fatal(err, result)
		}
	}
	testkit.Eventually(t, "the new leader epoch", func() bool { return inspect.Broker(w.broker).Replicas.Get("jobs", 0).LeadsIn(1) })

	if next, _ := w.fetch(w.request(1)); len(next) != 1 || next[0].offset != 1 {
		t.Errorf("while the worker holds %v, it gets %v", held, next)
	}
	if code := w.acknowledge(held, fixture.AcceptJob); code != protocol.None {
		t.Errorf("the acknowledgement of %v gets %v", held, code)
	}
}

// The worker gives back all records of a response that has the bad one, also those of other partitions.
func TestBadRecordTakesNoOtherWithIt(t *testing.T) {
	for name, giveBack := range map[string]func(w *shareWorker, jobs []job){
		"release": func(w *shareWorker, jobs []job) { w.acknowledge(jobs, fixture.ReleaseJob) },
		"closed session": func(w *shareWorker, _ []job) {
			w.epoch = -1
			w.fetch(w.request(0))
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := startShareWorker(t, 3)
			w.fill(8, 1)
			for accepted := 0; accepted < 23; {
				jobs, _ := w.fetch(w.request(100))
				if len(jobs) == 0 {
					t.Fatalf("%d of 23 good records were delivered without the bad one", accepted)
				}
				if len(jobs) > 1 && slices.ContainsFunc(jobs, func(j job) bool { return j.deliveries == 5 }) {
					t.Fatalf("a record is not alone in its last delivery: %v", jobs)
				}
				if slices.ContainsFunc(jobs, func(j job) bool { return j.partition == 1 && j.offset == 2 }) {
					giveBack(w, jobs)
					continue
				}
				w.acknowledge(jobs, fixture.AcceptJob)
				accepted += len(jobs)
			}
		})
	}
}

// Acknowledgements raise the epoch of the session too, so the order must not depend on it.
func TestShareFetchTakesPartitionsInTurn(t *testing.T) {
	w := startShareWorker(t, 4)
	w.fill(12, 1)
	counts := make([]int, w.partitions)
	for range 12 {
		jobs, _ := w.fetch(w.request(1))
		counts[jobs[0].partition] += len(jobs)
		w.acknowledge(jobs, fixture.AcceptJob)
	}
	if !slices.Equal(counts, []int{3, 3, 3, 3}) {
		t.Errorf("records by partition: %v", counts)
	}
}

func TestShareFetchOverItsQuotaAcquiresNothing(t *testing.T) {
	w := startShareWorker(t, 1)
	w.fill(20, 3000)
	fixture.SetQuota(t, w.broker, "consumer_byte_rate", 1000)
	delivered := int64(0)
	for {
		jobs, throttleMs := w.fetch(w.request(1))
		if throttleMs > 0 && len(jobs) == 0 {
			break
		}
		delivered += int64(len(jobs))
		if throttleMs > 0 || delivered == 20 {
			t.Fatalf("%d records were delivered, the last with a throttle time of %d ms", delivered, throttleMs)
		}
	}
	if delivered == 0 {
		t.Error("the first fetch is throttled, although its one record is within the quota")
	}
	fixture.SetQuota(t, w.broker, "consumer_byte_rate", 0)
	other := *w
	other.Wire, other.member, other.epoch = fixture.Dial(t, w.broker), "AAAAAAAAAAAAAAAAAAAAAg", 0
	if jobs, _ := other.fetch(other.request(1)); !slices.Equal(jobs, []job{{0, delivered, 1}}) {
		t.Errorf("another member gets %v, want the first delivery of %d", jobs, delivered)
	}
}

func TestShareFetchWaitsForMinBytes(t *testing.T) {
	w := startShareWorker(t, 2)
	w.fill(1, 1)
	req := w.request(100)
	req.MinBytes, req.MaxWaitMillis = 5000, 100
	start := time.Now()
	if jobs, _ := w.fetch(req); len(jobs) == 0 || time.Since(start) < 100*time.Millisecond {
		t.Fatalf("%v after %v, want records at the deadline", jobs, time.Since(start))
	}

	w.fill(1, 1)
	req = w.request(100)
	req.MinBytes, req.MaxWaitMillis = 5000, 3_600_000
	before := inspect.Broker(w.broker).Sockets.Metrics.APIs[protocol.KeyShareFetch].Requests()
	w.Send(req)
	testkit.Eventually(t, "the share fetch to arrive", func() bool {
		return inspect.Broker(w.broker).Sockets.Metrics.APIs[protocol.KeyShareFetch].Requests() > before
	})
	w.fill(1, 3000) // only both partitions together have enough
	_, body, err := w.Receive()
	if err != nil || len(body) < 6000 {
		t.Errorf("a response of %d bytes: %v", len(body), err)
	}
}

// Consumers ask again at once, so the error must not come before the end of the wait.
func TestShareFetchWaitsForAnObjectStoreThatFails(t *testing.T) {
	const key = "barnabas.remote.storage."
	store := t.TempDir()
	w := startShareWorker(t, 1, key+"url=file://"+store, key+"copy.interval.ms=1", key+"checkpoint.interval.ms=50",
		key+"verify.delay.ms=20", "remote.log.manager.task.interval.ms=20", "log.local.retention.bytes=0")
	w.Call(fixture.AlterationOf(kmsg.ConfigResourceTypeTopic, "jobs", kmsg.IncrementalAlterConfigOpSet, "remote.storage.enable", "true"))
	w.fill(1, 1)
	l := inspect.Broker(w.broker).Parts().Logs.Get(protocol.TopicPartition{Topic: "jobs"})
	testkit.Eventually(t, "the record to leave the disk", func() bool { return l.LocalStartOffset() == 1 })
	if err := os.Rename(store, store+"-away"); err != nil {
		t.Fatal(err)
	}
	req := w.request(1)
	req.MaxWaitMillis = 300
	began := time.Now()
	code := protocol.ErrorCode(w.Call(req).(*kmsg.ShareFetchResponse).Topics[0].Partitions[0].ErrorCode)
	if took := time.Since(began); code != protocol.ErrKafkaStorageError || took < 300*time.Millisecond {
		t.Errorf("%v after %v", code, took)
	}
	if err := os.Rename(store+"-away", store); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "the record", func() bool {
		req := w.request(1)
		req.MaxWaitMillis = 100
		jobs, _ := w.fetch(req)
		return len(jobs) == 1 && jobs[0].deliveries == 1
	})
}

func TestRenewalThatTheGroupForbidsIsAnInvalidRecordState(t *testing.T) {
	w := startShareWorker(t, 1)
	w.fill(1, 1)
	set := fixture.AlterationOf(kmsg.ConfigResourceTypeGroupConfig, w.group, kmsg.IncrementalAlterConfigOpSet, "share.renew.acknowledge.enable", "false")
	w.Call(set)
	jobs, _ := w.fetch(w.request(1))
	if code := w.acknowledge(jobs, fixture.RenewJob); code != protocol.ErrInvalidRecordState {
		t.Errorf("the renewal gets %v", code)
	}
}

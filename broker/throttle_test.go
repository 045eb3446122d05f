package broker_test

import (
	"fmt"
	"math"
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

// A client that is over its quota gets its response at once, and its next request waits (KIP-219).
func TestAClientOverItsQuotaIsServedAndThenMuted(t *testing.T) {
	b := brokertest.Start(t)
	fixture.CreateTopic(t, b, "t")
	fixture.SetQuota(t, b, "producer_byte_rate", 100_000)
	w := fixture.Dial(t, b)
	produce := kmsg.NewPtrProduceRequest()
	produce.SetVersion(9)
	produce.Acks = 1
	topic, part := kmsg.NewProduceRequestTopic(), kmsg.NewProduceRequestTopicPartition()
	topic.Topic, part.Records = "t", make([]byte, 1_050_000) // ten seconds' worth and half a second more
	topic.Partitions = append(topic.Partitions, part)
	produce.Topics = append(produce.Topics, topic)
	began := time.Now()
	resp := w.Call(produce).(*kmsg.ProduceResponse)
	if resp.ThrottleMillis < 300 || resp.ThrottleMillis > 700 {
		t.Errorf("throttle_time_ms is %d, want about 500", resp.ThrottleMillis)
	}
	w.Call(kmsg.NewPtrApiVersionsRequest())
	if took := time.Since(began); took < time.Duration(resp.ThrottleMillis)*time.Millisecond {
		t.Errorf("the next request was served after %v, before the %d ms were over", took, resp.ThrottleMillis)
	}
}

// The follower never fetches, so the first request waits for its timeout. The quota must hold back the others during that time.
func TestQuotaMutesWhileAcknowledgementsWait(t *testing.T) {
	b, _ := fixture.StartReplicated(t)
	fixture.SetQuota(t, b, "producer_byte_rate", 1)
	w, produce := fixture.Dial(t, b), fixture.ProduceOf("replicated", -1, fixture.RecordsOf(t, 100))
	produce.TimeoutMillis = 100
	if _, err := w.Conn.Write(slices.Repeat(w.Frame(produce), 5)); err != nil {
		t.Fatal(err)
	}
	resp := w.ResponseTo(produce, w.CorrelationID).(*kmsg.ProduceResponse)
	if started := inspect.Broker(b).Sockets.Metrics.APIs[protocol.KeyProduce].Requests(); started != 1 || resp.ThrottleMillis == 0 {
		t.Errorf("%d requests have started, and the first is throttled for %d ms", started, resp.ThrottleMillis)
	}
}

func TestAFetchOverItsQuotaCarriesNothing(t *testing.T) {
	b := brokertest.Start(t)
	fixture.CreateTopic(t, b, "t")
	epoch := int32(-1)
	fetch := func(w *fixture.Wire) *kmsg.FetchResponse {
		req := kmsg.NewPtrFetchRequest()
		req.SetVersion(11)
		req.ReplicaID, req.MaxBytes, req.SessionEpoch = -1, 1<<20, epoch
		topic, part := kmsg.NewFetchRequestTopic(), kmsg.NewFetchRequestTopicPartition()
		topic.Topic, part.PartitionMaxBytes = "t", 1<<20
		topic.Partitions = append(topic.Partitions, part)
		req.Topics = append(req.Topics, topic)
		return w.Call(req).(*kmsg.FetchResponse)
	}
	if resp := fetch(fixture.Dial(t, b)); len(resp.Topics) != 1 || resp.ThrottleMillis != 0 {
		t.Fatalf("without a quota: %+v", resp)
	}
	fixture.SetQuota(t, b, "consumer_byte_rate", 1)
	resp := fetch(fixture.Dial(t, b))
	if len(resp.Topics) != 0 || resp.ThrottleMillis <= 0 || resp.ErrorCode != 0 {
		t.Errorf("over its quota: %+v", resp)
	}
	epoch = 0
	if resp := fetch(fixture.Dial(t, b)); resp.ThrottleMillis <= 0 || resp.SessionID != 0 {
		t.Errorf("over its quota, asking for a session: %+v", resp)
	}
	if n := inspect.Broker(b).FetchSessions(); n != 0 {
		t.Errorf("%d sessions are kept whose ids no client received", n)
	}
}

// A request-time quota would slow down replication and push replicas out of sync. As in Kafka, the fetches of followers
// are not counted.
func TestFollowersHaveNoQuotaOnRequestTime(t *testing.T) {
	b := brokertest.Start(t)
	fixture.CreateTopic(t, b, "t")
	fetch := func(w *fixture.Wire, replica int32) int32 {
		req := kmsg.NewPtrFetchRequest()
		req.SetVersion(11)
		req.ReplicaID, req.MaxBytes, req.SessionEpoch = replica, 1<<20, -1
		topic, part := kmsg.NewFetchRequestTopic(), kmsg.NewFetchRequestTopicPartition()
		topic.Topic, part.PartitionMaxBytes = "t", 1<<20
		topic.Partitions = append(topic.Partitions, part)
		req.Topics = append(req.Topics, topic)
		return w.Call(req).(*kmsg.FetchResponse).ThrottleMillis
	}
	fixture.SetQuota(t, b, "request_percentage", 1e-6)
	consumer := fixture.Dial(t, b)
	fetch(consumer, -1)
	if ms := fetch(consumer, -1); ms <= 0 { // the time of the first
		t.Fatalf("a consumer over its quota: throttle_time_ms is %d", ms)
	}
	if ms := fetch(fixture.Dial(t, b), 2); ms != 0 {
		t.Errorf("a follower: throttle_time_ms is %d", ms)
	}
}

func TestTopicsOverTheMutationQuotaAreRejectedOrMutedByVersion(t *testing.T) {
	b := brokertest.Start(t)
	fixture.SetQuota(t, b, "controller_mutation_rate", 1)
	create := func(w *fixture.Wire, version int16, name string, partitions int32) (protocol.ErrorCode, int32) {
		req := kmsg.NewPtrCreateTopicsRequest()
		req.SetVersion(version)
		req.TimeoutMillis = 10_000
		topic := kmsg.NewCreateTopicsRequestTopic()
		topic.Topic, topic.NumPartitions, topic.ReplicationFactor = name, partitions, 1
		req.Topics = append(req.Topics, topic)
		resp := w.Call(req).(*kmsg.CreateTopicsResponse)
		return protocol.ErrorCode(resp.Topics[0].ErrorCode), resp.ThrottleMillis
	}
	// The quota allows eleven partitions at once. A request for more is still accepted, and puts the client over the quota.
	if code, ms := create(fixture.Dial(t, b), 7, "a", 20); code != 0 || ms <= 0 {
		t.Errorf("into debt: %v, %d ms", code, ms)
	}
	if code, ms := create(fixture.Dial(t, b), 7, "b", 1); code != protocol.ErrThrottlingQuotaExceeded || ms <= 0 {
		t.Errorf("in debt, strict: %v, %d ms", code, ms)
	}
	if code, ms := create(fixture.Dial(t, b), 5, "c", 1); code != 0 || ms <= 0 {
		t.Errorf("in debt, lenient: %v, %d ms", code, ms)
	}
	// Many programs try to create their topics at every start. Topics that exist cost nothing.
	if code, ms := create(fixture.Dial(t, b), 7, "a", 20); code != protocol.ErrTopicAlreadyExists || ms != 0 {
		t.Errorf("a topic that is there: %v, %d ms", code, ms)
	}
}

// TestTopicsMadeOnTheWayCountInTheMutationQuota creates topics by Metadata requests and by a streams group.
func TestTopicsMadeOnTheWayCountInTheMutationQuota(t *testing.T) {
	b := brokertest.Start(t, "group.streams.initial.rebalance.delay.ms=0")
	w := fixture.Dial(t, b)
	find := kmsg.NewPtrFindCoordinatorRequest() // makes the offsets topic
	find.CoordinatorKey = "app"
	w.Call(find)
	fixture.CreateTopic(t, b, "words")
	fixture.SetQuota(t, b, "controller_mutation_rate", 0.001) // next to nothing comes back during the test
	req := kmsg.NewPtrMetadataRequest()
	req.SetVersion(9)
	req.AllowAutoTopicCreation = true
	for i := range 20 {
		topic := kmsg.NewMetadataRequestTopic()
		topic.Topic = kmsg.StringPtr(fmt.Sprint("on-demand-", i))
		req.Topics = append(req.Topics, topic, topic)
	}
	made := 0
	resp := w.Call(req).(*kmsg.MetadataResponse)
	for _, topic := range resp.Topics {
		switch protocol.ErrorCode(topic.ErrorCode) {
		case protocol.None:
			made++
		case protocol.ErrUnknownTopicOrPartition:
		default:
			t.Errorf("%s: %v", *topic.Topic, protocol.ErrorCode(topic.ErrorCode))
		}
	}
	if made != 1 || resp.ThrottleMillis != 0 { // the first is let into debt
		t.Errorf("%d topics are made, want 1; throttle_time_ms is %d", made, resp.ThrottleMillis)
	}
	join := fixture.JoinStreams("app", "words", "app-counts-changelog")
	testkit.Eventually(t, "the group to report why its internal topic is missing", func() bool {
		for _, status := range w.Call(join).(*kmsg.StreamsGroupHeartbeatResponse).Status {
			if strings.Contains(status.StatusDetail, "quota has been exceeded") {
				return true
			}
		}
		return false
	}, testkit.Every(time.Millisecond))
	if inspect.Store(b).Image().Topic("app-counts-changelog") != nil {
		t.Error("an internal topic is made past the quota")
	}
}

func TestConnectionsOverTheRateOfTheirAddressAreClosed(t *testing.T) {
	b := brokertest.Start(t)
	ip := "127.0.0.1"
	res, err := inspect.Store(b).AlterClientQuotas(t.Context(), []metadata.QuotaAlteration{{
		Entity:  []metadata.QuotaComponent{{Type: "ip", Name: &ip}},
		Changes: []metadata.QuotaChange{{Key: "connection_creation_rate", Value: 1}}}}, false)
	if err != nil || res[0].Err != nil {
		t.Fatal(err, res)
	}
	served := 0
	for range 13 {
		w := fixture.Dial(t, b)
		w.Send(kmsg.NewPtrApiVersionsRequest())
		if _, _, err := w.Receive(); err == nil {
			served++
		}
	}
	// The quota of one a second allows ten in ten windows. The wait for a rejection takes time, in which more are allowed.
	if served < 10 || served > 12 {
		t.Errorf("%d connections of 13 were served", served)
	}
}

// Some operators set the largest number to disable a quota. Ten seconds at that rate do not fit into an int64.
func TestTheLargestFetchQuotaLimitsNothing(t *testing.T) {
	b := brokertest.Start(t)
	fixture.CreateTopic(t, b, "t")
	w := fixture.Dial(t, b)
	w.ProduceTo("t", 1)
	fixture.SetQuota(t, b, "consumer_byte_rate", math.MaxInt64)
	resp := w.Call(fixture.FetchRequest("t", 0)).(*kmsg.FetchResponse)
	if p := resp.Topics[0].Partitions[0]; p.ErrorCode != 0 || len(p.RecordBatches) == 0 {
		t.Errorf("error %v, %d bytes", protocol.ErrorCode(p.ErrorCode), len(p.RecordBatches))
	}
}

// A request for far too many partitions is rejected and must not use up the quota for years.
func TestRejectedRequestUsesNoMutationQuota(t *testing.T) {
	b := brokertest.Start(t)
	fixture.CreateTopic(t, b, "t")
	fixture.SetQuota(t, b, "controller_mutation_rate", 1)
	w := fixture.Dial(t, b)
	create := kmsg.NewPtrCreateTopicsRequest()
	create.SetVersion(7)
	create.TimeoutMillis = 10_000
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic, topic.NumPartitions, topic.ReplicationFactor = "large", 1_000_000_000, 1
	create.Topics = append(create.Topics, topic)
	if resp := w.Call(create).(*kmsg.CreateTopicsResponse); resp.Topics[0].ErrorCode != int16(protocol.ErrPolicyViolation) || resp.ThrottleMillis != 0 {
		t.Fatalf("CreateTopics: %v, %d ms", protocol.ErrorCode(resp.Topics[0].ErrorCode), resp.ThrottleMillis)
	}
	grow := kmsg.NewPtrCreatePartitionsRequest()
	grow.SetVersion(3)
	grow.TimeoutMillis = 10_000
	grown := kmsg.NewCreatePartitionsRequestTopic()
	grown.Topic, grown.Count = "t", 1_000_000_000
	grow.Topics = append(grow.Topics, grown)
	if resp := w.Call(grow).(*kmsg.CreatePartitionsResponse); resp.Topics[0].ErrorCode != int16(protocol.ErrPolicyViolation) || resp.ThrottleMillis != 0 {
		t.Fatalf("CreatePartitions: %v, %d ms", protocol.ErrorCode(resp.Topics[0].ErrorCode), resp.ThrottleMillis)
	}
	create.Topics[0].NumPartitions = 1
	if resp := w.Call(create).(*kmsg.CreateTopicsResponse); resp.Topics[0].ErrorCode != 0 {
		t.Errorf("then a small one: %v", protocol.ErrorCode(resp.Topics[0].ErrorCode))
	}
}

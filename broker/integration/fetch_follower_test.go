package integration

import (
	"context"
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

const readFromFollowers = "replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector"

func TestProduceWithAllAcksWaitsForTheFollower(t *testing.T) {
	t.Run("that serves consumers", func(t *testing.T) { testProduceWaitsForTheFollower(t, readFromFollowers) })
	t.Run("that could not raise the high watermark as a leader", func(t *testing.T) { testProduceWaitsForTheFollower(t, "min.insync.replicas=2") })
}

func testProduceWaitsForTheFollower(t *testing.T, setting string) {
	b, f := fixture.StartReplicated(t, setting)
	f.Fetch(0)
	produced := make(chan struct{})
	go func() {
		defer close(produced)
		fixture.Dial(t, b).ProduceTo("replicated", 1)
	}()
	// The record wakes the follower. Its next fetch proves that it has the record. This raises the high watermark, and the
	// follower gets the new one at once.
	if got := f.Fetch(0); len(got.RecordBatches) == 0 || got.HighWatermark != 0 {
		t.Fatalf("high watermark %d, %d bytes", got.HighWatermark, len(got.RecordBatches))
	}
	select {
	case <-produced:
		t.Fatal("acknowledged before the follower had the record")
	default:
	}
	if got := f.Fetch(1); got.HighWatermark != 1 || len(got.RecordBatches) != 0 {
		t.Errorf("high watermark %d, %d bytes", got.HighWatermark, len(got.RecordBatches))
	}
	<-produced
}

// deleteRecords deletes below an offset of the topic of fixture.StartReplicated.
func deleteRecords(t *testing.T, b *brokertest.Broker, offset int64, timeout time.Duration) kmsg.DeleteRecordsResponseTopicPartition {
	r := kmsg.NewPtrDeleteRecordsRequest()
	r.TimeoutMillis = int32(timeout / time.Millisecond)
	topic, p := kmsg.NewDeleteRecordsRequestTopic(), kmsg.NewDeleteRecordsRequestTopicPartition()
	topic.Topic, p.Offset = "replicated", offset
	topic.Partitions = append(topic.Partitions, p)
	r.Topics = append(r.Topics, topic)
	return fixture.Dial(t, b).Call(r).(*kmsg.DeleteRecordsResponse).Topics[0].Partitions[0]
}

func TestDeleteRecordsWaitsForTheFollower(t *testing.T) {
	b, f := fixture.StartReplicated(t)
	f.Fetch(0)
	done := make(chan struct{})
	go func() {
		defer close(done)
		fixture.Dial(t, b).ProduceTo("replicated", 1)
	}()
	f.Fetch(0)
	fetchOnce(f, f.Request(1, 0))
	<-done
	for _, timeout := range []time.Duration{0, 10 * time.Millisecond} {
		if got := deleteRecords(t, b, -1, timeout); protocol.ErrorCode(got.ErrorCode) != protocol.ErrRequestTimedOut || got.LowWatermark != 0 {
			t.Errorf("before the follower has deleted: error %v, low watermark %d", protocol.ErrorCode(got.ErrorCode), got.LowWatermark)
		}
	}
	response := make(chan kmsg.DeleteRecordsResponseTopicPartition)
	go func() { response <- deleteRecords(t, b, 1, time.Minute) }()
	if got := f.Fetch(1); got.LogStartOffset != 1 {
		t.Errorf("the follower hears of log start offset %d", got.LogStartOffset)
	}
	select {
	case got := <-response:
		t.Errorf("the leader responded before the follower had deleted: %+v", got)
	case <-time.After(10 * time.Millisecond):
	}
	f.LogStart = 1
	f.Send(f.Request(1, 0))
	if got := <-response; got.ErrorCode != 0 || got.LowWatermark != 1 {
		t.Errorf("error %d, low watermark %d", got.ErrorCode, got.LowWatermark)
	}
}

func TestDeleteRecordsDoesNotWaitForAFencedBroker(t *testing.T) {
	b, f := fixture.StartReplicated(t)
	f.Fetch(0)
	done := make(chan struct{})
	go func() {
		defer close(done)
		fixture.Dial(t, b).ProduceTo("replicated", 1)
	}()
	f.Fetch(0)
	fetchOnce(f, f.Request(1, 0))
	<-done
	response := make(chan kmsg.DeleteRecordsResponseTopicPartition)
	go func() { response <- deleteRecords(t, b, 1, time.Minute) }()
	if got := f.Fetch(1); got.LogStartOffset != 1 {
		t.Errorf("log start offset %d", got.LogStartOffset)
	}
	if _, err := inspect.Store(b).Heartbeat(context.Background(), metadata.BrokerHeartbeat{ID: 2, Epoch: f.Epoch, WantFence: true}); err != nil {
		t.Fatal(err)
	}
	if got := <-response; got.ErrorCode != 0 || got.LowWatermark != 1 {
		t.Errorf("error %d, low watermark %d", got.ErrorCode, got.LowWatermark)
	}
}

// A waiting fetch of a follower does not include the partitions that the broker has begun to lead since. So the broker
// responds to it early.
func TestWaitingFollowerGetsAResponseWhenTheBrokerLeadsMore(t *testing.T) {
	b, f := fixture.StartReplicated(t)
	f.Fetch(0)
	f.Send(f.Request(0, 0)) // would wait for a minute
	create := metadata.NewTopic{Name: "another", Partitions: -1, ReplicationFactor: -1, Assignments: []metadata.ReplicaAssignment{{Brokers: []int32{1, 2}}}}
	if _, err := inspect.Store(b).CreateTopics(context.Background(), metadata.CreateTopics{Topics: []metadata.NewTopic{create}}); err != nil {
		t.Fatal(err)
	}
	if _, _, err := f.Receive(); err != nil {
		t.Fatal(err)
	}
}

func TestLeaderRejectsFollowers(t *testing.T) {
	_, f := fixture.StartReplicated(t)
	for _, tt := range []struct {
		name        string
		leaderEpoch int32
		change      func(*kmsg.FetchRequest)
		want        protocol.ErrorCode
	}{
		{"that are no replica", 0, func(r *kmsg.FetchRequest) { r.ReplicaState.ID = 3 }, protocol.ErrUnknownLeaderEpoch},
		{"that name no epoch and are no replica", -1, func(r *kmsg.FetchRequest) { r.ReplicaState.ID = 3 }, protocol.ErrNotLeaderOrFollower},
		{"of an earlier registration", 0, func(r *kmsg.FetchRequest) { r.ReplicaState.Epoch-- }, protocol.ErrNotLeaderOrFollower},
		{"that know a later leader epoch, after a while", 1, func(*kmsg.FetchRequest) {}, protocol.ErrUnknownLeaderEpoch},
	} {
		t.Run(tt.name, func(t *testing.T) {
			r := f.Request(0, tt.leaderEpoch)
			tt.change(r)
			got := f.Call(r).(*kmsg.FetchResponse)
			if code := protocol.ErrorCode(got.Topics[0].Partitions[0].ErrorCode); code != tt.want {
				t.Errorf("error %v, want %v", code, tt.want)
			}
		})
	}
}

// A follower whose ZooKeeper session expired continues to fetch and registers again. Its quiet partitions must return to
// the ISRs, although its requests do not name them.
func TestFollowerThatRegistersAgainJoinsTheISR(t *testing.T) {
	b, f := fixture.StartReplicated(t)
	store, ctx := inspect.Store(b), context.Background()
	if err := store.UnregisterBroker(ctx, 2); err != nil {
		t.Fatal(err)
	}
	first := f.Request(0, 0)
	first.MaxWaitMillis = 10
	f.Session, f.SessionEpoch = f.Call(first).(*kmsg.FetchResponse).SessionID, 1
	f.Epoch = fixture.RegisterFollower(t, b, protocol.UUID{22})
	testkit.Eventually(t, "the follower to join the ISR", func() bool {
		if store.Image().Topic("replicated").Partitions[0].InISR(2) {
			return true
		}
		r := f.Request(0, 0)
		r.Topics, r.MaxWaitMillis = nil, 10
		resp := f.Call(r).(*kmsg.FetchResponse)
		if resp.ErrorCode != 0 {
			t.Fatal("fetch: error", resp.ErrorCode)
		}
		f.SessionEpoch++
		return false
	}, testkit.Every(time.Millisecond))
}

// A follower may learn of a leader epoch before the leader does. Its fetch waits until the leader knows the epoch, and is
// not rejected.
func TestEarlyFollowerIsHeld(t *testing.T) {
	b, f := fixture.StartReplicated(t)
	store, ctx := inspect.Store(b), context.Background()
	if _, err := store.RegisterBroker(ctx, metadata.BrokerRegistration{ID: 3, Incarnation: protocol.UUID{3}, PreviousEpoch: -1}); err != nil {
		t.Fatal(err)
	}
	reassign := func(replicas ...int32) {
		t.Helper()
		r := metadata.Reassignment{TopicPartition: protocol.TopicPartition{Topic: "replicated"}, Replicas: replicas}
		result, err := store.AlterPartitionReassignments(ctx, metadata.AlterReassignments{Reassignments: []metadata.Reassignment{r}})
		if err != nil || result[0].Err != nil {
			t.Fatal(err, result)
		}
	}
	for attempt := int32(0); ; attempt++ {
		reassign(1, 2, 3)
		f.Send(f.Request(0, attempt+1))
		reassign() // cancelled, which begins the next leader epoch, with the same leader
		_, body, err := f.Receive()
		if err != nil {
			t.Fatal(err)
		}
		r := kmsg.NewPtrFetchResponse()
		r.SetVersion(17)
		if err := r.ReadFrom(body[1:]); err != nil {
			t.Fatal(err)
		}
		code := protocol.ErrorCode(r.Topics[0].Partitions[0].ErrorCode)
		if code == protocol.None {
			return
		}
		if code != protocol.ErrUnknownLeaderEpoch || attempt == 10 { // on a slow machine the hold may have been too short
			t.Fatalf("attempt %d: error %v", attempt, code)
		}
	}
}

func TestLeaderReportsWhereFollowerLogDiverges(t *testing.T) {
	_, f := fixture.StartReplicated(t)
	r := f.Request(5, 0)
	r.Topics[0].Partitions[0].LastFetchedEpoch = 0
	got := f.Call(r).(*kmsg.FetchResponse).Topics[0].Partitions[0]
	if got.DivergingEpoch.Epoch != 0 || got.DivergingEpoch.EndOffset != 0 || got.ErrorCode != 0 {
		t.Errorf("error %d, diverging epoch %+v", got.ErrorCode, got.DivergingEpoch)
	}
}

func TestConsumerIsSentToTheFollowerInItsRack(t *testing.T) {
	b, f := fixture.StartReplicated(t, "broker.rack=far", readFromFollowers)
	f.Fetch(0)
	for rack, want := range map[string]int32{"near": 2, "far": -1, "other": -1} {
		r := fixture.FetchRequest("replicated", 0)
		r.SetVersion(12)
		r.Rack, r.MaxWaitMillis = rack, 0
		if got := fixture.Dial(t, b).Call(r).(*kmsg.FetchResponse).Topics[0].Partitions[0].PreferredReadReplica; got != want {
			t.Errorf("a consumer in rack %s is sent to broker %d, want %d", rack, got, want)
		}
	}
}

// The follower names only partitions whose state has changed. It also gets the records that had no room in the last
// response, and those that are appended later.
func TestFollowerGetsAllPartitionsOfItsSession(t *testing.T) {
	const partitions, rounds = 5, 3
	b, f := fixture.StartReplicatedPartitions(t, partitions)
	producer := fixture.Dial(t, b)
	var have [partitions]int64
	changed := []int32{0, 1, 2, 3, 4}
	for round := int64(1); round <= rounds; round++ {
		for n := range int32(partitions) {
			produce := kmsg.NewPtrProduceRequest()
			produce.SetVersion(8)
			produce.Acks, produce.TimeoutMillis = 1, 10_000
			topic, p := kmsg.NewProduceRequestTopic(), kmsg.NewProduceRequestTopicPartition()
			topic.Topic, p.Partition, p.Records = "replicated", n, fixture.OneRecord(t, "k", "v")
			topic.Partitions = append(topic.Partitions, p)
			produce.Topics = append(produce.Topics, topic)
			if code := producer.Call(produce).(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode; code != 0 {
				t.Fatal("produce: error", code)
			}
		}
		for have != [partitions]int64{round, round, round, round, round} {
			r := f.Request(0, 0)
			r.MaxBytes = 100 // room for one batch
			template := r.Topics[0].Partitions[0]
			r.Topics[0].Partitions = nil
			for _, n := range changed {
				p := template
				p.Partition, p.FetchOffset = n, have[n]
				r.Topics[0].Partitions = append(r.Topics[0].Partitions, p)
			}
			if len(changed) == 0 {
				r.Topics = nil
			}
			changed = nil
			resp := f.Call(r).(*kmsg.FetchResponse)
			if resp.ErrorCode != 0 {
				t.Fatal("fetch: error", resp.ErrorCode)
			}
			f.Session, f.SessionEpoch = resp.SessionID, f.SessionEpoch+1
			for _, topic := range resp.Topics {
				for _, p := range topic.Partitions {
					if len(p.RecordBatches) > 0 {
						have[p.Partition]++
						changed = append(changed, p.Partition)
					}
				}
			}
		}
	}
}

// A follower may learn of a new topic before the leader does. The partition is rejected once, but stays in the session.
func TestFollowerOfATopicThatTheLeaderHearsOfLater(t *testing.T) {
	b, f := fixture.StartReplicated(t)
	request := func(topics ...kmsg.FetchRequestTopic) *kmsg.FetchResponse {
		r := fixture.FetchRequest("", 0)
		r.SetVersion(12)
		r.ReplicaID, r.MaxWaitMillis, r.MinBytes, r.MaxBytes = 2, 30_000, 1, 1<<20
		r.SessionID, r.SessionEpoch, r.Topics = f.Session, f.SessionEpoch, topics
		resp := f.Call(r).(*kmsg.FetchResponse)
		if resp.ErrorCode != 0 {
			t.Fatal(protocol.ErrorCode(resp.ErrorCode))
		}
		f.Session, f.SessionEpoch = resp.SessionID, f.SessionEpoch+1
		return resp
	}
	topicNamed := func(name string) kmsg.FetchRequestTopic {
		p := kmsg.NewFetchRequestTopicPartition()
		p.PartitionMaxBytes = 1 << 20
		return kmsg.FetchRequestTopic{Topic: name, Partitions: []kmsg.FetchRequestTopicPartition{p}}
	}
	resp := request(topicNamed("replicated"), topicNamed("later"))
	rejected := false
	for _, topic := range resp.Topics {
		rejected = rejected || (topic.Topic == "later" && topic.Partitions[0].ErrorCode != 0)
	}
	if !rejected {
		t.Fatalf("%+v", resp.Topics)
	}
	created, err := inspect.Store(b).CreateTopics(context.Background(), metadata.CreateTopics{Topics: []metadata.NewTopic{{
		Name: "later", Partitions: -1, ReplicationFactor: -1, Assignments: []metadata.ReplicaAssignment{{Brokers: []int32{1, 2}}},
	}}})
	if err != nil || created[0].Err != nil {
		t.Fatal(err, created)
	}
	produced, producer := make(chan struct{}), fixture.Dial(t, b)
	go func() {
		defer close(produced)
		producer.ProduceTo("later", 1)
	}()
	for range 100 {
		for _, topic := range request().Topics {
			if topic.Topic == "later" && len(topic.Partitions[0].RecordBatches) > 0 {
				next := topicNamed("later")
				next.Partitions[0].FetchOffset = 1
				request(next)
				<-produced
				return
			}
		}
	}
	t.Error("the follower gets no records")
}

// A partition may leave the broker and come back before a follower knows either. The session of the follower continues,
// and the follower gets the records that are appended later.
func TestFollowerOfAPartitionThatCameBack(t *testing.T) {
	b, f := fixture.StartReplicated(t)
	store, ctx := inspect.Store(b), context.Background()
	state := func() *metadata.Partition { return store.Image().Topic("replicated").Partitions[0] }
	fetch := func(topics ...kmsg.FetchRequestTopic) *kmsg.FetchResponse {
		t.Helper()
		r := f.Request(0, state().LeaderEpoch)
		r.MaxWaitMillis = 10
		if topics == nil {
			r.Topics = nil
		}
		resp := f.Call(r).(*kmsg.FetchResponse)
		if resp.ErrorCode != 0 {
			t.Fatal("fetch:", protocol.ErrorCode(resp.ErrorCode))
		}
		f.Session, f.SessionEpoch = resp.SessionID, f.SessionEpoch+1
		return resp
	}
	named := f.Request(0, 0).Topics[0]
	fetch(named)
	reassign := func(replicas ...int32) {
		t.Helper()
		r := metadata.Reassignment{TopicPartition: protocol.TopicPartition{Topic: "replicated"}, Replicas: replicas}
		result, err := store.AlterPartitionReassignments(ctx, metadata.AlterReassignments{Reassignments: []metadata.Reassignment{r}})
		if err != nil || result[0].Err != nil {
			t.Fatal(err, result)
		}
	}
	reassign(2)
	reassign(1, 2)
	change := metadata.ISRChange{TopicID: f.TopicID, LeaderEpoch: state().LeaderEpoch, PartitionEpoch: state().PartitionEpoch,
		ISR: []metadata.ISRMember{{Broker: 2, Epoch: -1}, {Broker: 1, Epoch: -1}}}
	altered, err := store.AlterPartition(ctx, metadata.AlterPartition{Broker: 2, Epoch: f.Epoch, Partitions: []metadata.ISRChange{change}})
	if err != nil || altered[0].Err != nil {
		t.Fatal(err, altered)
	}
	elected, err := store.ElectLeaders(ctx, metadata.ElectLeaders{Type: metadata.ElectPreferred, Partitions: []protocol.TopicPartition{{Topic: "replicated"}}})
	if err != nil || elected[0].Err != nil || state().Leader != 1 {
		t.Fatal(err, elected, state())
	}

	fetch(named)
	produced := make(chan struct{})
	go func() {
		defer close(produced)
		fixture.Dial(t, b).ProduceTo("replicated", 1)
	}()
	defer func() { <-produced }()
	hasRecords := func() bool {
		resp := fetch()
		return len(resp.Topics) > 0 && len(resp.Topics[0].Partitions[0].RecordBatches) > 0
	}
	if err := testkit.Poll(t.Context(), "the follower to get records", hasRecords); err != nil {
		t.Error(err)
	}
	r := f.Request(1, state().LeaderEpoch)
	r.MaxWaitMillis = 10
	f.Call(r)
}

// A reader whose epoch has diverged gets the diverging epoch and its end offset, without records. The list of aborted
// transactions is null.
func TestADivergingEpochComesWithoutAbortedTransactions(t *testing.T) {
	b := brokertest.Start(t)
	id := fixture.NewTopic(t, b, "diverged")
	w := fixture.Dial(t, b)
	w.ProduceTo("diverged", 3)
	for version := int16(12); version <= 16; version++ {
		req := fixture.FetchVersion(version, "diverged", id)
		p := &req.Topics[0].Partitions[0]
		p.FetchOffset, p.LastFetchedEpoch = 9, 0
		got := w.Call(req).(*kmsg.FetchResponse).Topics[0].Partitions[0]
		if got.ErrorCode != 0 || got.DivergingEpoch.EndOffset != 3 || got.DivergingEpoch.Epoch != 0 {
			t.Fatalf("v%d: error %d, diverging %+v", version, got.ErrorCode, got.DivergingEpoch)
		}
		if got.AbortedTransactions != nil || len(got.RecordBatches) != 0 {
			t.Errorf("v%d: aborted transactions %v, %d bytes", version, got.AbortedTransactions, len(got.RecordBatches))
		}
	}
}

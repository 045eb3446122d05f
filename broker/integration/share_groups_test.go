package integration

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Members of a share group get each record once. They miss no record that is written after they have subscribed, although
// the group begins at the log end.
func TestShareGroupOfARealClient(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	producer := fixture.NewClient(t, b, kgo.DefaultProduceTopic("jobs"))
	write := func(from, to int) {
		for i := from; i < to; i++ {
			if err := producer.ProduceSync(ctx, kgo.StringRecord(fmt.Sprint(i))).FirstErr(); err != nil {
				t.Fatal(err)
			}
		}
	}
	write(0, 5) // before the group
	seen := make(chan string, 1000)
	for range 2 {
		member := fixture.NewClient(t, b, kgo.ConsumeTopics("jobs"), kgo.ShareGroup("workers"))
		go func() {
			for ctx.Err() == nil {
				member.PollFetches(ctx).EachRecord(func(r *kgo.Record) { seen <- string(r.Value) })
			}
		}()
	}
	fixture.WaitForShareMembers(t, b, "workers", 2)
	write(5, 100)
	got := map[string]int{}
	for len(got) < 95 {
		select {
		case v := <-seen:
			got[v]++
			if got[v] > 1 || (len(v) == 1 && v < "5") {
				t.Errorf("record %s came %d times", v, got[v])
			}
		case <-ctx.Done():
			t.Fatalf("%d records: %v", len(got), got)
		}
	}
}

// As in Apache Kafka, the first fetch of a share group returns records of one partition. The next fetch returns records of
// all other partitions, without waiting.
func TestFirstShareFetchHasRecordsOfOnePartition(t *testing.T) {
	b := brokertest.Start(t)
	const partitions = 4
	made, err := inspect.Store(b).CreateTopics(t.Context(), metadata.CreateTopics{Topics: []metadata.NewTopic{
		{Name: "jobs", Partitions: partitions, ReplicationFactor: 1}}})
	if err != nil || made[0].Err != nil {
		t.Fatal(err, made)
	}
	w := fixture.Dial(t, b)
	group, member := "workers", "AAAAAAAAAAAAAAAAAAAAAQ"
	find := kmsg.NewPtrFindCoordinatorRequest() // makes the offsets topic
	find.CoordinatorKey = group
	w.Call(find)
	join := kmsg.NewPtrShareGroupHeartbeatRequest()
	join.Version, join.GroupID, join.MemberID, join.SubscribedTopicNames = 1, group, member, []string{"jobs"}
	testkit.Eventually(t, "the coordinator to load", func() bool {
		return w.Call(join).(*kmsg.ShareGroupHeartbeatResponse).ErrorCode == 0
	})
	fixture.WaitForShareMembers(t, b, group, 1) // from here on the group has its offsets
	for i := int32(1); i < partitions; i++ {    // partition 0 stays empty
		produce := fixture.ProduceRequestOf("jobs", fixture.OneRecord(t, "k", "v"))
		produce.Topics[0].Partitions[0].Partition = i
		if code := w.Call(produce).(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode; code != 0 {
			t.Fatalf("produce: error %d", code)
		}
	}
	fetch := func(epoch int32) (from []int32) {
		req := kmsg.NewPtrShareFetchRequest()
		req.Version, req.GroupID, req.MemberID, req.ShareSessionEpoch = 1, &group, &member, epoch
		req.MaxWaitMillis, req.MinBytes, req.MaxBytes, req.MaxRecords, req.BatchSize = 60_000, 1, 1<<20, 100, 100
		if epoch == 0 {
			req.Topics = []kmsg.ShareFetchRequestTopic{{TopicID: made[0].ID}}
			for i := range int32(partitions) {
				req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.ShareFetchRequestTopicPartition{Partition: i})
			}
		}
		for _, topic := range w.Call(req).(*kmsg.ShareFetchResponse).Topics {
			for _, p := range topic.Partitions {
				if len(p.AcquiredRecords) > 0 {
					from = append(from, p.Partition)
				}
			}
		}
		return from
	}
	first := fetch(0)
	if len(first) != 1 {
		t.Fatalf("the first fetch has records of partitions %v, want one of them", first)
	}
	if next := fetch(1); len(next) != partitions-2 || slices.Contains(next, first[0]) {
		t.Errorf("after partition %d the next fetch has records of partitions %v, want the other %d", first[0], next, partitions-2)
	}
}

// A share fetch may name as many partitions as its size allows. Other requests must not wait long while the broker handles
// it.
func TestShareFetchOfManyPartitions(t *testing.T) {
	w := fixture.Dial(t, brokertest.Start(t))
	group, member := "workers", "AAAAAAAAAAAAAAAAAAAAAQ"
	req := kmsg.NewPtrShareFetchRequest()
	req.Version, req.GroupID, req.MemberID, req.MaxBytes, req.MaxRecords, req.BatchSize = 1, &group, &member, 1<<20, 100, 100
	req.Topics = []kmsg.ShareFetchRequestTopic{{TopicID: [16]byte{1}}}
	const partitions = 200_000
	for i := range int32(partitions) {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.ShareFetchRequestTopicPartition{Partition: i})
	}
	if topics := w.Call(req).(*kmsg.ShareFetchResponse).Topics; len(topics) != 1 || len(topics[0].Partitions) != partitions {
		t.Errorf("%d topics in the response", len(topics))
	}
}

// A small request can name the same share group, or a topic of it, very many times. The broker must not look up or delete
// all partitions each time.
func TestShareOffsetsOfWhatIsNamedAgainAndAgain(t *testing.T) {
	b := brokertest.Start(t)
	const partitions, times = 100, 20_000
	made, err := inspect.Store(b).CreateTopics(t.Context(), metadata.CreateTopics{Topics: []metadata.NewTopic{
		{Name: "jobs", Partitions: partitions, ReplicationFactor: 1}}})
	if err != nil || made[0].Err != nil {
		t.Fatal(err, made)
	}
	w := fixture.Dial(t, b)
	find := kmsg.NewPtrFindCoordinatorRequest() // makes the offsets topic
	find.CoordinatorKey = "g"
	w.Call(find)
	set := kmsg.NewPtrAlterShareGroupOffsetsRequest()
	set.GroupID, set.Topics = "g", []kmsg.AlterShareGroupOffsetsRequestTopic{{Topic: "jobs"}}
	for i := range int32(partitions) {
		set.Topics[0].Partitions = append(set.Topics[0].Partitions, kmsg.AlterShareGroupOffsetsRequestTopicPartition{Partition: i})
	}
	testkit.Eventually(t, "the share group's offsets to be set", func() bool {
		resp := w.Call(set).(*kmsg.AlterShareGroupOffsetsResponse)
		return resp.ErrorCode == 0 && resp.Topics[0].Partitions[partitions-1].ErrorCode == 0
	})

	describe := kmsg.NewPtrDescribeShareGroupOffsetsRequest()
	for range times {
		describe.Groups = append(describe.Groups, kmsg.DescribeShareGroupOffsetsRequestGroup{GroupID: "g"})
	}
	groups := w.Call(describe).(*kmsg.DescribeShareGroupOffsetsResponse).Groups
	if len(groups) != times || len(groups[1].Topics) != 1 || len(groups[1].Topics[0].Partitions) != partitions {
		t.Fatalf("%d groups, the second %+v", len(groups), groups[1])
	}
	if last := groups[times-1]; protocol.ErrorCode(last.ErrorCode) != protocol.ErrInvalidRequest || len(last.Topics) != 0 {
		t.Errorf("the last has %v and %d topics", protocol.ErrorCode(last.ErrorCode), len(last.Topics))
	}

	remove := kmsg.NewPtrDeleteShareGroupOffsetsRequest()
	remove.GroupID = "g"
	for range times {
		remove.Topics = append(remove.Topics, kmsg.DeleteShareGroupOffsetsRequestTopic{Topic: "jobs"})
	}
	removed := w.Call(remove).(*kmsg.DeleteShareGroupOffsetsResponse)
	if removed.ErrorCode != 0 || len(removed.Topics) != times || removed.Topics[times-1].ErrorCode != 0 || removed.Topics[times-1].TopicID != made[0].ID {
		t.Errorf("error %v, %d topics", protocol.ErrorCode(removed.ErrorCode), len(removed.Topics))
	}
}

// TestSharePartitionNamedManyTimesIsOneCall uses a group whose state another broker keeps. A partition that a request
// names many times must cause one call to that broker.
func TestSharePartitionNamedManyTimesIsOneCall(t *testing.T) {
	t.Parallel()
	const times = 5000
	brokers := brokertest.StartCluster(t, 2, "share.coordinator.state.topic.num.partitions=2")
	created, err := inspect.Store(brokers[0]).CreateTopics(t.Context(),
		metadata.CreateTopics{Topics: []metadata.NewTopic{{Name: "jobs", Partitions: 2, ReplicationFactor: 1}}})
	if err != nil || created[0].Err != nil {
		t.Fatal(err, created)
	}
	brokertest.AwaitMetadata(t, brokers...)
	calls := func(key int16) (n int64) {
		for _, b := range brokers {
			n += inspect.Broker(b).Sockets.Metrics.APIs[key].Requests()
		}
		return n
	}
	set := func(b *brokertest.Broker, times int) bool {
		req := kmsg.NewPtrAlterShareGroupOffsetsRequest()
		req.GroupID, req.Topics = "g", []kmsg.AlterShareGroupOffsetsRequestTopic{{Topic: "jobs"}}
		for i := range times {
			req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.AlterShareGroupOffsetsRequestTopicPartition{Partition: int32(i % 2), StartOffset: int64(i)})
		}
		resp := fixture.Dial(t, b).Call(req).(*kmsg.AlterShareGroupOffsetsResponse)
		return resp.ErrorCode == 0 && resp.Topics[0].Partitions[times-1].ErrorCode == 0
	}
	find := kmsg.NewPtrFindCoordinatorRequest() // makes the offsets topic
	find.CoordinatorKey = "g"
	fixture.Dial(t, brokers[0]).Call(find)
	var coordinator *brokertest.Broker
	testkit.Eventually(t, "the coordinator to set the offsets", func() bool {
		for _, b := range brokers {
			if set(b, 2) {
				coordinator = b
			}
		}
		return coordinator != nil
	})
	before := calls(protocol.KeyInitializeShareGroupState)
	if !set(coordinator, times) {
		t.Error("the offsets are not set")
	}
	if n := calls(protocol.KeyInitializeShareGroupState) - before; n > 2 {
		t.Errorf("%d requests to set two states", n)
	}
	before = calls(protocol.KeyReadShareGroupStateSummary)
	for _, b := range brokers { // one of them does not have the state
		req := kmsg.NewPtrDescribeShareGroupOffsetsRequest()
		req.Groups = []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: "g",
			Topics: []kmsg.DescribeShareGroupOffsetsRequestGroupTopic{{Topic: "jobs", Partitions: make([]int32, times)}}}}
		partitions := fixture.Dial(t, b).Call(req).(*kmsg.DescribeShareGroupOffsetsResponse).Groups[0].Topics[0].Partitions
		if len(partitions) != times || partitions[0].StartOffset != times-2 || partitions[times-1].StartOffset != times-2 {
			t.Errorf("%d partitions are described, the first as %+v, the last as %+v", len(partitions), partitions[0], partitions[times-1])
		}
	}
	if n := calls(protocol.KeyReadShareGroupStateSummary) - before; n != 1 {
		t.Errorf("%d requests to read a state at another broker, want 1", n)
	}
}

// The log has lost records that a group had already processed. The group gets the new records at the same offsets, even if
// no member reads for a while.
func TestShareGroupGoesBackToTheEndOfTheLog(t *testing.T) {
	r := fixture.StartShareReader(t, 5, 10)
	r.Fetch(0)
	r.Fetch(-1)
	r.Produce(10)
	if got := r.Fetch(0); len(got) != 1 || got[0].FirstOffset != 5 || got[0].LastOffset != 14 {
		t.Errorf("acquired %+v, want 5 to 14", got)
	}
}

// A power failure, or the election of a leader that was behind, can remove records that a share group has processed. The
// new records at their offsets are delivered.
func TestShareGroupGoesOnWhereTheLogHasLostItsEnd(t *testing.T) {
	r := fixture.StartShareReader(t, 10, 0)
	state := kmsg.NewPtrWriteShareGroupStateRequest()
	state.GroupID, state.Topics = r.Group,
		[]kmsg.WriteShareGroupStateRequestTopic{{TopicID: r.TopicID, Partitions: []kmsg.WriteShareGroupStateRequestTopicPartition{{
			StateEpoch: 100, StateBatches: []kmsg.WriteShareGroupStateRequestTopicPartitionStateBatch{{FirstOffset: 5,
				LastOffset: 19, DeliveryState: 2, DeliveryCount: 1}}}}}}
	if p := r.Call(state).(*kmsg.WriteShareGroupStateResponse).Topics[0].Partitions[0]; p.ErrorCode != 0 {
		t.Fatalf("WriteShareGroupState: %d", p.ErrorCode)
	}
	if got := r.Fetch(0); len(got) != 1 || got[0].FirstOffset != 0 || got[0].LastOffset != 4 {
		t.Fatalf("acquired %+v, want 0 to 4", got)
	}
	if got := r.Fetch(1); len(got) != 0 {
		t.Fatalf("acquired %+v, want nothing", got)
	}
	r.Produce(1)
	if got := r.Fetch(2); len(got) != 1 || got[0].FirstOffset != 10 {
		t.Errorf("acquired %+v, want 10", got)
	}
}

// The offsets of a group are changed while a member that has left still has an open session. The next member begins at the
// new offsets, also if the partition leader and the coordinator of its state are different brokers.
func TestShareOffsetsAreSetWhileASessionIsOpen(t *testing.T) {
	t.Parallel()
	brokers := brokertest.StartCluster(t, 3)
	const partitions = 6
	made, err := inspect.Store(brokers[0]).CreateTopics(t.Context(),
		metadata.CreateTopics{Topics: []metadata.NewTopic{{Name: "jobs", Partitions: partitions, ReplicationFactor: 1}}})
	if err != nil || made[0].Err != nil {
		t.Fatal(err, made)
	}
	brokertest.AwaitMetadata(t, brokers...)
	var wires []*fixture.Wire
	for _, b := range brokers {
		wires = append(wires, fixture.Dial(t, b))
	}
	for n := range int32(partitions) {
		produce := fixture.ProduceRequestOf("jobs", fixture.OneRecord(t, "k", "v"))
		produce.Topics[0].Partitions[0].Partition = n
		testkit.Eventually(t, "a successful produce", func() bool {
			return slices.ContainsFunc(wires, func(w *fixture.Wire) bool {
				return w.Call(produce).(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode == 0
			})
		})
	}
	group := "workers"
	find := kmsg.NewPtrFindCoordinatorRequest() // makes the offsets topic
	find.CoordinatorKey = group
	wires[0].Call(find)
	begin := func(offset int64) {
		set := kmsg.NewPtrAlterShareGroupOffsetsRequest()
		set.GroupID, set.Topics = group, []kmsg.AlterShareGroupOffsetsRequestTopic{{Topic: "jobs"}}
		for n := range int32(partitions) {
			set.Topics[0].Partitions = append(set.Topics[0].Partitions, kmsg.AlterShareGroupOffsetsRequestTopicPartition{Partition: n, StartOffset: offset})
		}
		testkit.Eventually(t, "the share group's offsets to be set", func() bool {
			return slices.ContainsFunc(wires, func(w *fixture.Wire) bool {
				resp := w.Call(set).(*kmsg.AlterShareGroupOffsetsResponse)
				return resp.ErrorCode == 0 &&
					!slices.ContainsFunc(resp.Topics[0].Partitions, func(p kmsg.AlterShareGroupOffsetsResponseTopicPartition) bool { return p.ErrorCode != 0 })
			})
		})
	}
	seen := map[int32]bool{}
	fetch := func(w *fixture.Wire, member string, epoch int32) {
		req := kmsg.NewPtrShareFetchRequest()
		req.Version, req.GroupID, req.MemberID, req.ShareSessionEpoch = 1, &group, &member, epoch
		req.MaxWaitMillis, req.MinBytes, req.MaxBytes, req.MaxRecords, req.BatchSize = 100, 1, 1<<20, 100, 100
		if epoch == 0 {
			req.Topics = []kmsg.ShareFetchRequestTopic{{TopicID: made[0].ID}}
			for n := range int32(partitions) {
				req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.ShareFetchRequestTopicPartition{Partition: n})
			}
		}
		for _, topic := range w.Call(req).(*kmsg.ShareFetchResponse).Topics {
			for _, p := range topic.Partitions {
				seen[p.Partition] = seen[p.Partition] || len(p.AcquiredRecords) > 0
			}
		}
	}
	begin(1)
	for _, w := range wires {
		fetch(w, "AAAAAAAAAAAAAAAAAAAAAQ", 0)
	}
	begin(0)
	for epoch := range int32(partitions + 1) {
		for _, w := range wires {
			fetch(w, "AAAAAAAAAAAAAAAAAAAAAg", epoch)
		}
	}
	for n := range int32(partitions) {
		if !seen[n] {
			t.Errorf("the record of partition %d is not delivered", n)
		}
	}
}

// A group without a start offset begins at the log end when it first reads a partition. Records that are produced after
// that are kept for the group, also while no member reads.
func TestShareGroupKeepsWhereItBegan(t *testing.T) {
	r := fixture.StartShareReader(t, 0, -1)
	r.Fetch(0)
	r.Fetch(-1)
	r.Produce(1)
	if len(r.Fetch(0)) != 1 {
		t.Error("the record that arrived while no member was fetching is not delivered")
	}
}

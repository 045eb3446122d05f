package broker_test

import (
	"slices"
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

// A group is deleted and created again while a former member holds records. The new group begins at its own offset, whether
// its first member comes before the former one gives the records back or after. Another broker keeps the state.
func TestRecreatedShareGroupBeginsAtItsOwnOffset(t *testing.T) {
	t.Parallel()
	brokers := brokertest.StartCluster(t, 2, "share.coordinator.state.topic.num.partitions=1", "offsets.topic.num.partitions=1")
	made, err := inspect.Store(brokers[0]).CreateTopics(t.Context(),
		metadata.CreateTopics{Topics: []metadata.NewTopic{{Name: "jobs", Partitions: -1, ReplicationFactor: -1,
			Assignments: []metadata.ReplicaAssignment{{Partition: 0, Brokers: []int32{1}}, {Partition: 1, Brokers: []int32{2}}}}}})
	if err != nil || made[0].Err != nil {
		t.Fatal(err, made)
	}
	brokertest.AwaitMetadata(t, brokers...)
	wires := []*fixture.Wire{fixture.Dial(t, brokers[0]), fixture.Dial(t, brokers[1])}
	atAny := func(f func(w *fixture.Wire) bool) {
		t.Helper()
		testkit.Eventually(t, "a broker to accept the request", func() bool { return slices.ContainsFunc(wires, f) }, testkit.Every(20*time.Millisecond))
	}
	for n := range int32(10) {
		produce := fixture.ProduceRequestOf("jobs", fixture.OneRecord(t, "k", "v"))
		produce.Topics[0].Partitions[0].Partition = n % 2
		atAny(func(w *fixture.Wire) bool {
			return w.Call(produce).(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode == 0
		})
	}
	wires[0].Call(&kmsg.FindCoordinatorRequest{CoordinatorKey: "g"}) // makes the offsets topic
	for _, group := range []string{"held", "released", "added"} {
		begin := func(offset int64) {
			set := &kmsg.AlterShareGroupOffsetsRequest{GroupID: group, Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{{Topic: "jobs",
				Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{Partition: 0, StartOffset: offset}, {Partition: 1, StartOffset: offset}}}}}
			atAny(func(w *fixture.Wire) bool {
				resp := w.Call(set).(*kmsg.AlterShareGroupOffsetsResponse)
				return resp.ErrorCode == 0 && resp.Topics[0].Partitions[0].ErrorCode == 0 && resp.Topics[0].Partitions[1].ErrorCode == 0
			})
		}
		// fetch returns the first offset that a member acquires in the partition that a broker leads.
		fetch := func(n int32, member string, epoch int32) int64 {
			req := &kmsg.ShareFetchRequest{Version: 1, GroupID: &group, MemberID: &member, ShareSessionEpoch: epoch,
				MaxWaitMillis: 20_000, MinBytes: 1, MaxBytes: 1 << 20, MaxRecords: 1,
				Topics: []kmsg.ShareFetchRequestTopic{{TopicID: made[0].ID, Partitions: []kmsg.ShareFetchRequestTopicPartition{{Partition: n}}}}}
			if group == "added" { // the partition joins a session that is already open
				wires[n].Call(&kmsg.ShareFetchRequest{Version: 1, GroupID: &group, MemberID: &member})
				req.ShareSessionEpoch = 1
			}
			for _, topic := range wires[n].Call(req).(*kmsg.ShareFetchResponse).Topics {
				if got := topic.Partitions[0].AcquiredRecords; len(got) > 0 {
					return got[0].FirstOffset
				}
			}
			return -1
		}
		begin(3)
		brokertest.AwaitMetadata(t, brokers...)
		for n := range int32(2) {
			testkit.Eventually(t, "records of the former topic", func() bool { return fetch(n, "former", 0) >= 3 }, testkit.Every(20*time.Millisecond))
		}
		atAny(func(w *fixture.Wire) bool {
			return w.Call(&kmsg.DeleteGroupsRequest{Groups: []string{group}}).(*kmsg.DeleteGroupsResponse).Groups[0].ErrorCode == int16(protocol.None)
		})
		begin(1)
		for n := range int32(2) {
			if group == "released" {
				before := inspect.Broker(brokers[n]).SharedPartitions()
				fetch(n, "former", -1)
				testkit.Eventually(t, "the share partition to be dropped", func() bool { return inspect.Broker(brokers[n]).SharedPartitions() < before })
			}
			offset := int64(-1)
			testkit.Eventually(t, "records of the new topic", func() bool { offset = fetch(n, "next", 0); return offset >= 0 }, testkit.Every(20*time.Millisecond))
			if offset != 1 {
				t.Errorf("group %s begins to read partition %d at offset %d, want 1", group, n, offset)
			}
		}
	}
}

// A member may acknowledge records of a partition that it no longer reads. The broker must not keep state for the
// partition because of that.
func TestAcknowledgementOfAnUnreadPartitionLeavesNothing(t *testing.T) {
	b := brokertest.Start(t)
	made, err := inspect.Store(b).CreateTopics(t.Context(),
		metadata.CreateTopics{Topics: []metadata.NewTopic{{Name: "jobs", Partitions: 1, ReplicationFactor: 1}}})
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
	fixture.WaitForShareMembers(t, b, group, 1)
	open := kmsg.NewPtrShareFetchRequest()
	open.Version, open.GroupID, open.MemberID = 1, &group, &member
	if code := w.Call(open).(*kmsg.ShareFetchResponse).ErrorCode; code != 0 {
		t.Fatalf("ShareFetch: %d", code)
	}
	ack := kmsg.NewPtrShareAcknowledgeRequest()
	ack.Version, ack.GroupID, ack.MemberID, ack.ShareSessionEpoch = 1, &group, &member, 1
	ack.Topics = []kmsg.ShareAcknowledgeRequestTopic{{TopicID: made[0].ID, Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{{
		AcknowledgementBatches: []kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{{AcknowledgeTypes: []int8{1}}}}}}}
	resp := w.Call(ack).(*kmsg.ShareAcknowledgeResponse)
	if len(resp.Topics) != 1 || resp.Topics[0].Partitions[0].ErrorCode == 0 {
		t.Fatalf("%+v", resp)
	}
	if n := inspect.Broker(b).SharedPartitions(); n != 0 {
		t.Errorf("%d partitions are remembered", n)
	}
}

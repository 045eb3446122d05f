package integration

import (
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A topic gets another partition, and a record is written to it between two heartbeats of a share group's member.
func TestShareGroupGetsFirstRecordsOfAnAddedPartition(t *testing.T) {
	b := brokertest.Start(t)
	store := inspect.Store(b)
	made, err := store.CreateTopics(t.Context(), metadata.CreateTopics{Topics: []metadata.NewTopic{{Name: "jobs", Partitions: 1, ReplicationFactor: 1}}})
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
	waitForPartitions := func(count int) {
		testkit.Eventually(t, "the partitions to be assigned", func() bool {
			a := w.Call(join).(*kmsg.ShareGroupHeartbeatResponse).Assignment
			return a != nil && len(a.TopicPartitions) == 1 && len(a.TopicPartitions[0].Partitions) == count
		}, testkit.Every(20*time.Millisecond))
	}
	waitForPartitions(1)

	grown, err := store.CreatePartitions(t.Context(), metadata.CreatePartitions{Topics: []metadata.NewPartitions{{Topic: "jobs", Count: 2}}})
	if err != nil || grown[0].Err != nil {
		t.Fatal(err, grown)
	}
	produce := fixture.ProduceRequestOf("jobs", fixture.OneRecord(t, "k", "v"))
	produce.Topics[0].Partitions[0].Partition = 1
	if code := w.Call(produce).(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode; code != 0 {
		t.Fatalf("produce: error %d", code)
	}
	waitForPartitions(2)

	fetch := kmsg.NewPtrShareFetchRequest()
	fetch.Version, fetch.GroupID, fetch.MemberID, fetch.MaxBytes, fetch.MaxRecords, fetch.BatchSize = 1, &group, &member, 1<<20, 100, 100
	fetch.Topics = []kmsg.ShareFetchRequestTopic{{TopicID: made[0].ID, Partitions: []kmsg.ShareFetchRequestTopicPartition{{Partition: 1}}}}
	if p := w.Call(fetch).(*kmsg.ShareFetchResponse).Topics[0].Partitions[0]; len(p.AcquiredRecords) != 1 {
		t.Errorf("the record is not delivered: error %d, acquired %+v", p.ErrorCode, p.AcquiredRecords)
	}
}

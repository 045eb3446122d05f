package brokertest

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/testkit"
)

// The test is in this package because only here can the brokers of a cluster have different racks.
func TestConsumersGetPartitionsOfTheirRacksAfterTheInterval(t *testing.T) {
	brokers := StartCluster(t, 2, "offsets.topic.num.partitions=1", "group.consumer.assignment.interval.ms=600000",
		"group.consumer.session.timeout.ms=3600000", "group.consumer.max.session.timeout.ms=3600000", "group.consumer.max.assignment.interval.ms=600000")
	for i, b := range brokers {
		b.options = append(b.options, fmt.Sprint("broker.rack=rack-", i+1))
		b.Restart()
	}
	client, err := brokers[0].client()
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	replicas := []int32{2, 1, 1, 2, 1, 2}
	topic := kmsg.CreateTopicsRequestTopic{Topic: "orders", NumPartitions: -1, ReplicationFactor: -1}
	for p, id := range replicas {
		topic.ReplicaAssignment = append(topic.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(p), Replicas: []int32{id}})
	}
	created, err := (&kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{topic}, TimeoutMillis: 60_000}).RequestWith(t.Context(), client)
	if err != nil || created.Topics[0].ErrorCode != 0 {
		t.Fatal(created, err)
	}
	AwaitMetadata(t, brokers...)

	join := func(rack string) {
		req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		req.Group, req.MemberID, req.RackID, req.RebalanceTimeoutMillis = "g", rack, &rack, 3_600_000
		req.SubscribedTopicNames, req.Topics = []string{"orders"}, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		testkit.Eventually(t, "a successful heartbeat", func() error {
			resp, err := req.RequestWith(t.Context(), client)
			if err != nil {
				return err
			}
			return kerr.ErrorForCode(resp.ErrorCode)
		}, testkit.Within(awaitTimeout))
	}
	describe := func() kmsg.ConsumerGroupDescribeResponseGroup {
		resp, err := (&kmsg.ConsumerGroupDescribeRequest{Groups: []string{"g"}}).RequestWith(t.Context(), client)
		if err != nil || len(resp.Groups[0].Members) != 2 {
			t.Fatal(resp, err)
		}
		return resp.Groups[0]
	}
	join("rack-1")
	join("rack-2")
	if g := describe(); g.State != "Assigning" || g.Epoch != g.AssignmentEpoch+1 {
		t.Errorf("within the interval the group is %s in epoch %d, with an assignment of epoch %d", g.State, g.Epoch, g.AssignmentEpoch)
	}
	brokers[0].Advance(10 * time.Minute)
	join("rack-2")
	for i, m := range describe().Members {
		got := m.TargetAssignment.TopicPartitions
		if len(got) != 1 || slices.ContainsFunc(got[0].Partitions, func(p int32) bool { return replicas[p] != int32(i+1) }) {
			t.Errorf("the member in %s has %v; the partitions are on the brokers %v", m.MemberID, got, replicas)
		}
	}
}

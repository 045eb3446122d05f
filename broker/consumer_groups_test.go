package broker_test

import (
	"testing"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Most members ask for no assignor and get the first one of group.consumer.assignors. An application that joins two topics
// by partition number needs "range".
func TestConfiguredAssignorIsTheDefault(t *testing.T) {
	b := brokertest.Start(t, "group.consumer.assignors=range")
	w := fixture.Dial(t, b)
	find := kmsg.NewPtrFindCoordinatorRequest() // makes the offsets topic
	find.CoordinatorKey = "joiners"
	w.Call(find)
	for _, topic := range []string{"orders", "payments"} {
		w.Call(fixture.ProduceRequestOf(topic, fixture.OneRecord(t, "k", "v")))
	}
	join := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	join.Version, join.Group, join.MemberID, join.RebalanceTimeoutMillis = 1, "joiners", "a", 60_000
	join.SubscribedTopicNames, join.Topics = []string{"orders", "payments"}, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	testkit.Eventually(t, "the member to join", func() bool {
		return w.Call(join).(*kmsg.ConsumerGroupHeartbeatResponse).ErrorCode == 0
	})
	describe := kmsg.NewPtrConsumerGroupDescribeRequest()
	describe.Groups = []string{"joiners"}
	if g := w.Call(describe).(*kmsg.ConsumerGroupDescribeResponse).Groups[0]; g.AssignorName != "range" {
		t.Errorf("group.consumer.assignors=range, and the group's assignor is %q", g.AssignorName)
	}
}

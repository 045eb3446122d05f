package broker_test

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
)

// Most members ask for no assignor and get the first one of group.consumer.assignors. An application that joins two topics
// by partition number needs "range".
func TestConfiguredAssignorIsTheDefault(t *testing.T) {
	b := brokertest.Start(t, "group.consumer.assignors=range")
	w := dial(t, b)
	find := kmsg.NewPtrFindCoordinatorRequest() // makes the offsets topic
	find.CoordinatorKey = "joiners"
	w.call(find)
	for _, topic := range []string{"orders", "payments"} {
		w.call(produceRequestOf(topic, oneRecord(t, "k", "v")))
	}
	join := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	join.Version, join.Group, join.MemberID, join.RebalanceTimeoutMillis = 1, "joiners", "a", 60_000
	join.SubscribedTopicNames, join.Topics = []string{"orders", "payments"}, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	testkit.Eventually(t, "the member to join", func() bool {
		return w.call(join).(*kmsg.ConsumerGroupHeartbeatResponse).ErrorCode == 0
	})
	describe := kmsg.NewPtrConsumerGroupDescribeRequest()
	describe.Groups = []string{"joiners"}
	if g := w.call(describe).(*kmsg.ConsumerGroupDescribeResponse).Groups[0]; g.AssignorName != "range" {
		t.Errorf("group.consumer.assignors=range, and the group's assignor is %q", g.AssignorName)
	}
}

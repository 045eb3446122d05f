package broker_test

import (
	"testing"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The response to a rejected member has no protocol: null from v7 on, an empty string before.
func TestARejectedJoinNamesNoProtocol(t *testing.T) {
	b := brokertest.Start(t)
	w := fixture.Dial(t, b)
	find := kmsg.NewPtrFindCoordinatorRequest()
	find.CoordinatorKey = "rejected"
	testkit.Eventually(t, "the offsets topic to be created", func() bool { return w.Call(find).(*kmsg.FindCoordinatorResponse).ErrorCode == 0 })
	for version := range int16(10) {
		req := kmsg.NewPtrJoinGroupRequest()
		req.SetVersion(version)
		req.Group, req.MemberID, req.ProtocolType = "rejected", "nobody-knows", "consumer"
		req.SessionTimeoutMillis, req.RebalanceTimeoutMillis = 10_000, 10_000
		p := kmsg.NewJoinGroupRequestProtocol()
		p.Name = "range"
		req.Protocols = append(req.Protocols, p)
		resp := w.Call(req).(*kmsg.JoinGroupResponse)
		if protocol.ErrorCode(resp.ErrorCode) != protocol.ErrUnknownMemberID || resp.Generation != -1 {
			t.Fatalf("v%d: error %d, generation %d", version, resp.ErrorCode, resp.Generation)
		}
		switch {
		case version >= 7 && resp.Protocol != nil:
			t.Errorf("v%d: the protocol is %q", version, *resp.Protocol)
		case version < 7 && (resp.Protocol == nil || *resp.Protocol != ""):
			t.Errorf("v%d: the protocol is %v", version, resp.Protocol)
		}
	}
}

// The fields of rejections besides the error code. TestConformanceSecured found them.
func TestDenialsHaveApachesForm(t *testing.T) {
	b := brokertest.Start(t, fixture.AuthorizerOption)
	fixture.NewTopic(t, b, "hidden")
	w := fixture.Dial(t, b)
	find := kmsg.NewPtrFindCoordinatorRequest()
	find.SetVersion(3)
	find.CoordinatorKey = "g"
	if resp := w.Call(find).(*kmsg.FindCoordinatorResponse); resp.ErrorMessage == nil || *resp.ErrorMessage != "Group authorization failed." {
		t.Errorf("FindCoordinator: %+v", resp)
	}
	join := kmsg.NewPtrJoinGroupRequest()
	join.SetVersion(7)
	join.Group = "g"
	if resp := w.Call(join).(*kmsg.JoinGroupResponse); resp.Protocol != nil {
		t.Errorf("JoinGroup: %+v", resp)
	}
	list := kmsg.NewPtrListPartitionReassignmentsRequest()
	lt := kmsg.NewListPartitionReassignmentsRequestTopic()
	lt.Topic, lt.Partitions = "hidden", []int32{0}
	list.Topics = append(list.Topics, lt)
	if resp := w.Call(list).(*kmsg.ListPartitionReassignmentsResponse); resp.ErrorCode != int16(protocol.ErrClusterAuthorizationFailed) ||
		len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		t.Errorf("ListPartitionReassignments: %+v", resp)
	}
	if _, err := inspect.Store(b).CreateACLs(t.Context(), []metadata.ACL{{ResourceType: 2, ResourceName: "hidden", PatternType: 3,
		Principal: "User:ANONYMOUS", Host: "*", Operation: 8, Permission: 3}}); err != nil {
		t.Fatal(err)
	}
	del := kmsg.NewPtrDeleteTopicsRequest()
	del.SetVersion(6)
	dt := kmsg.NewDeleteTopicsRequestTopic()
	dt.Topic = kmsg.StringPtr("hidden")
	del.Topics = append(del.Topics, dt)
	if resp := w.Call(del).(*kmsg.DeleteTopicsResponse); resp.Topics[0].ErrorCode != int16(protocol.ErrTopicAuthorizationFailed) ||
		resp.Topics[0].TopicID != [16]byte{} {
		t.Errorf("DeleteTopics: %+v", resp)
	}
}

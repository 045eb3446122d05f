package broker_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/trafficapi"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Request implements kmsg.Requestor, for the methods of our own API.
func (u grantedUser) Request(_ context.Context, req kmsg.Request) (kmsg.Response, error) {
	return u.Call(req), nil
}

// rowOf returns what the table of clients has about the connection with a client id.
func (b *manyUsers) rowOf(u grantedUser, clientID string) trafficapi.Client {
	b.t.Helper()
	for _, c := range inspect.Broker(b.Broker).Clients.Clients(time.Now()) {
		if c.Principal == u.principal && c.ClientID == clientID {
			return c
		}
	}
	b.t.Fatalf("%s has no row for %s", u.principal, clientID)
	return trafficapi.Client{}
}

// heartbeatSender sends a heartbeat of the only member of a group. topics is nil if the subscription has not changed.
type heartbeatSender func(u grantedUser, group string, epoch int32, topics []string) (code int16, nextEpoch int32)

func sendConsumerHeartbeat(u grantedUser, group string, epoch int32, topics []string) (int16, int32) {
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.Version, req.Group, req.MemberID, req.MemberEpoch, req.SubscribedTopicNames = 1, group, "AAAAAAAAAAAAAAAAAAAAAQ", epoch, topics
	if epoch == 0 {
		req.RebalanceTimeoutMillis, req.Topics = 60_000, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	}
	resp := u.Call(req).(*kmsg.ConsumerGroupHeartbeatResponse)
	return resp.ErrorCode, max(epoch, resp.MemberEpoch)
}

func sendShareHeartbeat(u grantedUser, group string, epoch int32, topics []string) (int16, int32) {
	req := &kmsg.ShareGroupHeartbeatRequest{Version: 1, GroupID: group, MemberID: "AAAAAAAAAAAAAAAAAAAAAQ", MemberEpoch: epoch, SubscribedTopicNames: topics}
	resp := u.Call(req).(*kmsg.ShareGroupHeartbeatResponse)
	return resp.ErrorCode, max(epoch, resp.MemberEpoch)
}

// joinByHeartbeat makes a user the member of a group that subscribes to the topic orders.
func joinByHeartbeat(u grantedUser, send heartbeatSender, group string) (epoch int32) {
	u.T.Helper()
	u.Call(&kmsg.FindCoordinatorRequest{CoordinatorKey: group}) // creates the offsets topic
	testkit.Eventually(u.T, "the member to join "+group, func() bool {
		var code int16
		code, epoch = send(u, group, 0, []string{"orders"})
		return code == 0
	})
	return epoch
}

// The failures of nodes are left out of the notices. A client must not hide there by taking the client id of a broker.
func TestClientCountsAsANodeOnlyWithClusterAction(t *testing.T) {
	b := startWithManyUsers(t)
	for op, want := range map[acl.Operation]bool{acl.Alter: false, acl.ClusterAction: true} {
		u := b.userWith(grantOf{op, acl.Cluster()})
		callWithClientID(u.Wire, "broker-2", &kmsg.MetadataRequest{Version: 1})
		if got := b.rowOf(u, "broker-2").IsNode; got != want {
			t.Errorf("with %v, the client counts as a node: %v", op, got)
		}
	}
}

// A client can read its own last error. If that said that a hidden topic is missing, the client could find out which ones exist.
func TestLastErrorNamesAMissingTopicOnlyWithDescribe(t *testing.T) {
	b := startWithManyUsers(t)
	fixture.CreateTopic(t, b.Broker, "orders")
	for kind, send := range map[string]heartbeatSender{"consumer": sendConsumerHeartbeat, "share": sendShareHeartbeat} {
		for missing, want := range map[string]bool{"hidden": false, "visible": true} {
			group := kind + "-" + missing
			u := b.userWith(grantOf{acl.Read, acl.Group(group)}, grantOf{acl.Describe, acl.Topic("orders")}, grantOf{acl.Describe, acl.Topic("visible")})
			_, epoch := send(u, group, joinByHeartbeat(u, send, group), []string{"orders", missing})

			// The denial replaces the last error. The next heartbeat succeeds, and a remembered missing topic would replace it again.
			if code, _ := send(u, group, epoch, nil); code != 0 {
				t.Fatalf("%s: %v", group, protocol.ErrorCode(code))
			}
			got := b.rowOf(u, "test").LastError
			if saysMissing := got != nil && got.Code == "UNKNOWN_TOPIC_OR_PARTITION"; saysMissing != want {
				t.Errorf("%s: the last error is %+v", group, got)
			}
		}
	}
}

func TestGroupActivityHasOnlyWhatTheCallerMayDescribe(t *testing.T) {
	b := startWithManyUsers(t)
	fixture.CreateTopic(t, b.Broker, "orders")
	group, topic, cluster := grantOf{acl.Describe, acl.Group("billing")}, grantOf{acl.Describe, acl.Topic("orders")}, grantOf{acl.Describe, acl.Cluster()}
	joinByHeartbeat(b.userWith(grantOf{acl.Read, group.resource}, topic), sendConsumerHeartbeat, "billing")
	for _, tt := range []struct {
		granted                []grantOf
		want                   error
		principals, partitions int
	}{
		{[]grantOf{topic, cluster}, kerr.GroupAuthorizationFailed, 0, 0},
		{[]grantOf{group}, nil, 0, 0},
		{[]grantOf{group, cluster}, nil, 1, 0},
		{[]grantOf{group, topic}, nil, 0, 1},
	} {
		got, err := adminapi.DescribeGroupActivity.Call(t.Context(), b.userWith(tt.granted...), adminapi.Group{ID: "billing"})
		if !errors.Is(err, tt.want) || len(got.Principals) != tt.principals || len(got.Partitions) != tt.partitions {
			t.Errorf("with %v: %+v, %v", tt.granted, got, err)
		}
	}
}

// A share group has acquired the only record, and has not finished it. The lag at the end of the log is 0, unless the leader takes
// that record into account. It does so only for a caller that may describe the group.
func TestLagRevealsUnfinishedRecordsOnlyWithDescribeOnTheShareGroup(t *testing.T) {
	reader := fixture.StartShareReader(t, 1, 0, append([]string{fixture.AuthorizerOption, "super.users=User:ANONYMOUS"}, smallInternalTopics...)...)
	testkit.Eventually(t, "the record to be acquired", func() bool { return len(reader.Fetch(0)) > 0 })
	bob := grantedUser{fixture.Dial(t, reader.Broker), "User:bob"}
	wantEnvelopeResult(bob.Wire, "the envelope", envelopeFor("192.0.2.1"), protocol.None, bob.principal)
	atEnd := adminapi.LogOffsets{Offsets: []adminapi.LogOffset{{TopicPartition: protocol.TopicPartition{Topic: "jobs"}, Offset: 1, ShareGroup: reader.Group}}}
	if seconds, err := adminapi.LagSeconds.Call(t.Context(), bob, atEnd); !errors.Is(err, kerr.TopicAuthorizationFailed) {
		t.Errorf("without a permission: %v, %v", seconds, err)
	}
	for _, resource := range []acl.Resource{acl.Topic("jobs"), acl.Group(reader.Group)} {
		allowInStore(t, inspect.Store(reader.Broker), bob.principal, grantOf{acl.Describe, resource})
		seconds, err := adminapi.LagSeconds.Call(t.Context(), bob, atEnd)
		if err != nil || len(seconds) != 1 || (seconds[0] != 0) != (resource.Type == acl.GroupResource) {
			t.Errorf("after the grant on %v: %v, %v", resource, seconds, err)
		}
	}
}

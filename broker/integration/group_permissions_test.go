package integration

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/broker/group"
	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// startBobsCoordinator is startBobsBroker, and waits until the broker coordinates all groups.
func startBobsCoordinator(t *testing.T, options ...string) *bobsBroker {
	t.Helper()
	b := startBobsBroker(t, options...)
	parts := inspect.Broker(b.Broker).Parts()
	if err := parts.EnsureTopic(t.Context(), metadata.OffsetsTopic); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "the coordinator", func() bool {
		_, code := parts.Groups.Partition("any")
		return code == protocol.None
	})
	return b
}

func (b *bobsBroker) hasGroup(id string) bool {
	listed := b.alice.Call(&kmsg.ListGroupsRequest{Version: 5}).(*kmsg.ListGroupsResponse)
	b.wantCode("ListGroups", listed.ErrorCode, protocol.None)
	return slices.ContainsFunc(listed.Groups, func(g kmsg.ListGroupsResponseGroup) bool { return g.Group == id })
}

// commit commits an offset of partition 0 without a membership.
func (*bobsBroker) commit(w *fixture.Wire, groupID, topic string, offset int64) int16 {
	req := &kmsg.OffsetCommitRequest{Version: 8, Group: groupID, Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{{Topic: topic,
		Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset, LeaderEpoch: -1}}}}}
	return w.Call(req).(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode
}

// wantCommitted checks the offset of partition 0. It also fails if a transaction has an offset pending.
func (b *bobsBroker) wantCommitted(w *fixture.Wire, groupID, topic string, want int64) {
	b.t.Helper()
	req := &kmsg.OffsetFetchRequest{Version: 7, Group: groupID, RequireStable: true,
		Topics: []kmsg.OffsetFetchRequestTopic{{Topic: topic, Partitions: []int32{0}}}}
	resp := w.Call(req).(*kmsg.OffsetFetchResponse)
	b.wantCode("OffsetFetch", resp.ErrorCode, protocol.None)
	if p := resp.Topics[0].Partitions[0]; p.ErrorCode != 0 || p.Offset != want {
		b.t.Fatalf("group %s has the offset %d in %s, want %d; %v", groupID, p.Offset, topic, want, protocol.ErrorCode(p.ErrorCode))
	}
}

// A request can name topics for one group, and ask for all offsets of another. Those two have different lookups.
func TestOffsetFetchNeedsDescribeOnEachNamedTopic(t *testing.T) {
	b := startBobsCoordinator(t)
	b.wantCode("the commit", b.commit(b.alice, "billing", "hidden", 7), protocol.None)
	b.allow(acl.Describe, acl.Group("billing"), acl.Group("other"))
	named := kmsg.OffsetFetchRequestGroup{Group: "billing", Topics: []kmsg.OffsetFetchRequestGroupTopic{{Topic: "hidden", Partitions: []int32{0}}}}
	for _, groups := range [][]kmsg.OffsetFetchRequestGroup{{named}, {named, {Group: "other"}}} {
		resp := b.bob.Call(&kmsg.OffsetFetchRequest{Version: 8, Groups: groups}).(*kmsg.OffsetFetchResponse)
		if p := resp.Groups[0].Topics[0].Partitions[0]; p.ErrorCode != int16(protocol.ErrTopicAuthorizationFailed) || p.Offset != -1 {
			t.Errorf("a request for %d groups gets the offset %d and %v", len(groups), p.Offset, protocol.ErrorCode(p.ErrorCode))
		}
	}
	b.allow(acl.Describe, acl.Topic("hidden"))
	b.wantCommitted(b.bob, "billing", "hidden", 7)
}

func firstConsumerHeartbeat(groupID string, topics ...string) *kmsg.ConsumerGroupHeartbeatRequest {
	return &kmsg.ConsumerGroupHeartbeatRequest{Version: 1, Group: groupID, MemberID: "m", RebalanceTimeoutMillis: 60_000,
		SubscribedTopicNames: topics, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{}}
}

func firstShareHeartbeat(groupID string, topics ...string) *kmsg.ShareGroupHeartbeatRequest {
	return &kmsg.ShareGroupHeartbeatRequest{Version: 1, GroupID: groupID, MemberID: "m", SubscribedTopicNames: topics}
}

// An assignment reveals the id of a topic and the number of its partitions.
func TestSubscriptionNeedsDescribeOnEachTopic(t *testing.T) {
	b := startBobsCoordinator(t)
	joins := map[string]func() int16{
		"consumers": func() int16 {
			return b.bob.Call(firstConsumerHeartbeat("consumers", "open", "hidden")).(*kmsg.ConsumerGroupHeartbeatResponse).ErrorCode
		},
		"sharers": func() int16 {
			return b.bob.Call(firstShareHeartbeat("sharers", "open", "hidden")).(*kmsg.ShareGroupHeartbeatResponse).ErrorCode
		},
		"streams": func() int16 {
			return b.bob.Call(fixture.JoinStreams("streams", "hidden", "open")).(*kmsg.StreamsGroupHeartbeatResponse).ErrorCode
		},
	}
	b.allow(acl.Read, acl.Group("consumers"), acl.Group("sharers"), acl.Group("streams"))
	b.allow(acl.Describe, acl.Topic("open"))
	for id, join := range joins {
		b.wantCode(id, join(), protocol.ErrTopicAuthorizationFailed)
		if b.hasGroup(id) {
			t.Errorf("a denied request has created the group %s", id)
		}
	}
	b.allow(acl.Describe, acl.Topic("hidden"))
	for id, join := range joins {
		b.wantCode(id, join(), protocol.None)
		if !b.hasGroup(id) {
			t.Errorf("the group %s is missing", id)
		}
	}
}

// The patterns of a consumer group are matched again with the first request after a change of the metadata. That request may also
// be the JoinGroup of a member with the classic protocol.
func TestPatternMatchesNoHiddenTopic(t *testing.T) {
	b := startBobsCoordinator(t)
	b.allow(acl.Read, acl.Group("readers"))
	b.allow(acl.Describe, acl.Topic("open"))
	wantAssigned := func(what string, want ...string) {
		t.Helper()
		var got []string
		req := &kmsg.ConsumerGroupDescribeRequest{Groups: []string{"readers"}}
		for _, m := range b.alice.Call(req).(*kmsg.ConsumerGroupDescribeResponse).Groups[0].Members {
			for _, assigned := range m.TargetAssignment.TopicPartitions {
				got = append(got, assigned.Topic)
			}
		}
		slices.Sort(got)
		if !slices.Equal(got, want) {
			t.Fatalf("%s: the members are assigned %q, want %q", what, got, want)
		}
	}
	joinClassic := func() {
		subscription := kmsg.ConsumerMemberMetadata{Topics: []string{"open"}}
		req := &kmsg.JoinGroupRequest{Version: 3, Group: "readers", SessionTimeoutMillis: 60_000, RebalanceTimeoutMillis: 60_000,
			ProtocolType: "consumer", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: subscription.AppendTo(nil)}}}
		b.wantCode("JoinGroup", b.bob.Call(req).(*kmsg.JoinGroupResponse).ErrorCode, protocol.None)
	}

	byPattern := firstConsumerHeartbeat("readers")
	byPattern.SubscribedTopicRegex = new("open|hidden|later")
	b.wantCode("the heartbeat", b.bob.Call(byPattern).(*kmsg.ConsumerGroupHeartbeatResponse).ErrorCode, protocol.None)
	wantAssigned("after the heartbeat", "open")

	fixture.CreateTopic(t, b.Broker, "later")
	joinClassic()
	wantAssigned("after JoinGroup", "open")

	b.allow(acl.Describe, acl.Topic("later"))
	joinClassic()
	wantAssigned("after JoinGroup with Describe", "later", "open")
}

func TestGroupDescriptionsListOnlyAuthorizedOperations(t *testing.T) {
	b := startBobsCoordinator(t)
	b.wantCode("a commit", b.commit(b.alice, "classic", "open", 1), protocol.None)
	b.alice.Call(firstConsumerHeartbeat("consumers", "open"))
	b.alice.Call(firstShareHeartbeat("sharers", "open"))
	b.alice.Call(fixture.JoinStreams("streams", "open", "hidden"))
	b.allow(acl.Describe, acl.Topic("open"), acl.Topic("hidden"))
	for id, operations := range map[string]func(ids []string) int32{
		"classic": func(ids []string) int32 {
			req := &kmsg.DescribeGroupsRequest{Version: 5, Groups: ids, IncludeAuthorizedOperations: true}
			return b.bob.Call(req).(*kmsg.DescribeGroupsResponse).Groups[0].AuthorizedOperations
		},
		"consumers": func(ids []string) int32 {
			req := &kmsg.ConsumerGroupDescribeRequest{Groups: ids, IncludeAuthorizedOperations: true}
			return b.bob.Call(req).(*kmsg.ConsumerGroupDescribeResponse).Groups[0].AuthorizedOperations
		},
		"sharers": func(ids []string) int32 {
			req := &kmsg.ShareGroupDescribeRequest{Version: 1, GroupIDs: ids, IncludeAuthorizedOperations: true}
			return b.bob.Call(req).(*kmsg.ShareGroupDescribeResponse).Groups[0].AuthorizedOperations
		},
		"streams": func(ids []string) int32 {
			req := &kmsg.StreamsGroupDescribeRequest{Groups: ids, IncludeAuthorizedOperations: true}
			return b.bob.Call(req).(*kmsg.StreamsGroupDescribeResponse).Groups[0].AuthorizedOperations
		},
	} {
		want := int32(0)
		for _, op := range []acl.Operation{acl.Describe, acl.Delete} {
			b.allow(op, acl.Group(id))
			want |= 1 << op
			if got := operations([]string{id}); got != want {
				t.Errorf("%s: the operations are %b, want %b", id, got, want)
			}
		}
	}
}

func TestShareGroupThatReadsHiddenTopicShowsNoMembers(t *testing.T) {
	b := startBobsCoordinator(t)
	heartbeat := firstShareHeartbeat("sharers", "hidden")
	testkit.Eventually(t, "an assignment", func() bool {
		resp := b.alice.Call(heartbeat).(*kmsg.ShareGroupHeartbeatResponse)
		b.wantCode("the heartbeat", resp.ErrorCode, protocol.None)
		heartbeat.MemberEpoch = resp.MemberEpoch
		return resp.Assignment != nil && len(resp.Assignment.TopicPartitions) > 0
	})
	describe := &kmsg.ShareGroupDescribeRequest{Version: 1, GroupIDs: []string{"sharers"}}

	b.allow(acl.Describe, acl.Group("sharers"))
	if g := b.bob.Call(describe).(*kmsg.ShareGroupDescribeResponse).Groups[0]; g.ErrorCode != int16(protocol.ErrTopicAuthorizationFailed) || len(g.Members) > 0 {
		t.Errorf("without Describe on the topic: %+v", g)
	}
	b.allow(acl.Describe, acl.Topic("hidden"))
	if g := b.bob.Call(describe).(*kmsg.ShareGroupDescribeResponse).Groups[0]; g.ErrorCode != 0 || len(g.Members) != 1 {
		t.Errorf("with Describe on the topic: %+v", g)
	}
}

func TestStreamsGroupCreatesNoTopicWithoutPermission(t *testing.T) {
	b := startBobsCoordinator(t)
	b.allow(acl.Read, acl.Group("streams"))
	b.allow(acl.Describe, acl.Topic("open"), acl.Topic("changelog"))
	joinCreatesTopic := func() bool {
		resp := b.bob.Call(fixture.JoinStreams("streams", "open", "changelog")).(*kmsg.StreamsGroupHeartbeatResponse)
		b.wantCode("the heartbeat", resp.ErrorCode, protocol.None)
		return inspect.Store(b.Broker).Image().Topic("changelog") != nil
	}
	if joinCreatesTopic() {
		t.Error("the topic is created without the permission")
	}
	b.allow(acl.Create, acl.Cluster())
	if !joinCreatesTopic() {
		t.Error("the topic is not created with Create on the cluster")
	}
}

func TestOffsetDeleteNeedsReadOnTheTopic(t *testing.T) {
	b := startBobsCoordinator(t)
	b.wantCode("a commit", b.commit(b.alice, "readers", "hidden", 5), protocol.None)
	deleteOffset := func() int16 {
		req := &kmsg.OffsetDeleteRequest{Group: "readers",
			Topics: []kmsg.OffsetDeleteRequestTopic{{Topic: "hidden", Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{}}}}}
		return b.bob.Call(req).(*kmsg.OffsetDeleteResponse).Topics[0].Partitions[0].ErrorCode
	}
	b.allow(acl.Delete, acl.Group("readers"))
	b.wantCode("without Read", deleteOffset(), protocol.ErrTopicAuthorizationFailed)
	b.wantCommitted(b.alice, "readers", "hidden", 5)
	b.allow(acl.Read, acl.Topic("hidden"))
	b.wantCode("with Read", deleteOffset(), protocol.None)
	b.wantCommitted(b.alice, "readers", "hidden", -1)
}

// A consumer asks for its offsets when it starts, and so does a monitor. Only a client that may read as the group can be its consumer.
// Otherwise the explanation of a lag would name the monitor.
func TestClientWithoutReadPermissionIsNoReaderOfGroup(t *testing.T) {
	b := startBobsCoordinator(t)
	becomesReader := func() bool {
		b.wantCommitted(b.logIn("bob", "other"), "readers", "open", -1)
		readers, _ := inspect.Broker(b.Broker).Parts().Groups.OtherReaders()
		_, isReader := readers[group.ReaderKey{Group: "readers", Topic: "open"}]
		return isReader
	}
	b.allow(acl.Describe, acl.Group("readers"), acl.Topic("open"))
	if becomesReader() {
		t.Error("a monitor counts as the group's reader")
	}
	b.allow(acl.Read, acl.Group("readers"))
	if !becomesReader() {
		t.Error("a consumer does not count as the group's reader")
	}
}

// With barnabas.audit.fail.closed, a reset of offsets is recorded before it is executed. A commit that is denied resets nothing, so
// it must not look like the start of a reset in the audit log.
func TestDeniedCommitIsNotAuditedAsReset(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	b := startBobsCoordinator(t, "barnabas.audit.log.file="+path, "barnabas.audit.fail.closed=true")
	b.allow(acl.Read, acl.Group("bobs"), acl.Topic("open"))
	for _, tt := range []struct {
		group, topic string
		want         protocol.ErrorCode
	}{
		{"others", "open", protocol.ErrGroupAuthorizationFailed},
		{"bobs", "hidden", protocol.ErrTopicAuthorizationFailed},
		{"bobs", "open", protocol.None},
	} {
		b.wantCode("a commit", b.commit(b.alice, tt.group, tt.topic, 5), protocol.None)
		b.wantCode("a move back", b.commit(b.bob, tt.group, tt.topic, 2), tt.want)
		isRecorded := slices.ContainsFunc(fixture.AuditEvents(t, path), func(e audit.Event) bool {
			return e.Kind == audit.Administration && e.Principal == "User:bob"
		})
		if isRecorded != (tt.want == protocol.None) {
			t.Fatalf("group %s, topic %s: a reset is recorded: %v", tt.group, tt.topic, isRecorded)
		}
	}
}

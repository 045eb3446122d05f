package integration

import (
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// startBobsShareGroup starts a broker whose share group "workers" has two records of each topic before it. bob has Read on the group.
func startBobsShareGroup(t *testing.T) *bobsBroker {
	t.Helper()
	b := startBobsCoordinator(t)
	for topic := range b.ids {
		b.alice.ProduceTo(topic, 2)
		set := &kmsg.AlterShareGroupOffsetsRequest{GroupID: "workers", Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{{Topic: topic,
			Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{}}}}}
		testkit.Eventually(t, "the share group's offsets to be set", func() bool {
			resp := b.alice.Call(set).(*kmsg.AlterShareGroupOffsetsResponse)
			return resp.ErrorCode == 0 && resp.Topics[0].Partitions[0].ErrorCode == 0
		})
	}
	b.allow(acl.Read, acl.Group("workers"))
	return b
}

// wantShareTopics checks the topics in which a client sees offsets of the group.
func (b *bobsBroker) wantShareTopics(w *fixture.Wire, want ...string) {
	b.t.Helper()
	req := &kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: "workers"}}}
	var got []string
	for _, topic := range w.Call(req).(*kmsg.DescribeShareGroupOffsetsResponse).Groups[0].Topics {
		got = append(got, topic.Topic)
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		b.t.Fatalf("the group has offsets in %q, want %q", got, want)
	}
}

// wantShareLag checks how many records of a topic the group has not finished.
func (b *bobsBroker) wantShareLag(topic string, want int64) {
	b.t.Helper()
	req := &kmsg.DescribeShareGroupOffsetsRequest{Version: 1, Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: "workers",
		Topics: []kmsg.DescribeShareGroupOffsetsRequestGroupTopic{{Topic: topic, Partitions: []int32{0}}}}}}
	if p := b.alice.Call(req).(*kmsg.DescribeShareGroupOffsetsResponse).Groups[0].Topics[0].Partitions[0]; p.Lag != want {
		b.t.Fatalf("%+v, want the lag %d", p, want)
	}
}

// oneTopicSession is the share session of the member "m" of the group "workers". Its fetches do not wait.
type oneTopicSession struct {
	*fixture.Wire
	topic protocol.UUID
	epoch int32 // of the next request
}

// fetch accepts the records at some offsets, and returns the error of the request and the result for the partition.
func (s *oneTopicSession) fetch(accepted ...int64) (code int16, p kmsg.ShareFetchResponseTopicPartition) {
	req := &kmsg.ShareFetchRequest{Version: 1, GroupID: new("workers"), MemberID: new("m"), ShareSessionEpoch: s.epoch,
		MaxBytes: 1 << 20, MaxRecords: 100, BatchSize: 100}
	var asked kmsg.ShareFetchRequestTopicPartition
	for _, offset := range accepted {
		asked.AcknowledgementBatches = append(asked.AcknowledgementBatches, kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch{
			FirstOffset: offset, LastOffset: offset, AcknowledgeTypes: []int8{fixture.AcceptJob}})
	}
	if s.epoch == 0 || len(accepted) > 0 {
		req.Topics = []kmsg.ShareFetchRequestTopic{{TopicID: s.topic, Partitions: []kmsg.ShareFetchRequestTopicPartition{asked}}}
	}
	s.epoch++
	resp := s.Call(req).(*kmsg.ShareFetchResponse)
	if len(resp.Topics) > 0 {
		p = resp.Topics[0].Partitions[0]
	}
	return resp.ErrorCode, p
}

// acquire fetches until it gets records, which must be in their first delivery.
func (s *oneTopicSession) acquire() {
	s.T.Helper()
	testkit.Eventually(s.T, "records", func() bool {
		code, p := s.fetch()
		if code != 0 || p.ErrorCode != 0 || (len(p.AcquiredRecords) > 0 && p.AcquiredRecords[0].DeliveryCount != 1) {
			s.T.Fatalf("%v, %+v", protocol.ErrorCode(code), p)
		}
		return len(p.AcquiredRecords) > 0
	})
}

// accept sends ShareAcknowledge, and returns the error of the request or else that of the partition.
func (s *oneTopicSession) accept(offset int64) int16 {
	req := &kmsg.ShareAcknowledgeRequest{Version: 1, GroupID: new("workers"), MemberID: new("m"), ShareSessionEpoch: s.epoch,
		Topics: []kmsg.ShareAcknowledgeRequestTopic{{TopicID: s.topic, Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{{
			AcknowledgementBatches: []kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{{
				FirstOffset: offset, LastOffset: offset, AcknowledgeTypes: []int8{fixture.AcceptJob}}}}}}}}
	s.epoch++
	resp := s.Call(req).(*kmsg.ShareAcknowledgeResponse)
	if resp.ErrorCode != 0 {
		return resp.ErrorCode
	}
	return resp.Topics[0].Partitions[0].ErrorCode
}

func TestShareFetchNeedsReadOnTheTopic(t *testing.T) {
	b := startBobsShareGroup(t)
	s := &oneTopicSession{Wire: b.bob, topic: b.ids["hidden"]}
	if _, p := s.fetch(); p.ErrorCode != int16(protocol.ErrTopicAuthorizationFailed) || len(p.Records)+len(p.AcquiredRecords) > 0 {
		t.Fatalf("without Read: %+v", p)
	}
	b.allow(acl.Read, acl.Topic("hidden"))
	s.acquire()

	// A session stops looking at a partition that has had no records. The member must still learn that it has lost the permission.
	for range 3 {
		_, p := s.fetch()
		b.wantCode("an empty fetch", p.ErrorCode, protocol.None)
	}
	b.revoke(acl.Read, acl.Topic("hidden"))
	_, p := s.fetch()
	b.wantCode("after the revocation", p.ErrorCode, protocol.ErrTopicAuthorizationFailed)
}

// The member loses the permission while it holds a record. Both APIs can carry an acknowledgement.
func TestShareAcknowledgementNeedsReadOnTheTopic(t *testing.T) {
	b := startBobsShareGroup(t)
	b.allow(acl.Read, acl.Topic("open"))
	s := &oneTopicSession{Wire: b.bob, topic: b.ids["open"]}
	s.acquire()
	b.wantCode("with Read", s.accept(0), protocol.None)
	b.wantShareLag("open", 1)

	b.revoke(acl.Read, acl.Topic("open"))
	b.wantCode("ShareAcknowledge", s.accept(1), protocol.ErrTopicAuthorizationFailed)
	_, p := s.fetch(1)
	b.wantCode("ShareFetch", p.AcknowledgeErrorCode, protocol.ErrTopicAuthorizationFailed)
	b.wantShareLag("open", 1)
}

// Member ids are no secret. With that of another principal, a client could accept records that were never processed, or end the session.
func TestShareSessionRejectsOtherPrincipal(t *testing.T) {
	b := startBobsShareGroup(t)
	b.allow(acl.Read, acl.Topic("open"))
	owner := &oneTopicSession{Wire: b.alice, topic: b.ids["open"]}
	owner.acquire()
	bobAt := func(epoch int32) *oneTopicSession {
		return &oneTopicSession{Wire: b.bob, topic: owner.topic, epoch: epoch}
	}

	b.wantCode("an acknowledgement", bobAt(owner.epoch).accept(0), protocol.ErrShareSessionNotFound)
	code, _ := bobAt(-1).fetch()
	b.wantCode("the end of the session", code, protocol.ErrShareSessionNotFound)
	code, _ = bobAt(0).fetch()
	b.wantCode("a new session", code, protocol.ErrGroupAuthorizationFailed)
	b.wantShareLag("open", 2)

	// The same requests work on another connection of the owner.
	owner.Wire = b.logIn("alice", "secret")
	b.wantCode("the owner's acknowledgement", owner.accept(0), protocol.None)
	owner.epoch = 0
	code, _ = owner.fetch()
	b.wantCode("the owner's new session", code, protocol.None)
}

func TestShareOffsetsNeedPermissionsOnTheirTopic(t *testing.T) {
	b := startBobsShareGroup(t)
	b.allow(acl.Describe, acl.Topic("open"))
	b.wantShareTopics(b.bob, "open")
	b.allow(acl.Describe, acl.Topic("hidden"))
	b.wantShareTopics(b.bob, "hidden", "open")

	deleteOffsets := func() int16 {
		req := &kmsg.DeleteShareGroupOffsetsRequest{GroupID: "workers", Topics: []kmsg.DeleteShareGroupOffsetsRequestTopic{{Topic: "hidden"}}}
		return b.bob.Call(req).(*kmsg.DeleteShareGroupOffsetsResponse).Topics[0].ErrorCode
	}
	b.allow(acl.Delete, acl.Group("workers"))
	b.wantCode("a deletion without Read", deleteOffsets(), protocol.ErrTopicAuthorizationFailed)
	b.wantShareTopics(b.alice, "hidden", "open")
	b.allow(acl.Read, acl.Topic("hidden"))
	b.wantCode("a deletion with Read", deleteOffsets(), protocol.None)
	b.wantShareTopics(b.alice, "open")
}

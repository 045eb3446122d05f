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

// startProducer initializes the transactional id "tx" as alice. It returns that producer once on her connection, and once on bob's.
func (b *bobsBroker) startProducer() (alice, bob *transactor) {
	b.t.Helper()
	alice = &transactor{Wire: b.alice, id: "tx", producer: -1, epoch: -1}
	testkit.Eventually(b.t, "a producer id", func() bool { return alice.init(4) == "0 e0" })
	return alice, &transactor{Wire: b.bob, id: "tx", producer: alice.producer, epoch: alice.epoch, sequence: map[string]int32{}}
}

func (p *transactor) wantDescription(want string) {
	p.T.Helper()
	if got := p.describe(); got != want {
		p.T.Fatalf("the transaction is described as %q, want %q", got, want)
	}
}

// InitProducerId fences the producer that has the transactional id.
func TestFencingProducerNeedsWritePermission(t *testing.T) {
	b := startBobsBroker(t)
	alice, bob := b.startProducer()
	bob.producer, bob.epoch = -1, -1
	expectAll(t, expectation{"without Write", bob.init(4), "53 e-1"})
	alice.wantDescription("0 Empty e0 []")
	b.allow(acl.Write, acl.TransactionalID("tx"))
	expectAll(t, expectation{"with Write", bob.init(4), "0 e1"})
}

// Version 4 is meant for brokers. A client may send it with the permissions that version 3 needs.
func TestAddPartitionsOfVersion4NeedsWritePermissions(t *testing.T) {
	b := startBobsBroker(t)
	alice, bob := b.startProducer()
	add := func(topic string) int16 {
		req := &kmsg.AddPartitionsToTxnRequest{Version: 4, Transactions: []kmsg.AddPartitionsToTxnRequestTransaction{{
			TransactionalID: "tx", ProducerID: bob.producer, ProducerEpoch: bob.epoch,
			Topics: []kmsg.AddPartitionsToTxnRequestTransactionTopic{{Topic: topic, Partitions: []int32{0}}}}}}
		return bob.Call(req).(*kmsg.AddPartitionsToTxnResponse).ErrorCode
	}
	b.allow(acl.Write, acl.Topic("open"))
	b.wantCode("without Write on the id", add("open"), protocol.ErrClusterAuthorizationFailed)
	b.allow(acl.Write, acl.TransactionalID("tx"))
	b.wantCode("without Write on the topic", add("hidden"), protocol.ErrClusterAuthorizationFailed)
	alice.wantDescription("0 Empty e0 []")
	b.wantCode("with both", add("open"), protocol.None)
	alice.wantDescription("0 Ongoing e0 [open[0]]")
}

// From version 12 on, Produce adds its partitions to the transaction. The end of the transaction then writes a marker to each, so a
// denied partition must not be added.
func TestDeniedProduceAddsNoPartitionToTransaction(t *testing.T) {
	b := startBobsBroker(t)
	alice, bob := b.startProducer()
	b.allow(acl.Write, acl.TransactionalID("tx"))
	b.wantCode("without Write", bob.produce(12, "hidden"), protocol.ErrTopicAuthorizationFailed)
	b.allow(acl.Write, acl.Topic("open"))
	b.wantCode("with Write", bob.produce(12, "open"), protocol.None)
	alice.wantDescription("0 Ongoing e0 [open[0]]")
}

func TestOffsetsInTransactionNeedReadPermissions(t *testing.T) {
	b := startBobsCoordinator(t)
	fixture.CreateTopic(t, b.Broker, "orders")
	alice, bob := b.startProducer()
	addOffsets := func(groupID string) int16 {
		req := &kmsg.AddOffsetsToTxnRequest{Version: 3, TransactionalID: "tx", ProducerID: bob.producer, ProducerEpoch: bob.epoch, Group: groupID}
		return bob.Call(req).(*kmsg.AddOffsetsToTxnResponse).ErrorCode
	}
	b.allow(acl.Write, acl.TransactionalID("tx"))
	b.wantCode("AddOffsetsToTxn without Read", addOffsets("grp"), protocol.ErrGroupAuthorizationFailed)
	alice.wantDescription("0 Empty e0 []")

	// The other group is in the same partition of the offsets topic. So from here on, only the permissions protect the first.
	b.allow(acl.Read, acl.Group("other"))
	b.wantCode("AddOffsetsToTxn with Read", addOffsets("other"), protocol.None)
	b.wantCode("without Read on the group", bob.commitOffset(3, 5), protocol.ErrGroupAuthorizationFailed)
	b.allow(acl.Read, acl.Group("grp"))
	b.wantCode("without Read on the topic", bob.commitOffset(3, 5), protocol.ErrTopicAuthorizationFailed)
	b.wantCommitted(b.alice, "grp", "orders", -1)

	b.allow(acl.Read, acl.Topic("orders"))
	b.wantCode("with both", bob.commitOffset(3, 5), protocol.None)
	expectAll(t, expectation{"the pending offset", alice.stableOffset(), "88 -1"})
}

func TestTransactionsRevealNoHiddenNames(t *testing.T) {
	b := startBobsBroker(t)
	alice, bob := b.startProducer()
	expectAll(t, expectation{"AddPartitionsToTxn", alice.add(3, "hidden", "open"), "[0 0]"})
	isListed := func() bool {
		listed := bob.Call(&kmsg.ListTransactionsRequest{}).(*kmsg.ListTransactionsResponse).TransactionStates
		return slices.ContainsFunc(listed, func(s kmsg.ListTransactionsResponseTransactionState) bool { return s.TransactionalID == "tx" })
	}
	if isListed() {
		t.Error("the id is listed without Describe")
	}
	b.allow(acl.Describe, acl.TransactionalID("tx"), acl.Topic("open"))
	if !isListed() {
		t.Error("the id is not listed with Describe")
	}
	bob.wantDescription("0 Ongoing e0 [open[0]]")
	b.allow(acl.Describe, acl.Topic("hidden"))
	bob.wantDescription("0 Ongoing e0 [hidden[0] open[0]]")
}

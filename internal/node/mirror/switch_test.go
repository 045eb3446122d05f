package mirror_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/client/mirrorctl"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Rules 13 and 14.
func TestNoAcknowledgedRecordIsDroppedAfterAFailover(t *testing.T) {
	source, target := startPair(t)
	idOf := func(options ...kgo.Opt) int64 {
		id, _, err := target.connect(options...).ProducerID(t.Context())
		return must(id, err)
	}
	earlier, now := idOf(), time.Now().UnixMilli()
	idOf(kgo.TransactionalID("earlier"))
	source.send(protocol.Producer{ID: earlier}, now, 1)
	source.send(protocol.Producer{ID: 50}, now, 1)
	target.run(createLine(source, "orders"))
	target.awaitEqual(source)
	source.Stop()
	target.run("mirror failover m -x")
	equal(t, "new ids are far", min(idOf(), idOf(kgo.TransactionalID("earlier"))) >= metadata.ProducerIDRange, true)
	target.run("mirror delete m")
	target.Restart()
	target.client = target.connect()

	for _, step := range []struct {
		what              string
		producer          protocol.Producer
		timestamp, offset int64
		code              protocol.ErrorCode
	}{
		{"the retry of a copied batch", protocol.Producer{ID: 50}, now, 1, protocol.None},
		{"the batch after the lost ones", protocol.Producer{ID: 50, BaseSequence: 5}, now, 2, protocol.None},
		{"a second gap", protocol.Producer{ID: 50, BaseSequence: 9}, now, -1, protocol.ErrOutOfOrderSequenceNumber},
		{"another producer with a copied id", protocol.Producer{ID: earlier}, now + 1, -1, protocol.ErrOutOfOrderSequenceNumber},
	} {
		offset, code := target.send(step.producer, step.timestamp, 1)
		equal(t, step.what, fmt.Sprint(offset, code), fmt.Sprint(step.offset, step.code))
	}
}

// Rule 13. The broker's timestamps cannot distinguish a retry from the batch of another producer, so both are stored.
func TestSharedProducerIDLosesNoRecordWithLogAppendTime(t *testing.T) {
	source, target := startPair(t)
	source.set("message.timestamp.type", "LogAppendTime")
	now := time.Now().UnixMilli()
	for sequence := range int32(2) {
		source.send(protocol.Producer{ID: 50, BaseSequence: sequence}, now, 1)
	}
	target.run(createLine(source, "orders"))
	target.awaitEqual(source)
	target.run("mirror promote m --still 0s -x")
	equal(t, "timestamp type", target.setting("message.timestamp.type"), "LogAppendTime")

	for _, step := range []struct {
		what     string
		sequence int32
		offset   int64
		code     protocol.ErrorCode
	}{
		{"a batch with the sequence of a copied one", 0, 2, protocol.None},
		{"its retry", 0, 2, protocol.None},
		{"the next batch, also with a copied sequence", 1, 3, protocol.None},
		{"a gap", 5, -1, protocol.ErrOutOfOrderSequenceNumber},
	} {
		offset, code := target.send(protocol.Producer{ID: 50, BaseSequence: step.sequence}, now, 1)
		equal(t, step.what, fmt.Sprint(offset, code), fmt.Sprint(step.offset, step.code))
	}
}

// Rules 15, 16 and 18.
func TestInterruptedFailoverAbortsTransactionsAndLowersOffsets(t *testing.T) {
	source, target := startPair(t)
	source.write("a")
	source.commit("ahead", 9)
	target.run(createLine(source, "orders"))
	testkit.Eventually(t, "the lowered offset", func() bool { return target.committed("ahead") == 1 }, withinTimeout())
	source.beginTransaction()
	target.awaitEqual(source)
	target.commit("switched", 7)
	target.rejects("mirror promote m --wait 1ms -x", "a transaction is open at offset 1")
	source.Stop()
	target.awaitIncident("cannot reach the source")
	contains(t, target.run("mirror failover m"), "from offset 1")
	contains(t, target.run("mirror failover m"), "group switched in orders-0 is lowered from 7 to 2")

	first := metadata.MirrorChange{Op: metadata.FailOverTopics,
		Topics: []metadata.MirrorTopicChange{{Name: "orders", Version: target.topic("orders").Mirror.Version}}}
	must((&mirrorctl.Client{Kafka: target.client, Name: "m", Timeout: time.Minute}).Send(t.Context(), mirrorctl.Command{MirrorChange: first}))
	_, code := target.send(protocol.Producer{ID: 99}, 1, 1)
	equal(t, "a write before the end", code, protocol.ErrNotEnoughReplicas)
	target.Restart()

	out := target.run("mirror failover m -x")
	contains(t, out, "group switched in orders-0 was lowered from 7 to 2")
	contains(t, out, "need a new producer")
	equal(t, "last stable offset", logOf(target.Broker).LastStableOffset(), 3)
	equal(t, "aborted transactions", len(must(logOf(target.Broker).AbortedTxnsIn(0, 3))), 1)
	contains(t, target.run("mirror failover m -x"), "1, from offset 1")
	equal(t, "incidents", fmt.Sprint(inspect.Node(target.Broker).Watch().Open()), "[]")
}

// Rules 17 and 19.
func TestGroupsOfTheTargetAreLeftAlone(t *testing.T) {
	source, target := startPair(t)
	source.write("a", "b", "c")
	target.run(createLine(source, "orders"))
	target.awaitEqual(source)
	target.commit("own", 1)
	member := target.connect(kgo.ConsumerGroup("members"), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit())
	member.PollFetches(t.Context())
	source.commit("own", 3)
	source.commit("members", 3)
	for offset := range int64(2) {
		source.commit("team/copied", offset+1)
		testkit.Eventually(t, "the offset", func() bool { return target.committed("team/copied") == offset+1 }, withinTimeout())
	}
	equal(t, "own offset", target.committed("own"), 1)
	equal(t, "offset of a group with members", target.committed("members"), 0)
	member.Close()

	beat := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	beat.Group, beat.MemberID, beat.MemberEpoch = "team/copied", "from-the-source", 5
	equal(t, "heartbeat", must(beat.RequestWith(t.Context(), target.client)).ErrorCode, kerr.UnknownMemberID.Code)

	source.Stop()
	target.Restart()
	target.Advance(30 * 24 * time.Hour)
	target.admin = kadm.NewClient(target.connect())
	equal(t, "copied offset", target.committed("team/copied"), 2)
	equal(t, "own offset", target.committed("own"), 0)
}

func TestSourceIsWatchedAfterAPromotion(t *testing.T) {
	source, target := startPair(t)
	source.write("a", "b")
	target.run(createLine(source, "orders"))
	target.awaitEqual(source)
	target.run("mirror promote m")
	equal(t, "after the plan", target.topic("orders").IsMirror(), true)
	target.run("mirror promote m --still 0s -x")
	target.write("own")
	source.commit("g", 3)
	target.awaitOffset("g", 2)
	source.write("late")
	target.awaitIncident("from offset 2 on after the promotion")
}

func TestOldSourceFollowsFromWhereTheLogsPart(t *testing.T) {
	t.Parallel()
	old, next := startSite(t, "brokers=3"), startSite(t)
	old.CreateTopics(brokertest.Topic{Name: "orders", Partitions: 1})
	old.write("common")
	next.run(createLine(old, "orders"))
	next.awaitEqual(old)
	dir := t.TempDir()
	back := createLine(next, "orders --reverse --save-to "+dir)
	old.rejects(back, "has not promoted it")
	next.run("mirror failover m -x")
	old.write("given up")
	old.Cause(brokertest.Event{Kind: brokertest.NewLeader, Topic: "orders"})
	old.write("x", "y")
	old.commit("g", 4)
	old.commit("idle", 4)
	next.write("new")
	next.commit("g", 2)

	old.rejects(createLine(next, "orders"), "--reverse")
	old.Cause(brokertest.Event{Kind: brokertest.BrokerDown, Broker: 3})
	old.run(back)
	old.Cause(brokertest.Event{Kind: brokertest.BrokerUp, Broker: 3})
	contains(t, filesIn(dir), "given up")
	equal(t, "common records are saved", strings.Contains(filesIn(dir), "common"), false)
	old.awaitEqual(next)
	old.rejects("mirror promote m --still 0s -x", "the group idle has committed the offset 1 of orders-0 here")
	old.run("mirror promote m --still 0s --accept idle -x")
	equal(t, "offsets", fmt.Sprint(old.committed("g"), old.committed("idle")), "2 1")
	old.client = old.connect()
	old.write("home")
}

package mirror_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/adminapi/mirrorapi"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
)

func TestSecondPromotionCopiesWhatIsNew(t *testing.T) {
	source, target := startPair(t)
	source.write("a")
	target.run(createLine(source, "orders"))
	target.awaitEqual(source)
	target.change(metadata.PromoteTopics, map[int32]int64{0: 1})
	source.write("b", "c")
	target.awaitDescribed("a promotion or a failover has not ended")
	target.awaitPrinted("mirror promote m", "the source has the offsets 0 to 3, and the copy 0 to 1")
	contains(t, target.run("mirror promote m --still 0s --wait 1m -x"), "equal")
	equal(t, "end", target.endOf("orders"), 3)
	equal(t, "read-only", target.topic("orders").IsMirror(), false)
}

func TestSwitchWithoutWritesIsUndoneWithoutFiles(t *testing.T) {
	source, target := startPair(t, "brokers=2")
	source.write("a")
	target.run(createLine(source, "orders --replication-factor 2"))
	target.awaitEqual(source)
	undo := func() {
		t.Helper()
		source.write("later")
		contains(t, target.run("mirror undo m -x"), "the topics follow the source again")
		target.awaitEqual(source)
	}
	target.run("mirror promote m --still 0s -x")
	undo()
	target.change(metadata.FailOverTopics, nil)
	undo()

	source.beginTransaction() // the failover writes a marker
	target.awaitEqual(source)
	contains(t, target.run("mirror failover m"), "the source still responds")
	target.run("mirror failover m -x")
	contains(t, target.run("mirror resume m"), "does not copy 1 of 1 topic: see `barnabas mirror undo m`")
	contains(t, target.run(createLine(source, "orders --replace")), "does not copy 1 of 1 topic")
	source.write("later")
	target.awaitPrinted("mirror undo m --wait 100ms -x", "the topics follow the source")
	target.awaitEqual(source)
}

func TestRehearsalIsSavedAndUndone(t *testing.T) {
	source, target := startPair(t)
	source.write("a", "b")
	source.commit("g", 1)
	target.run(createLine(source, "orders"))
	target.awaitOffset("g", 1)
	target.run("mirror failover m -x")
	target.write("rehearsed", "too")
	target.commit("g", 4)
	target.deleteRecords(2) // as Kafka Streams does
	source.write("real")

	hasRow(t, target.run("mirror undo m"), "orders 0 2 3 2")
	target.rejects("mirror undo m -x", "needs --save-to")
	equal(t, "read-only after the rejection", target.topic("orders").IsMirror(), false)
	dir := t.TempDir()
	target.run("mirror undo m -x --save-to " + dir)
	contains(t, filesIn(dir), "rehearsed")
	equal(t, "offset", target.committed("g"), 1)
	target.awaitEqual(source)
	target.run("mirror failover m -x")
}

func TestUndoIsRejectedWhileTheSourceFollows(t *testing.T) {
	east, west := startPair(t)
	east.write("a")
	west.run(createLine(east, "orders"))
	west.awaitEqual(east)
	west.run("mirror failover m -x")
	east.write("b", "c")
	hasRow(t, east.run("mirror create m orders --reverse --from "+west.Bootstrap()), "orders 0 1 2 2")
	east.run(createLine(west, "orders --reverse --save-to "+t.TempDir()))
	west.rejects("mirror undo m -x", "neither would take writes")
}

func TestPartitionWithoutLeaderHoldsUpNoOtherTopic(t *testing.T) {
	source, target := startPair(t, "brokers=3")
	source.CreateTopics(brokertest.Topic{Name: "logs", Partitions: 3})
	target.run(createLine(source, "logs --group !* --replication-factor 1"))
	target.run(createLine(source, "logs orders --group !* --replication-factor 3 --replace"))
	testkit.Eventually(t, "the topic", func() bool { return target.topic("orders") != nil }, withinTimeout())
	target.Cause(brokertest.Event{Kind: brokertest.BrokerDown, Broker: 3})
	var out string
	testkit.Eventually(t, "the other topic", func() bool {
		out, _ = target.try("mirror failover m -x --wait 100ms")
		return !target.topic("orders").IsMirror()
	}, withinTimeout())
	contains(t, out, "logs: partition")
	contains(t, out, "has no leader that responds")
	target.run("mirror failover m -x --exclude logs")
	target.write("own")
}

func TestLossOfAFailoverIsKept(t *testing.T) {
	source, target := startPair(t)
	source.write(strings.Repeat("a", 1000), "b", "c")
	target.run(createLine(source, "orders --rate 1"))
	testkit.Eventually(t, "the first record", func() bool { return target.endOf("orders") == 1 }, withinTimeout())
	source.Stop()
	target.run("mirror failover m -x")
	target.write("own")
	equal(t, "a writable topic is marked", strings.Contains(target.run("topic list"), "mirror"), false)
	target.Restart()
	target.awaitDescribed("may be missing, 2 are confirmed missing")
	var plan mirrorapi.Report
	must(0, json.Unmarshal([]byte(target.run("mirror failover m -x -o json")), &plan))
	end := plan.TopicStates[0].Ends[0]
	equal(t, "end and missing records", fmt.Sprint(end.Offset, end.Missing()), "1 2")
}

func TestLagGrowsWhileTheSourceIsOffline(t *testing.T) {
	source, target := startPair(t)
	target.run(createLine(source, "orders"))
	contains(t, target.run("topic describe orders"), "a mirror that takes no writes, in the state mirroring")
	contains(t, target.run("topic list"), "read-only mirror")
	equal(t, "the first status names the leader epoch", strings.Contains(target.run("mirror describe"), "epoch"), false)
	target.awaitPrinted("mirror list -o json", `"lagIsExact": true`)
	source.Stop()
	target.awaitPrinted("mirror list", " 0+ ")
	target.Advance(time.Hour)
	contains(t, target.run("mirror list"), " 1h0m")
	contains(t, target.run("mirror describe"), "; lag 1h0m")
}

// Rule 25.
func TestWriteACLsRemovedToFenceTheSourceCanBeRestored(t *testing.T) {
	t.Parallel()
	source, target := startSite(t, withACLs...), startSite(t, withACLs...)
	source.CreateTopics(brokertest.Topic{Name: "orders", Partitions: 1})
	source.allow(anonymous, acl.TopicResource, "orders", acl.All)
	for _, principal := range []string{"User:shop", "User:thief", "User:denied"} {
		source.allow(principal, acl.TopicResource, "ord*", acl.Write)
	}
	target.run(createLine(source, "orders --acls --group !*"))
	writers := func() (names string) {
		for _, name := range []string{"User:shop", "User:thief", "User:denied"} {
			permissions := map[acl.Permission]bool{}
			for a := range inspect.Store(target.Broker).Image().ACLs() {
				if a.Principal == name {
					permissions[a.Permission] = true
				}
			}
			if permissions[acl.Allow] && !permissions[acl.Deny] {
				names += name + " "
			}
		}
		return names
	}
	testkit.Eventually(t, "the ACLs", func() bool { return writers() == "User:shop User:thief User:denied " }, withinTimeout())
	for _, principal := range []string{"User:shop", "User:thief"} {
		source.run("acl delete --force --operation Write --topic ord --resource-pattern-type prefixed --allow-principal " + principal)
	}
	source.run("acl create --operation Write --topic orders --deny-principal User:denied")

	plan := target.run("mirror promote m")
	contains(t, plan, "--restore-writes User:shop gives it back")
	contains(t, plan, "--restore-writes User:denied gives it back")
	equal(t, "writers before the promotion", writers(), "")
	out := target.run("mirror promote m --still 0s --restore-writes User:shop --restore-writes User:denied -x")
	contains(t, out, "--restore-writes User:thief gives it back")
	equal(t, "writers after the promotion", writers(), "User:shop User:denied ")

	target.run("mirror undo m -x")
	testkit.Eventually(t, "the source's ACLs", func() bool { return writers() == "" }, withinTimeout())
}

// Rule 26.
func TestFailbackSendsNoRequestPerPartition(t *testing.T) {
	const partitions = 30
	old, next := startPair(t)
	old.CreateTopics(brokertest.Topic{Name: "wide", Partitions: partitions})
	writeToAll := func() {
		var records []*kgo.Record
		for n := range int32(partitions) {
			records = append(records, &kgo.Record{Topic: "wide", Partition: n})
		}
		must(0, old.client.ProduceSync(t.Context(), records...).FirstErr())
	}
	writeToAll()
	next.run(createLine(old, "wide"))
	next.run("mirror promote m --still 0s -x")
	writeToAll()
	next.RecordRequests(t)
	out := old.run(createLine(next, "wide --reverse --save-to "+t.TempDir()))
	equal(t, "files", strings.Count(out, " are saved in "), partitions)
	if questions := next.countRequests("OffsetForLeaderEpoch"); questions >= partitions {
		t.Errorf("%d partitions have needed %d OffsetForLeaderEpoch", partitions, questions)
	}
}

func TestUndoWaitsForTransactionsAndNamesGroupsOfTheRehearsal(t *testing.T) {
	source, target := startPair(t)
	target.run(createLine(source, "orders"))
	target.run("mirror failover m -x")
	open := target.beginTransaction()
	target.commit("tried", 1)
	undo := "mirror undo m -x --save-to " + t.TempDir()
	target.rejects(undo+" --wait 1ms", "a transaction is open")
	must(0, open.EndTransaction(t.Context(), kgo.TryCommit))
	contains(t, target.run(undo), "the group tried keeps offsets of its own")
}

func TestMirrorThatCopiesAgainTakesNewTopics(t *testing.T) {
	source, target := startPair(t)
	target.run(createLine(source, "*"))
	target.change(metadata.FailTopics, nil)
	target.change(metadata.CloseMirror, nil)
	target.awaitDescribed("closed for new topics")
	target.run("mirror undo m -x")
	source.CreateTopics(brokertest.Topic{Name: "later"})
	testkit.Eventually(t, "the new topic", func() bool { return target.topic("later") != nil }, withinTimeout())
}

func TestPromotionWaitsForRecordsAboveTheHighWatermark(t *testing.T) {
	t.Parallel()
	source, target := startSite(t, "brokers=2"), startSite(t)
	source.CreateTopics(brokertest.Topic{Name: "orders", Partitions: 1, Replicas: 2})
	source.write("a")
	target.run(createLine(source, "orders --group !*"))
	target.awaitEqual(source)
	source.set("min.insync.replicas", "2")
	follower := 3 - source.topic("orders").Partitions[0].Leader
	source.Cause(brokertest.Event{Kind: brokertest.ReplicasOutOfSync, Broker: follower})
	client := source.connect(kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite())
	must(client.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).First())
	target.awaitPrinted("mirror promote m", "the source has not replicated its offsets 1 to 1 yet")
}

// Kafka Streams stops without leaving its group, so its member stays until its session ends.
func TestUndoWaitsForTheMembersOfTheRehearsal(t *testing.T) {
	source, target := startJob(t, "", "group.initial.rebalance.delay.ms=0")
	target.run("mirror failover m -x")
	member := target.connect(kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit())
	must(0, member.CommitRecords(t.Context(), member.PollFetches(t.Context()).Records()...))
	source.commit("billing", 2)

	const undo = "mirror undo m -x --wait "
	target.awaitPrinted(undo+"200ms", "would skip work after another failover")
	target.awaitDescribed("it follows again when its members are gone")
	target.rejects(undo+"200ms", "run the command again to wait for the groups")
	equal(t, "offset while it has a member", target.committed("billing"), 3)
	member.Close()
	target.run(undo + "1m")
	equal(t, "offset", target.committed("billing"), 2)
}

// The source's log starts beyond the copy, so nothing shows whether it has ever had the copy's last records.
func TestFailedTopicIsSavedBeforeItIsEmptied(t *testing.T) {
	source, target := startPair(t)
	source.write("a", "only here")
	target.run(createLine(source, "orders"))
	target.awaitEqual(source)
	target.change(metadata.FailTopics, nil)
	source.write("c")
	source.deleteRecords(3)
	target.rejects("mirror undo m -x", "needs --save-to")
	target.run("mirror failover m -x")
	target.rejects("mirror undo m -x", "needs --save-to")
	dir := t.TempDir()
	target.run("mirror undo m -x --save-to " + dir)
	contains(t, filesIn(dir), "only here")
}

func TestTopicThatHasNotDifferedIsEmptiedWithoutAFile(t *testing.T) {
	source, target := startPair(t)
	source.write("a")
	target.run(createLine(source, "orders"))
	target.awaitEqual(source)
	target.pause()
	source.write("b")
	source.deleteRecords(2)
	target.run("mirror failover m -x")
	target.run("mirror undo m orders -x")
}

func TestUndoOfANamedTopicThatIsCopiedAnewWaitsForTheGroups(t *testing.T) {
	source, target := startPair(t)
	source.set("cleanup.policy", "compact")
	source.write("a")
	source.commit("g", 1)
	target.run(createLine(source, "orders"))
	target.awaitOffset("g", 1)
	target.run("mirror failover m -x")
	target.write("a")
	target.run("mirror undo m orders -x --save-to " + t.TempDir())
	equal(t, "offset", target.committed("g"), 1)
}

func TestUndoOfATopicDoesNotWaitForTheGroupsOfOthers(t *testing.T) {
	source, target := startJob(t, "")
	target.commit("billing", 3)
	source.commit("billing", 2)
	target.awaitDescribed("it is in use here")
	target.run("mirror failover m invoices -x")
	target.run("mirror undo m invoices --wait 20s -x")
}

func TestUndoRemovesOffsetsThatTheSourceLacks(t *testing.T) {
	source, target := startJob(t, "")
	source.writeTo("invoices", "a")
	testkit.Eventually(t, "the record", func() bool { return target.endOf("invoices") == 1 }, withinTimeout())
	target.run("mirror failover m -x")
	var offsets kadm.Offsets
	offsets.AddOffset("invoices", 0, 1, -1)
	must(0, target.admin.CommitAllOffsets(t.Context(), "billing", offsets))
	target.commit("tried", 1)
	time.Sleep(2 * time.Millisecond) // a commit in the millisecond of the undoing counts as a later one

	target.run("mirror undo m -x")
	_, isKept := must(target.admin.FetchOffsets(t.Context(), "billing")).Lookup("invoices", 0)
	equal(t, "the rehearsal's offset is kept", isKept, false)
	equal(t, "offset", target.committed("billing"), 1)
	contains(t, target.run("mirror failover m"), "may not be the source's: tried")
}

func TestDroppedTopicKeepsItsNameAndIsNamedByAFailover(t *testing.T) {
	_, target := startJob(t, "")
	target.pause() // so the topic does not come back
	target.change(metadata.FailTopics, nil)
	target.awaitDescribed("failed-read-only")
	target.change(metadata.DropTopics, nil)
	target.rejects("topic create orders", "The topic is a mirror")
	contains(t, target.run("mirror failover m"), "has not created them again: orders")
	target.run("mirror failover m -x")
	target.run("topic create orders")
}

func TestSecondPromotionNamesLateRecords(t *testing.T) {
	source, target := startJob(t, "")
	target.run("mirror promote m --still 0s -x")
	source.write("late")
	target.awaitPrinted("mirror promote m --still 0s -x", "warning: orders: in partition 0, the source has got records")
	target.rejects("mirror promote m --still 0s -x", "only the source has the offsets 3 to 3 of orders-0")
	source.Stop()
	target.run("mirror promote m --still 0s -x")
}

func TestTransientSourceErrorDoesNotPreventAnUndo(t *testing.T) {
	source, target := startJob(t, "")
	target.run("mirror failover m -x")
	source.AddRule(brokertest.Rule{API: "OffsetForLeaderEpoch", Error: "FENCED_LEADER_EPOCH", Count: 1})
	target.run("mirror undo m -x")
}

// The topic is deleted in order to be copied anew. Its offsets go with it, and the source has none for these groups.
func TestFailbackNamesTheGroupsThatLoseTheirOffsets(t *testing.T) {
	for _, isUndo := range []bool{false, true} {
		t.Run(fmt.Sprint("undo=", isUndo), func(t *testing.T) {
			here, source := startPair(t)
			here.set("cleanup.policy", "compact")
			here.write("a", "b")
			source.run(createLine(here, "orders"))
			source.awaitEqual(here)
			source.run("mirror failover m -x")
			line := "mirror create m orders --reverse --from " + source.Bootstrap()
			if isUndo {
				here, line = source, "mirror undo m"
			}
			here.write("a")
			here.commit("own", 1)
			here.commit("unread", 0)
			here.run("group reset-offsets workers --share -t orders --to-offset 1 -x")
			for _, execute := range []string{"", " -x"} {
				out := here.run(line + " --save-to " + t.TempDir() + execute)
				contains(t, out, "group own loses its offset in orders-0, which is 1")
				contains(t, out, "group unread loses its offset in orders-0")
				contains(t, out, "share group workers loses its offset in orders-0")
			}
		})
	}
}

// A share group cannot be lowered without its coordinator. If the log were truncated first, the undo could not be given up.
func TestUndoChangesNothingWithoutAShareCoordinator(t *testing.T) {
	source, target := startPair(t, "brokers=3", "share.coordinator.state.topic.replication.factor=1", "share.coordinator.state.topic.min.isr=1",
		"share.coordinator.state.topic.num.partitions=3")
	source.write("a")
	target.run(createLine(source, "orders --group !* --replication-factor 3"))
	target.awaitEqual(source)
	target.run("mirror failover m -x")
	target.write("rehearsed")
	target.run("group reset-offsets workers --share -t orders --to-latest -x")
	down := target.topic("orders").Partitions[0].Leader%3 + 1
	target.Cause(brokertest.Event{Kind: brokertest.BrokerDown, Broker: down})
	undo := "mirror undo m -x --save-to " + t.TempDir()
	target.awaitPrinted(undo+" --wait 100ms", "__share_group_state has no active coordinator")
	equal(t, "the end", target.endOf("orders"), 2)
	equal(t, "the state", target.topic("orders").Mirror.State, metadata.MirrorWritable)

	target.Cause(brokertest.Event{Kind: brokertest.BrokerUp, Broker: down})
	target.run(undo)
	equal(t, "the end", target.endOf("orders"), 1)
}

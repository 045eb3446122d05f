package mirror_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
)

// These tests let the two clusters differ in ways that the mirror's own lists and states do not show.

func (s *site) recreate(topic string) {
	s.run("topic delete -x " + topic)
	s.CreateTopics(brokertest.Topic{Name: topic, Partitions: 1})
	s.client = s.connect()
}

func (s *site) awaitEnd(topic string, end int64) {
	s.t.Helper()
	testkit.Eventually(s.t, fmt.Sprint("the end ", end, " of ", topic), func() bool { return s.endOf(topic) == end }, withinTimeout())
}

// startOutage returns sites that share three records. East has one more, and west has failed over and has two of its own.
func startOutage(t *testing.T) (east, west *site) {
	east, west = startPair(t)
	east.set("retention.ms", "-1")
	east.write("oldest", "older", "old")
	west.run(createLine(east, "*"))
	west.awaitEqual(east)
	west.run("mirror failover m -x")
	east.write("never copied")
	west.write("new", "newer")
	return east, west
}

func TestFailbackKeepsOlderRecordsAndRetention(t *testing.T) {
	for _, westStart := range []int64{2, 3, 4} { // before, at and after the end of the common records
		t.Run(fmt.Sprint("west starts at ", westStart), func(t *testing.T) {
			east, west := startOutage(t)
			west.set("retention.ms", "604800000")
			west.deleteRecords(westStart)
			dir := t.TempDir()
			out := east.run(createLine(west, "* --reverse --save-to "+dir))
			east.awaitEnd("orders", 5)
			east.run("mirror promote m --still 0s -x")
			equal(t, "log start", east.startOf("orders"), 0)
			equal(t, "retention", east.setting("retention.ms"), "-1")
			contains(t, contentOf(east.Broker), "oldest")
			contains(t, contentOf(east.Broker), "newer")
			equal(t, "the lost record is kept", strings.Contains(contentOf(east.Broker), "never copied"), false)
			contains(t, filesIn(dir), "never copied")
			contains(t, out, "keeps its older records")

			// The next mirror leaves west's retention alone too, and a move to west names what it lacks.
			west.run(createLine(east, "* --replace --reverse --accept orders --save-to "+dir))
			equal(t, "retention of west", west.setting("retention.ms"), "604800000")
			west.rejects("mirror promote m --still 0s -x", fmt.Sprintf("only the source has the offsets 0 to %d of orders-0", westStart-1))
			west.run("mirror promote m --still 0s --accept orders -x")
		})
	}
}

func TestPromotionAfterAFailbackNeedsEachReplica(t *testing.T) {
	t.Parallel()
	brokers := brokertest.StartCluster(t, 3, "offsets.topic.num.partitions=1")
	east, west := &site{Broker: brokers[0], t: t}, startSite(t)
	east.run("topic create orders --partitions 1 --replicas 3")
	west.run(createLine(east, "*"))
	west.run("mirror failover m -x")
	west.write("new")
	brokers[2].Stop()
	east.run(createLine(west, "* --reverse --save-to "+t.TempDir()))
	east.rejects("mirror promote m --still 0s --accept orders -x", "--accept broker:3")
	east.run("mirror promote m --still 0s --accept broker:3 -x")
}

func TestFailbackShowsAndSavesBothEnds(t *testing.T) {
	east, west := startOutage(t)
	west.deleteRecords(2) // the retentions are equal, so this deletion follows
	dir := t.TempDir()
	back := "mirror create m * --reverse --refresh 50ms --from " + west.Bootstrap()
	for _, out := range []string{east.run(back), east.run(back + " -x --save-to " + dir)} {
		hasRow(t, out, "orders 0 0 1 2")
		hasRow(t, out, "orders 0 3 3 1")
	}
	contains(t, filesIn(dir), "oldest")
	contains(t, filesIn(dir), "never copied")
	testkit.Eventually(t, "the log start", func() bool { return east.startOf("orders") == 2 }, withinTimeout())
}

func TestFailbackNamesATopicThatIsCopiedAnew(t *testing.T) {
	east, west := startOutage(t)
	must(east.admin.CreatePartitions(t.Context(), 1, "orders"))
	plan := east.run("mirror create m * --reverse --from " + west.Bootstrap())
	contains(t, plan, "because it has more partitions here")
	hasRow(t, plan, "orders 0 0 3 4")
}

func TestFailbackRejectsATopicThatTheSourceHasDeleted(t *testing.T) {
	east, west := startJob(t, "")
	west.run("mirror failover m -x")
	west.run("topic delete invoices -x")
	back := createLine(west, "* --reverse --save-to "+t.TempDir())
	east.rejects(back, "only this cluster has the topic invoices")
	equal(t, "read-only after the rejection", east.topic("orders").IsMirror(), false)
	east.run(back + " --accept invoices")
}

func TestFailbackWaitsForTheTransactionsOfTheFirstSite(t *testing.T) {
	east, west := startOutage(t)
	producer := east.beginTransaction()
	east.rejects(createLine(west, "* --reverse --wait 1ms --save-to "+t.TempDir()), "a transaction is open")
	must(0, producer.EndTransaction(t.Context(), kgo.TryCommit))
	contains(t, east.run("mirror failover m -x"), "0 topics: ") // it has never been a copy, so it has lost nothing
	east.awaitEnd("orders", 6)
	equal(t, "aborted transactions", len(must(logOf(east.Broker).AbortedTxnsIn(0, 6))), 0)
}

// Rule 12. The pause keeps the copier from raising the epochs.
func TestFailoverJustAfterAFailbackWritesInALaterEpoch(t *testing.T) {
	east, west := startOutage(t)
	producer := east.beginTransaction()
	east.rejects(createLine(west, "* --reverse --wait 1ms --save-to "+t.TempDir()), "a transaction is open")
	east.pause()
	must(0, producer.EndTransaction(t.Context(), kgo.TryAbort))
	east.run("mirror undo m -x --save-to " + t.TempDir())
	east.run("mirror failover m -x")
	lead := east.topic("orders").Mirror.Partitions[0].OwnEpoch - west.topic("orders").Partitions[0].LeaderEpoch
	equal(t, fmt.Sprint("a lead of ", lead, " epochs is enough"), lead >= 1000, true)
}

func TestPromotionAcceptsAnotherTopicWithTheSameName(t *testing.T) {
	source, target := startJob(t, "")
	target.run("topic create later")
	source.run("topic create later")
	target.rejects("mirror promote m --still 0s --wait 20s -x", "different topics with the name later")
	target.run("mirror promote m --still 0s --accept later --wait 20s -x")
}

func TestLaterTopicWithTheNameOfADeletedCopyIsCopied(t *testing.T) {
	source, target := startJob(t, "")
	source.run("topic delete invoices -x")
	target.run("topic delete invoices -x")
	source.CreateTopics(brokertest.Topic{Name: "invoices", Partitions: 1})
	source.writeTo("invoices", "a")
	target.run("mirror promote m --still 0s -x")
	equal(t, "end", target.endOf("invoices"), 1)
}

func TestSwitchesNameADeletedCopy(t *testing.T) {
	_, target := startJob(t, "")
	target.run("topic delete invoices -x")
	const difference = "only the source has the topic invoices"
	contains(t, target.run("mirror failover m"), "warning: "+difference)
	contains(t, target.run("mirror promote m"), "needs --accept invoices: "+difference)
	target.rejects("mirror promote m --still 0s -x", difference)
	equal(t, "read-only after the rejection", target.topic("orders").IsMirror(), true)
	contains(t, target.run("mirror promote m --still 0s --accept invoices -x"), "warning: "+difference)
	target.rejects("mirror undo m -x", difference)
	target.run("mirror undo m --accept invoices -x")
}

// The reset tool of Kafka Streams deletes changelogs, and the application creates them again.
func TestUndoCopiesTopicsThatARehearsalHasDeleted(t *testing.T) {
	source, target := startJob(t, "")
	source.writeTo("invoices", "a")
	target.run("mirror failover m -x")
	target.recreate("invoices")
	target.rejects("mirror undo m -x", "different topics with the name invoices")
	target.run("topic delete invoices -x")
	target.run("mirror undo m -x")
	target.awaitEnd("invoices", 1)
}

func TestPromotionAfterAFailoverIsRejected(t *testing.T) {
	source, target := startJob(t, "")
	target.run("mirror failover m -x")
	source.write("later")
	target.rejects("mirror promote m --still 0s -x", "only the source has the offsets 3 to 3 of orders-0: `barnabas mirror undo`")
	target.write("rehearsed") // the ends are equal now
	out, _ := target.try("mirror promote m")
	contains(t, out, "only this cluster has the offsets 3 to 3 of orders-0")
	contains(t, out, "only the source has the offsets 3 to 3 of orders-0")
}

func TestGroupThatTheSourceDeletesLosesItsOffsets(t *testing.T) {
	source, target := startJob(t, "")
	source.commit("search", 3)
	target.awaitOffset("search", 3)
	target.pause()
	source.run("group delete search")
	target.Restart() // no broker remembers the group
	target.run("mirror resume m")
	target.awaitPrinted("mirror promote m --still 0s -x", "the topics are writable")
	offsets := target.run("group offsets billing")
	contains(t, offsets, "orders")
	offsets, _ = target.try("group offsets search")
	equal(t, "the deleted group has an offset", strings.Contains(offsets, "orders"), false)
}

func TestTopicThatTheSourceDeletesKeepsItsOffsets(t *testing.T) {
	source, target := startJob(t, "")
	source.run("topic delete orders -x")
	source.writeTo("invoices", "a")
	source.run("group reset-offsets billing -t invoices --to-latest --execute")
	target.awaitPrinted("group offsets billing", "invoices")
	equal(t, "offset", target.committed("billing"), 1)
}

func TestFailoverNamesWhatARehearsalHasLeft(t *testing.T) {
	source, target := startJob(t, "")
	equal(t, "the first failover warns", strings.Contains(target.run("mirror failover m -x"), "if that was a rehearsal"), false)
	target.write("test", "too")
	target.commit("billing", 5)
	source.Stop()
	out := target.run("mirror failover m -x")
	contains(t, out, "if that was a rehearsal")
	contains(t, out, "warning: only this cluster has the offsets 3 to 4 of orders-0")
	contains(t, out, "warning: the group billing has committed the offset 5 of orders-0 here, and the source's is 1")
}

func TestUndoChecksTheDirectoryFirst(t *testing.T) {
	_, target := startJob(t, "")
	target.run("mirror failover m -x")
	target.write("own")
	file := filepath.Join(t.TempDir(), "file")
	must(0, os.WriteFile(file, nil, 0o600))
	target.rejects("mirror undo m -x --save-to "+file+"/saved", "not a directory")
	equal(t, "read-only after the rejection", target.topic("orders").IsMirror(), false)
}

func TestSourceThatDemandsALoginIsNamedSo(t *testing.T) {
	source, target := startPair(t)
	target.run(createLine(source, "orders"))
	address := source.Address()
	source.Close()
	brokertest.Start(t, "listeners=SASL_PLAINTEXT://"+address, "security.inter.broker.protocol=SASL_PLAINTEXT",
		"sasl.enabled.mechanisms=SCRAM-SHA-256", "sasl.mechanism.inter.broker.protocol=SCRAM-SHA-256",
		"listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;")
	target.awaitDescribed("may expect TLS or a login")
}

func TestDeadLettersFollowOnlyIntoTopicsOfTheMirror(t *testing.T) {
	const key = "errors.deadletterqueue."
	source, target := startPair(t)
	source.run("topic create dlq.copied -c " + key + "group.enable=true")
	target.run("topic create dlq.local -c " + key + "group.enable=true")
	target.run("config set group own " + key + "topic.name=dlq.local")
	source.run("topic create dlq.local -c " + key + "group.enable=true") // only so that a group may name it
	for group, topic := range map[string]string{"follows": "dlq.copied", "own": "dlq.copied", "intruder": "dlq.local"} {
		source.commit(group, 0)
		source.run("config set group " + group + " " + key + "topic.name=" + topic + " " + key + "copy.record.enable=true")
	}
	source.run("topic delete dlq.local --execute")
	target.run(createLine(source, "*"))
	target.awaitDescribed("would get no dead letters")
	target.awaitDescribed("; 1 problem")
	contains(t, target.run("mirror failover m"), "would get no dead letters")
	image := inspect.Store(target.Broker).Image()
	for group, want := range map[string]string{"follows": "dlq.copied true", "own": "dlq.local ", "intruder": " "} {
		settings := image.Config(metadata.GroupResource, group)
		equal(t, group, settings[key+"topic.name"]+" "+settings[key+"copy.record.enable"], want)
	}
	equal(t, "the copy takes dead letters", image.Config(metadata.TopicResource, "dlq.copied")[key+"group.enable"], "true")
}

func TestRecordsThatReturnAtTheSourceAreReportedAndCopied(t *testing.T) {
	t.Parallel()
	source, target := startSite(t, withStore(t)...), startSite(t)
	source.run("topic create orders -p 1" + tieredForEver)
	source.write("first", "second", "third")
	source.commit("readers", 3)
	testkit.Eventually(t, "the upload", func() bool { return logOf(source.Broker).LocalStartOffset() == 3 }, withinTimeout())
	target.run(createLine(source, "*"))
	target.awaitEnd("orders", 3)
	source.deleteRecords(2)
	testkit.Eventually(t, "the deletion", func() bool { return target.startOf("orders") == 2 }, withinTimeout())

	source.run("topic undelete orders --since -1h -x")
	target.awaitDescribed("the source has 2 older offsets that were deleted here: `barnabas mirror undo m orders`")
	contains(t, target.run("mirror failover m"), "lack older records")
	target.run("mirror undo m -x")
	equal(t, "the start after an undo without the name", target.startOf("orders"), 2)
	target.rejects("mirror undo m orders -x", "--save-to")
	target.run("mirror undo m orders -x --save-to " + t.TempDir())
	testkit.Eventually(t, "the new copy", func() bool { return strings.Contains(contentOf(target.Broker), "first") }, withinTimeout())
	target.awaitEnd("orders", 3)
	target.awaitOffset("readers", 3)
	target.awaitDescribed("; 0 problems")
}

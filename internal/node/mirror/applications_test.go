package mirror_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/brokertest"
	_ "github.com/barnabas-broker/barnabas/brokertest/full"
	"github.com/barnabas-broker/barnabas/internal/base/exposition/prom"
	"github.com/barnabas-broker/barnabas/internal/client/mirrorctl"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
)

func TestPlanNamesWhatItLeavesOut(t *testing.T) {
	source, target := startPair(t)
	for _, name := range []string{"_connect-configs", "_connect-offsets", "totals-sums-changelog", "totals-x-repartition"} {
		source.CreateTopics(brokertest.Topic{Name: name, Partitions: 1})
	}
	source.commit("totals", 0)
	source.commit("connect-sink", 0)
	plan := "mirror create m --from " + source.Bootstrap() + " "
	out := target.run(plan + "*")
	contains(t, out, "left out, 2 topics of the source: _connect-configs, _connect-offsets")
	contains(t, out, "the group connect-sink would go on here without _connect-configs, _connect-offsets")
	contains(t, target.run(plan+"_connect-*"), "it has positions")

	const warning = "the group totals would go on here without totals-sums-changelog, totals-x-repartition"
	contains(t, target.run(createLine(source, "orders*")), warning)
	target.awaitDescribed(warning)
	contains(t, target.run("mirror promote m"), warning)
	contains(t, target.run("mirror failover m"), warning)
}

func TestShareGroupsAndTheSettingsOfGroupsComeAlong(t *testing.T) {
	source, target := startPair(t)
	source.write("a", "b", "c")
	source.run("group reset-offsets workers --share -t orders --to-offset 1 -x")
	source.run("config set group workers share.isolation.level=read_committed")
	target.run(createLine(source, "orders"))
	target.awaitPrinted("group describe workers", "total lag 2")
	target.awaitPrinted("config describe group workers", "read_committed")

	source.run("group reset-offsets workers -t orders --to-offset 2 -x")
	contains(t, target.run("mirror promote m"), "a share group") // the first round after the promotion forgets it
	target.run("mirror promote m --still 0s -x")
	contains(t, target.run("group describe workers"), "total lag 1")
}

func TestShareGroupThatHasFinishedRepeatsNothing(t *testing.T) {
	source, target := startPair(t)
	source.write("a", "b", "c")
	source.run("group reset-offsets workers --share -t orders --to-earliest -x")
	worker := source.connect(kgo.ShareGroup("workers"), kgo.ConsumeTopics("orders"))
	for count := 0; count < 3; {
		for _, r := range worker.PollFetches(t.Context()).Records() {
			r.Ack(kgo.AckAccept)
			count++
		}
	}
	must(0, worker.FlushAcks(t.Context()))
	worker.Close()
	source.awaitPrinted("group describe workers", "total lag 0")
	target.run(createLine(source, "orders"))
	target.run("mirror promote m --still 0s -x")
	contains(t, target.run("group describe workers"), "total lag 0")
}

func TestStartOffsetOfAShareGroupIsLowered(t *testing.T) {
	source, target := startPair(t)
	source.write("a", "b", "c")
	source.run("group reset-offsets workers --share -t orders --to-offset 2 -x")
	target.run(createLine(source, "orders"))
	target.awaitPrinted("group describe workers", "total lag 1")
	target.change(metadata.FailTopics, nil)
	target.awaitPrinted("mirror describe", "failed-read-only")
	target.change(mirrorctl.LowerOffsets, map[int32]int64{0: 0})
	target.awaitPrinted("group describe workers", "total lag 3")
}

func TestFailbackLowersGroupsThatTheMirrorHasNotCopied(t *testing.T) {
	for _, isUndo := range []bool{false, true} {
		t.Run(fmt.Sprint("undo=", isUndo), func(t *testing.T) {
			here, source := startOutage(t)
			line, from, lag := strings.Replace(createLine(source, "* --reverse"), " -x", "", 1), 4, 2
			if isUndo {
				here, source, line, from, lag = source, here, "mirror undo m", 5, 1
			}
			here.run("group reset-offsets workers --share -t orders --to-latest -x")
			here.commit("own", int64(from))
			line += " --save-to " + t.TempDir()
			plan := here.run(line)
			contains(t, plan, fmt.Sprintf("share group workers in orders-0 is lowered from %d to 3", from))
			contains(t, plan, fmt.Sprintf("group own in orders-0 is lowered from %d to 3", from))
			here.run(line + " -x")
			here.awaitEqual(source)
			here.awaitPrinted("group describe workers", fmt.Sprint("total lag ", lag))
			equal(t, "the offset", here.committed("own"), 3)
		})
	}
}

func TestTopicsKeepTheirNumberOfReplicas(t *testing.T) {
	t.Parallel()
	source, target := startSite(t, "brokers=2"), startSite(t, "brokers=2", "default.replication.factor=1")
	source.CreateTopics(brokertest.Topic{Name: "orders", Partitions: 1, Replicas: 2})
	target.run(createLine(source, "orders"))
	testkit.Eventually(t, "the topic", func() bool { return target.topic("orders") != nil }, withinTimeout())
	equal(t, "replicas", len(target.topic("orders").Partitions[0].Replicas), 2)
	contains(t, startSite(t).run(createLine(source, "orders")), "has the replication factor 2 at the source, and 1 here")
}

func TestDetachedGroupIsAProblemAndCanFollowAgain(t *testing.T) {
	source, target := startJob(t, "")
	awaitProblems := func(count string) {
		t.Helper()
		testkit.Eventually(t, count+" problems", func() bool {
			var w prom.Samples
			inspect.Node(target.Broker).WriteMetrics(w.Writer(), false)
			return bytes.Contains(w.Bytes(), []byte(`barnabas_mirror_problems{mirror="m"} `+count))
		}, withinTimeout())
	}
	target.commit("billing", 3)
	source.commit("billing", 2)
	awaitProblems("1")
	target.awaitIncident("if it has committed here, after `barnabas group delete`")
	contains(t, target.run("mirror failover m"), "may not be the source's: billing")
	target.run("group delete billing")
	target.awaitOffset("billing", 2)
	awaitProblems("0")
}

func TestGroupWithTooLongMetadataIsNamed(t *testing.T) {
	source, target := startPair(t, "offset.metadata.max.bytes=10")
	source.commitWithMetadata("wordy", 0, strings.Repeat("x", 11))
	target.run(createLine(source, "orders"))
	target.awaitPrinted("mirror promote m --still 0s --wait 1ms -x", "in the group wordy, the metadata of an offset is longer")
	equal(t, "state", target.topic("orders").Mirror.State, metadata.Mirroring)
	target.run(createLine(source, "orders --replace --group !wordy"))
	target.run("mirror promote m --still 0s -x")
}

// Rule 26. On a long link each request costs a round trip.
func TestFirstCopyAsksNoQuestionForEachPartition(t *testing.T) {
	const partitions = 30
	source, target := startPair(t)
	topic := brokertest.Topic{Name: "wide", Partitions: partitions}
	for n := range int32(2 * partitions) {
		topic.Records = append(topic.Records, brokertest.Record{Partition: new(n % partitions), Value: []byte("v")})
	}
	source.CreateTopics(topic)
	source.run("topic delete-records wide --all --execute")
	source.RecordRequests(t)
	target.run(createLine(source, "wide --group !*"))
	testkit.Eventually(t, "the log start offsets", func() bool {
		starts, _ := target.admin.ListStartOffsets(t.Context(), "wide")
		for n := range int32(partitions) {
			if starts["wide"][n].Offset != 2 {
				return false
			}
		}
		return true
	}, withinTimeout())
	if questions := source.countRequests("ListOffsets"); questions >= partitions {
		t.Errorf("%d partitions have needed %d ListOffsets", partitions, questions)
	}
}

func TestDetachedGroupThatTheSourceDeletesIsForgotten(t *testing.T) {
	source, target := startJob(t, "")
	target.commit("billing", 3)
	target.awaitDescribed("it is in use here")
	source.run("group delete billing")
	target.awaitDescribed("0 groups")
	equal(t, "offset", target.committed("billing"), 3)
}

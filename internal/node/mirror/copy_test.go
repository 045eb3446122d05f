package mirror_test

import (
	"bytes"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/base/exposition/prom"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// Rules 1, 3 and 9 to 12.
func TestReplicasStayEqualThroughElectionsOnBothSides(t *testing.T) {
	t.Parallel()
	source, target := startSite(t, "brokers=2"), startSite(t, "brokers=3")
	source.CreateTopics(brokertest.Topic{Name: "orders", Partitions: 1})
	elect := brokertest.Event{Kind: brokertest.NewLeader, Topic: "orders"}
	source.Cause(elect)
	source.write("first")
	must(0, source.beginTransaction().EndTransaction(t.Context(), kgo.TryAbort))
	target.run(createLine(source, "orders* --replication-factor 3"))
	for range 2 {
		target.Cause(elect)
		source.write("a")
		source.Cause(elect)
		source.write("b")
		target.awaitEqual(source)
	}
	target.Cause(elect)
	for _, b := range target.Brokers() {
		equal(t, "the newest epoch of a replica", logOf(b).LatestEpoch(), logOf(source.Broker).LatestEpoch())
	}
	source.commit("g", 3)
	target.run("mirror promote m --still 0s -x")
	equal(t, "offset", target.committed("g"), 3)
	equal(t, "a wide margin", target.topic("orders").Partitions[0].LeaderEpoch > source.topic("orders").Partitions[0].LeaderEpoch+1000, true)
	target.write("own")
	target.awaitEqual(target)
}

// Rule 4.
func TestLogStartFollowsTheSource(t *testing.T) {
	source, target := startPair(t, "brokers=2")
	source.write("gone")
	source.send(protocol.Producer{ID: 77}, time.Now().UnixMilli(), 5)
	source.deleteRecords(3)
	target.run(createLine(source, "orders --replication-factor 2"))
	target.awaitEqual(source)
	source.write("a", "b")
	target.awaitEqual(source)
	source.deleteRecords(8)
	target.awaitEqual(source)
	target.Cause(brokertest.Event{Kind: brokertest.NewLeader, Topic: "orders"})
	target.run("mirror promote m --still 0s -x")
	target.write("own")
}

func TestEmptyTopicKeepsItsOffset(t *testing.T) {
	source, target := startPair(t, "brokers=2")
	source.write("a", "b")
	source.deleteRecords(2)
	target.run(createLine(source, "orders --replication-factor 2"))
	target.run("mirror promote m --still 0s -x")
	target.write("own")
	equal(t, "end", logOf(target.Broker).LogEndOffset(), 3)
}

func TestTopicsPartitionsAndSettingsFollow(t *testing.T) {
	source, target := startPair(t)
	alter := func(s *site, key, value string) kadm.AlterConfigsResponse {
		return must(s.admin.AlterTopicConfigs(t.Context(), []kadm.AlterConfig{{Name: key, Value: &value}}, "orders"))[0]
	}
	source.CreateTopics(brokertest.Topic{Name: "taken"}, brokertest.Topic{Name: "_state"})
	target.CreateTopics(brokertest.Topic{Name: "taken"})
	target.rejects(createLine(source, "*"), "has a topic with that name")
	target.rejects(createLine(source, "typo"), "has no topic 'typo'")
	source.rejects(createLine(source, "orders"), "another cluster id")
	target.run("mirror create m orders --from " + source.Bootstrap())
	contains(t, target.run("mirror describe"), "no mirrors")
	target.run(createLine(source, "* --exclude taken"))

	alter(target, "retention.bytes", "1000000")
	alter(target, "max.message.bytes", "10") // rule 3
	alter(source, "retention.bytes", "2000000")
	alter(source, "retention.ms", "3600000")
	source.write("larger than max.message.bytes")
	source.CreateTopics(brokertest.Topic{Name: "later"})
	must(source.admin.UpdatePartitions(t.Context(), 3, "orders"))
	testkit.Eventually(t, "the changes", func() bool {
		return target.topic("later") != nil && len(target.topic("orders").Partitions) == 3 && target.setting("retention.ms") == "3600000"
	}, withinTimeout())
	target.awaitEqual(source)
	equal(t, "own setting", target.setting("retention.bytes"), "1000000")
	equal(t, "_state", target.topic("_state"), nil)

	_, code := target.send(protocol.Producer{ID: 1}, 1, 1)
	equal(t, "a write", code, protocol.ErrPolicyViolation)
	equal[error](t, "more partitions", must(target.admin.UpdatePartitions(t.Context(), 9, "orders"))["orders"].Err, kerr.PolicyViolation)
	contains(t, alter(target, "remote.storage.enable", "true").ErrMessage, "is a mirror")
	target.rejects(createLine(source, "orders --replace"), "leave out later")
	target.rejects("mirror delete m", "still a mirror")

	must(target.admin.DeleteTopic(t.Context(), "later"))
	target.run("mirror promote m orders --still 0s -x")
	equal(t, "deleted topic", target.topic("later"), nil)
	target.run("mirror delete m")
}

// Rule 8.
func TestLagIsReportedUnderARateLimit(t *testing.T) {
	source, target := startPair(t)
	source.write(strings.Repeat("a", 1000), "b", "c")
	target.run(createLine(source, "orders --rate 1"))
	testkit.Eventually(t, "the lag", func() bool {
		var w prom.Samples
		inspect.Node(target.Broker).WriteMetrics(w.Writer(), false)
		return bytes.Contains(w.Bytes(), []byte(`barnabas_mirror_lag_records{mirror="m",topic="orders"} 2`))
	}, withinTimeout())
	target.rejects("mirror promote m --wait 1ms -x", "the source has the offsets 0 to 3, and the copy 0 to 1")
	target.run("mirror create m --replace --rate 0 -x")
	target.awaitEqual(source)
}

// Rules 2, 5 and 6.
func TestDivergenceStopsTheTopicUntilItsRecordsAreSaved(t *testing.T) {
	loseTail := func(source *site) {
		l := logOf(source.Broker)
		must(0, l.BecomeFollower(l.LeaderEpoch()))
		must(l.TruncateTo(1, l.LeaderEpoch()))
		must(l.BecomeLeader(l.LeaderEpoch()))
		source.client = source.connect()
	}
	for reason, damage := range map[string]func(source, target *site){
		"created it again": func(source, _ *site) {
			must(source.admin.DeleteTopic(source.t.Context(), "orders"))
			source.CreateTopics(brokertest.Topic{Name: "orders", Partitions: 1})
		},
		"ends at offset 1": func(source, _ *site) { loseTail(source) },
		"another batch at offset 2": func(source, _ *site) {
			loseTail(source)
			source.write("x", "y", "z")
		},
	} {
		t.Run(reason, func(t *testing.T) {
			source, target := startPair(t)
			source.write("first", "the only copy", "last")
			target.run(createLine(source, "orders"))
			target.awaitEqual(source)
			before := contentOf(target.Broker)
			target.pause()
			damage(source, target)
			target.run("mirror resume m")
			target.awaitIncident("has stopped")
			contains(t, target.run("mirror describe m"), reason)
			target.rejects("mirror promote m -x", "differs from the source")
			target.run("mirror undo m")
			equal(t, "the copy", contentOf(target.Broker), before)

			dir := t.TempDir()
			target.run("mirror undo m -x --save-to " + dir)
			contains(t, filesIn(dir), "the only copy")
			equal(t, "all is saved", strings.Contains(filesIn(dir), "first"), true) // leader epochs show none of these differences
			source.client = source.connect()
			source.write("later")
			source.commit("g", 1)
			testkit.Eventually(t, "the new copy",
				func() bool { return strings.Contains(contentOf(target.Broker), "later") && target.committed("g") == 1 }, withinTimeout())
		})
	}
}

// Rule 2.
func TestOtherClusterAtTheAddressIsNotFollowed(t *testing.T) {
	source, target := startPair(t)
	target.run(createLine(source, "orders"))
	must(source.admin.DeleteTopic(t.Context(), "orders"))
	target.awaitIncident("has deleted the topic")
	address := source.Address()
	source.Close()
	startSite(t, "listeners=PLAINTEXT://"+address)
	target.awaitIncident("belongs to the cluster")
	equal(t, "the copy stays", target.topic("orders").IsMirror(), true)
}

func TestConsoleShowsTheLag(t *testing.T) {
	address := peers.HoldAddress(t)
	source, target := startPair(t, "barnabas.console.listener=HTTP://"+address)
	source.write(strings.Repeat("a", 1000), "b", "c")
	target.run(createLine(source, "orders --rate 1"))
	testkit.Eventually(t, "the lag", func() bool {
		resp := must(http.Get("http://" + address + "/mirrors"))
		defer resp.Body.Close()
		equal(t, "status", resp.StatusCode, http.StatusOK)
		return bytes.Contains(must(io.ReadAll(resp.Body)), []byte(`<td class="n">2</td>`))
	}, withinTimeout())
}

// Rule 3.
func TestGapsAndUnusualBatchesAreCopiedAsTheyAre(t *testing.T) {
	source, target := startPair(t, "brokers=2")
	source.write("first")
	l := logOf(source.Broker)
	epoch, now := l.LeaderEpoch(), time.Now().UnixMilli()
	must(0, l.BecomeFollower(epoch))
	for _, batch := range [][]byte{
		protocol.AppendEmptyBatch(nil, &protocol.RecordBatch{BaseOffset: 5, LastOffsetDelta: 3, LeaderEpoch: epoch, Magic: 2, ProducerID: 9, MaxTimestamp: now}),
		must(protocol.AppendBatch(nil, protocol.BatchOptions{BaseOffset: 1 << 33, LeaderEpoch: epoch, Control: true},
			protocol.Record{Offset: 1 << 33, Timestamp: now, Key: []byte{0, 0, 0, 99}})),
	} {
		must(l.AppendAsFollower(batch, epoch))
	}
	must(l.BecomeLeader(epoch))
	source.write("last")
	target.run(createLine(source, "orders --replication-factor 2"))
	target.awaitEqual(source)
}

// Rule 7: the next leader must know how long the copy has been current.
func TestCompactedTopicNotesItsProgress(t *testing.T) {
	source, target := startPair(t)
	source.CreateTopics(brokertest.Topic{Name: "table", Partitions: 1, Configs: map[string]string{"cleanup.policy": "compact"}})
	target.run(createLine(source, "table"))
	// The clock advances in steps, and a note may be taken at any of them. The next one is due a tenth of delete.retention.ms later.
	oldest := target.Now().Add(5*time.Hour - 24*time.Hour/10).UnixMilli()
	target.Advance(5 * time.Hour)
	testkit.Eventually(t, "the note", func() bool { return target.topic("table").Mirror.Partitions[0].CaughtUpMs >= oldest }, withinTimeout())
}

func TestTieredSourceIsCopiedWhole(t *testing.T) {
	t.Parallel()
	source, target := startSite(t, "barnabas.remote.storage.url=file://"+t.TempDir(), "barnabas.remote.storage.copy.interval.ms=1",
		"barnabas.remote.storage.verify.delay.ms=1", "remote.log.manager.task.interval.ms=20"), startSite(t)
	source.CreateTopics(brokertest.Topic{Name: "orders", Partitions: 1,
		Configs: map[string]string{"remote.storage.enable": "true", "local.retention.ms": "1", "segment.ms": "1"}})
	source.write("in the store")
	testkit.Eventually(t, "the deletion of the local segment", func() bool {
		source.write("later")
		must(logOf(source.Broker).DeleteOldSegments())
		return logOf(source.Broker).LocalStartOffset() > 0
	}, withinTimeout())
	contains(t, target.run(createLine(source, "orders")), "remote.storage.enable")
	target.run("mirror promote m --still 0s -x")
	contains(t, contentOf(target.Broker), "in the store")
	equal(t, "settings", target.setting("remote.storage.enable")+target.setting("local.retention.ms"), "")
}

// A source that knows the mirror's rack redirects its first fetch. That response has no records, although the log has some.
func TestRedirectionIsNoGap(t *testing.T) {
	source := startSite(t, "broker.rack=far", "barnabas.client.racks=127.0.0.0/8=near,::1=near", "barnabas.client.racks.consumers=User:*",
		"replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector")
	store, target := inspect.Store(source.Broker), startSite(t)
	epoch := must(store.RegisterBroker(t.Context(), metadata.BrokerRegistration{ID: 2, Incarnation: protocol.UUID{2}, PreviousEpoch: -1, Rack: "near",
		Endpoints: store.Image().Broker(1).Endpoints}))
	must(store.CreateTopics(t.Context(), metadata.CreateTopics{Topics: []metadata.NewTopic{{
		Name: "orders", Partitions: -1, ReplicationFactor: -1, Assignments: []metadata.ReplicaAssignment{{Brokers: []int32{1, 2}}}}}}))
	producer := source.connect(kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite())
	must(0, producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("a")}).FirstErr())
	fetch := replication.FollowerFetch{Broker: 2, BrokerEpoch: epoch, Offset: 1, Received: time.Now()}
	must(0, inspect.Broker(source.Broker).Replicas.Get("orders", 0).NoteFetch(0, fetch))
	target.run(createLine(source, "orders --replication-factor 1"))
	target.awaitEqual(source)
}

package cli_test

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/base/exposition/prom"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/protocol"
)

// awaitLagText waits until a text matches each regular expression.
func awaitLagText(t *testing.T, read func() string, patterns ...string) {
	t.Helper()
	testkit.Eventually(t, "the lag", func() error {
		text := read()
		for _, pattern := range patterns {
			if !regexp.MustCompile("(?m)" + pattern).MatchString(text) {
				return fmt.Errorf("no %s in\n%s", pattern, text)
			}
		}
		return nil
	}, testkit.Every(100*time.Millisecond))
}

func lagMetrics(brokers ...*brokertest.Broker) func() string {
	return func() string {
		var out prom.Samples
		for _, b := range brokers {
			inspect.Node(b).WriteMetrics(out.Writer(), false)
		}
		return string(slices.Concat(regexp.MustCompile(`(?m)^\w*(group_lag|remotefetch).*\n`).FindAll(out.Bytes(), -1)...))
	}
}

func TestLagInSecondsComesFromEachLeader(t *testing.T) {
	t.Parallel()
	brokers := brokertest.StartCluster(t, 3, "offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1",
		"share.coordinator.state.topic.num.partitions=1")
	o := newOperator(t, brokers)
	o.run(0, "topic", "create", "t", "--assignment", "1,2,3")
	brokertest.AwaitMetadata(t, brokers...)
	c, err := kgo.NewClient(kgo.SeedBrokers(brokers[0].Address()), kgo.TransactionalID("x"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	check(err)
	defer c.Close()
	for _, end := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort} {
		check(c.BeginTransaction())
		for p := range int32(3) {
			check(c.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Partition: p, Timestamp: time.Now().Add(-50 * time.Hour)}).FirstErr())
		}
		check(c.EndTransaction(t.Context(), end))
	}
	o.run(0, "group", "reset-offsets", "behind", "-t", "t", "--to-earliest", "--execute")
	o.run(0, "group", "reset-offsets", "done", "-t", "t", "--to-offset", "1", "--execute")
	o.run(0, "group", "reset-offsets", "queue", "--share", "-t", "t", "--to-earliest", "--execute")
	// The records are old, but have only just arrived.
	awaitLagText(t, lagMetrics(brokers...), `(barnabas_consumergroup_lag_seconds.consumergroup="behind".* \d{1,3}\n){3}`)
	brokers[0].Advance(50 * time.Hour)
	for group, seconds := range map[string]string{"behind": `180\d\d\d`, "queue": `180\d\d\d`, "done": "0"} {
		awaitLagText(t, lagMetrics(brokers...), fmt.Sprintf(`(barnabas_consumergroup_lag_seconds.consumergroup="%s".* %s\n){3}`, group, seconds))
	}
	list := func() string { return o.run(0, "group", "list") }
	awaitLagText(t, list, `^behind .* 12 +2d2h$`, `^queue .* 12 +2d2h$`, `^done .* 9 +0s$`)
	awaitLagText(t, func() string { return o.run(0, "group", "describe", "behind") }, `lag time 2d2h  total lag 12$`, `^t +2 +0 +4 +4 +2d2h`)

	brokers[0].AddRule(brokertest.Rule{API: "ListOffsets", Error: "UNKNOWN_SERVER_ERROR"})
	awaitLagText(t, list, `^behind .* - +-$`)
	awaitLagText(t, func() string { return o.run(0, "top", "-n", "1") }, `^behind +Empty +- +- +-$`)
}

func TestLagInSecondsReadsNoObjectStore(t *testing.T) {
	key := filepath.Join(t.TempDir(), "key")
	newOperator(t, []*brokertest.Broker{brokertest.Start(t)}).run(0, "key", "create", key)
	b := brokertest.Start(t, "barnabas.encryption.key.file="+key, "barnabas.remote.storage.url=file://"+t.TempDir(), "remote.log.manager.task.interval.ms=100",
		"barnabas.remote.storage.copy.interval.ms=100", "barnabas.remote.storage.snapshot.interval.ms=100", "barnabas.remote.storage.verify.delay.ms=100",
		"barnabas.remote.storage.check.interval.ms=500", "log.retention.check.interval.ms=100", "log.initial.task.delay.ms=0")
	records := slices.Repeat([]brokertest.Record{{Timestamp: time.Now().Add(-50 * time.Hour)}}, 50)
	records[0].Timestamp = time.Now().Add(-60 * time.Hour)
	b.CreateTopics(
		brokertest.Topic{Name: "tiered", Partitions: 1, Records: records[1:], Configs: map[string]string{"remote.storage.enable": "true", "local.retention.ms": "1"}},
		brokertest.Topic{Name: "sealed", Partitions: 1, Records: records, Configs: map[string]string{"barnabas.encryption": "true"}})
	testkit.Eventually(t, "the deletion of the local records", func() bool {
		return inspect.Broker(b).Parts().Logs.Get(protocol.TopicPartition{Topic: "tiered"}).LocalStartOffset() == 49
	})
	b.Restart() // it forgets when the records have arrived, so that their timestamps count
	o := newOperator(t, []*brokertest.Broker{b})
	o.run(0, "group", "reset-offsets", "g", "-t", "tiered", "-t", "sealed", "--to-offset", "1", "--execute")
	awaitLagText(t, lagMetrics(b), `lag_seconds.*"tiered". 180\d\d\d$`, `lag_seconds.*"sealed". 180\d\d\d$`)
	o.expect("lag time 2d2h", o.run(0, "group", "describe", "g"))
	awaitLagText(t, lagMetrics(b), `remotefetchrequests_total 0$`)
	o.run(0, "consume", "tiered", "--from-beginning", "-n", "1")
	awaitLagText(t, lagMetrics(b), `remotefetchrequests_total [1-9]`)
}

// The stored start offset of a share group is one write behind, and finished records may lie above an unfinished one.
func TestLagInSecondsOfAShareGroupSkipsFinishedRecords(t *testing.T) {
	b := brokertest.Start(t, "group.share.record.lock.duration.ms=60000")
	var records []brokertest.Record
	for hours := range time.Duration(3) {
		records = append(records, brokertest.Record{Timestamp: time.Now().Add((hours - 51) * time.Hour)})
	}
	b.CreateTopics(brokertest.Topic{Name: "t", Partitions: 1, Records: records})
	b.Restart() // it forgets when the records have arrived, so that their timestamps count
	o := newOperator(t, []*brokertest.Broker{b})
	o.run(0, "group", "reset-offsets", "queue", "--share", "-t", "t", "--to-earliest", "--execute")
	c, err := kgo.NewClient(kgo.SeedBrokers(b.Address()), kgo.ShareGroup("queue"), kgo.ConsumeTopics("t"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	jobs := c.PollFetches(t.Context()).Records()
	if len(jobs) != 3 {
		t.Fatalf("%d records of one batch", len(jobs))
	}
	c.MarkAcks(kgo.AckAccept, jobs[0], jobs[2])
	if err := c.FlushAcks(t.Context()); err != nil {
		t.Fatal(err)
	}
	awaitLagText(t, lagMetrics(b), `group_lag\{.* 1$`)
	o.expect(`topic="t"} 180`, lagMetrics(b)())
	o.expect("lag time 2d2h  total lag 1", o.run(0, "group", "describe", "queue"))
}

package cli_test

import (
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/metadata"
)

func TestSettingsThatDropRecordsNeedExecute(t *testing.T) {
	b := brokertest.Start(t, "log.retention.hours=720", "log.retention.check.interval.ms=3600000", "log.cleaner.enable=false")
	var records []brokertest.Record
	for _, days := range []time.Duration{40, 20, 10, 0} {
		records = append(records, brokertest.Record{Key: []byte("k"), Value: make([]byte, 1000), Timestamp: time.Now().Add(-days * 24 * time.Hour)})
	}
	b.CreateTopics(brokertest.Topic{Name: "plain", Records: records[1:]}, brokertest.Topic{Name: "empty"},
		brokertest.Topic{Name: "own", Records: records, Configs: map[string]string{"retention.ms": "-1"}},
		brokertest.Topic{Name: "table", Records: records, Configs: map[string]string{"cleanup.policy": "compact"}})
	o := newOperator(t, []*brokertest.Broker{b})
	run := func(code int, line string) string {
		t.Helper()
		return strings.Join(strings.Fields(o.run(code, strings.Fields(line)...)), " ")
	}
	settings := func() string {
		topics := run(0, "topic list") + run(0, "config describe topic plain") + run(0, "config describe topic own") + run(0, "config describe topic table")
		return topics + run(0, "config describe cluster") + run(0, "config describe broker 1")
	}

	before := settings()
	for line, want := range map[string]string{ // the row has the partition, the first and the last offset, and their number
		"topic alter plain empty -p 2 -c retention.ms=15d":           "plain 0 0 0 1 ",
		"config set topic own retention.ms=5d":                       "own 0 0 2 3 ",
		"config set topic own retention.bytes=2500":                  "own 0 0 1 2 ",
		"config delete topic own retention.ms":                       "own 0 0 0 1 ",
		"topic alter own -d retention.ms -o json":                    `"from": 0, "to": 1`,
		"config append topic table cleanup.policy=delete":            "table 0 0 0 1 ",
		"config delete topic table cleanup.policy":                   "table 0 0 0 1 ",
		"config set topic plain cleanup.policy=compact":              "compaction can then remove records among 3 offsets",
		"config set topic table delete.retention.ms=1":               "compaction can then remove records among 4 offsets",
		"config set cluster log.retention.ms=5d":                     "the change drops 2 offsets in 1 partition",
		"config set broker 1 log.retention.ms=5d":                    "the change drops 2 offsets in 1 partition",
		"config set topic own retention.ms=5d segment.bytes=1":       "segment.bytes",
		"config set topic own retention.ms=5d --validate-only=false": "Add --execute",
	} {
		o.expect(want, run(1, line))
	}
	o.expect("the change drops 3 offsets", run(0, "config set topic own retention.ms=5d --validate-only"))

	rule := b.AddRule(brokertest.Rule{API: "ListOffsets", Topic: "plain", Error: "UNKNOWN_SERVER_ERROR"})
	o.expect("the change may drop records", run(1, "config set topic plain retention.ms=25d"))
	if after := settings(); after != before {
		t.Fatalf("without --execute, the settings have changed from\n%s\nto\n%s", before, after)
	}
	o.expect("warning: the change may drop records", run(0, "config set topic plain retention.ms=29d --execute"))
	b.RemoveRules(rule)

	for _, line := range []string{
		"config set topic plain retention.ms=25d retention.bytes=1MB", "topic alter empty -c retention.ms=1", "config set topic table retention.ms=1",
		"config set cluster log.retention.ms=1", "config set topic own retention.ms=50d", "topic alter empty -c cleanup.policy=compact",
	} {
		if out := run(0, line); strings.Contains(out, "drop") {
			t.Errorf("%s: %s", line, out)
		}
		brokertest.AwaitMetadata(t, b)
	}
	o.expect("own 0 0 3 4 ", run(1, "config delete topic own retention.ms"))
	o.expect(`"dropped": [`, run(0, "config set topic own retention.ms=5d --execute -o json"))
	brokertest.AwaitMetadata(t, b)
	o.expect("(5d)", run(0, "config describe topic own"))
}

func TestLongListOfDroppedRecordsEndsWithASum(t *testing.T) {
	var dropped []ops.Dropped
	for p := range int32(1000) {
		dropped = append(dropped, ops.DroppedRange("t", p, metadata.OffsetRange{To: 2}))
	}
	var out strings.Builder
	cli.WriteDropped(&out, "drops", dropped)
	if text := out.String(); strings.Count(text, "\n") != 103 || !strings.HasSuffix(text, "and 1800 offsets in 900 partitions\n") {
		t.Error(text)
	}
}

func TestCommandsAllowForABrokerThatIsDown(t *testing.T) {
	t.Parallel()
	brokers := brokertest.StartCluster(t, 3, "barnabas.remote.storage.url=file://"+t.TempDir(), "log.retention.check.interval.ms=3600000")
	old := brokertest.Record{Value: []byte("old"), Timestamp: time.Now().Add(-20 * 24 * time.Hour)}
	brokers[0].CreateTopics(brokertest.Topic{Name: "t", Replicas: 3, Records: []brokertest.Record{old}})
	o := newOperator(t, brokers[:2])
	o.await(`state: (owned)`, "remote", "status")
	o.run(0, "config", "set", "topic", "t", "retention.bytes=1GB")
	brokers[2].Stop()
	o.await(`broker (\d) did not respond`, "remote", "status")

	// The others follow its file, if that has the longest retention.
	o.expect("the change drops 1 offset", o.run(1, "config", "set", "topic", "t", "retention.ms=10d"))
	o.run(0, "config", "set", "topic", "t", "retention.ms=30d")
}

package config

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

// Apache's dynamic values in the golden files of testdata/apache-3.9.2.
var (
	goldenClusterDefault = map[string]string{"log.retention.ms": "1000000", "message.max.bytes": "2000000",
		"num.io.threads": "6", "leader.replication.throttled.rate": "500", "some.plugin.key": "v", "log.roll.ms": "90000000"}
	goldenPerBroker = map[string]string{"log.retention.ms": "2000000", "leader.replication.throttled.rate": "1000",
		"other.key": "w", "listener.name.plaintext.max.connections": "50", "log.cleaner.backoff.ms": "1",
		"listener.name.plaintext.ssl.keystore.location": "/y", "sasl.enabled.mechanisms": "FOO",
		"log.cleaner.min.compaction.lag.ms": "5", "log.cleaner.max.compaction.lag.ms": "4"}
	goldenTopicOwn = map[string]string{"retention.ms": "5000", "cleanup.policy": "compact,delete", "message.timestamp.type": "LogAppendTime"}
)

func goldenConfig(t *testing.T) *Config {
	t.Helper()
	c, err := Load(Options{File: "testdata/apache-3.9.2/server.properties"})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// line writes an entry as the golden files have it.
func line(e Entry) string {
	show := func(s *string) string {
		if s == nil {
			return "<null>"
		}
		return *s
	}
	var synonyms []string
	for _, s := range e.ConfigSynonyms {
		synonyms = append(synonyms, fmt.Sprintf("%s=%s@%d", s.Name, show(s.Value), s.Source))
	}
	return fmt.Sprintf("%s\t%s\tsource=%d\tsensitive=%v\treadonly=%v\ttype=%d\t[%s]", e.Name, show(e.Value), e.Source,
		e.IsSensitive, e.ReadOnly, e.ConfigType, strings.Join(synonyms, "; "))
}

// compareGolden compares entries with the response of Apache 3.9.2. Keys that only Barnabas or 4.x has may be there in
// addition.
func compareGolden(t *testing.T, file string, entries []Entry, ownDefault ...string) {
	t.Helper()
	data, err := os.ReadFile("testdata/" + file)
	if err != nil {
		t.Fatal(err)
	}
	want := make(map[string]string)
	for _, line := range strings.Split(strings.TrimSpace(string(data)), "\n") {
		line, _, _ = strings.Cut(line, "\tdoc=")
		name, _, _ := strings.Cut(line, "\t")
		want[name] = line
	}
	for _, e := range entries {
		w, ok := want[e.Name]
		delete(want, e.Name)
		if !ok {
			isNewer := func(k *Key) bool { return k != nil && (k.Release == ReleaseOwned || k.Release == Release4) }
			if isNewer(LookupBroker(e.Name)) || isNewer(Lookup(ScopeTopic, e.Name)) {
				continue
			}
			t.Errorf("%s: not in Apache's response", e.Name)
			continue
		}
		if !slices.Contains(ownDefault, e.Name) && line(e) != w {
			t.Errorf("%s:\n got %s\nwant %s", file, line(e), w)
		}
	}
	for _, w := range want {
		t.Errorf("%s: missing %s", file, w)
	}
}

func TestDescribeBrokerIsApaches(t *testing.T) {
	c := goldenConfig(t)
	compareGolden(t, "apache-3.9.2/broker-static.txt", c.DescribeBroker(nil),
		"log.dir", "advertised.listeners", "group.consumer.migration.policy", "group.share.partition.max.record.locks", "log.message.timestamp.after.max.ms")
	c, notes := c.WithDynamic(goldenPerBroker, goldenClusterDefault)
	if len(notes) > 0 {
		t.Fatal(notes)
	}
	compareGolden(t, "apache-3.9.2/broker-dynamic.txt", c.DescribeBroker(nil),
		"log.dir", "advertised.listeners", "group.consumer.migration.policy", "group.share.partition.max.record.locks", "log.message.timestamp.after.max.ms")
	compareGolden(t, "apache-3.9.2/broker-default.txt", c.DescribeBrokerDefault(nil))
	if got := c.DescribeBroker([]string{"log.retention.ms", "nope"}); len(got) != 1 || got[0].Name != "log.retention.ms" {
		t.Errorf("asked for one key: %v", got)
	}
}

func TestDescribeTopicIsApaches(t *testing.T) {
	c := goldenConfig(t)
	compareGolden(t, "apache-3.9.2/topic-plain.txt", c.DescribeTopic(nil, nil), "message.timestamp.after.max.ms")
	compareGolden(t, "apache-3.9.2/topic-own.txt", c.DescribeTopic(goldenTopicOwn, nil), "message.timestamp.after.max.ms")
	c, _ = c.WithDynamic(goldenPerBroker, goldenClusterDefault)
	compareGolden(t, "apache-3.9.2/topic-plain-dynamic.txt", c.DescribeTopic(map[string]string{"retention.ms": " 77 "}, nil), "message.timestamp.after.max.ms")
}

func TestDescribeGroupIsApaches(t *testing.T) {
	c := mustLoad(t, "")
	own := map[string]string{"consumer.session.timeout.ms": "50000", "share.auto.offset.reset": "by_duration:PT1H"}
	compareGolden(t, "apache-4.4.0/group.txt", c.DescribeGroup(own, nil))
}

// As by Apache Kafka 4.4.0: defaults are shown, and have no synonyms.
func TestDescribeClientMetrics(t *testing.T) {
	own := map[string]string{"match": "client_id=.*", "interval.ms": "1000"}
	var got []string
	for _, e := range DescribeClientMetrics(own, nil) {
		got = append(got, line(e))
	}
	want := []string{
		"interval.ms\t1000\tsource=7\tsensitive=false\treadonly=false\ttype=3\t[interval.ms=1000@7]",
		"match\tclient_id=.*\tsource=7\tsensitive=false\treadonly=false\ttype=7\t[match=client_id=.*@7]",
		"metrics\t\tsource=5\tsensitive=false\treadonly=false\ttype=7\t[]",
	}
	if !slices.Equal(got, want) {
		t.Errorf("%q", got)
	}
	if got := DescribeClientMetrics(own, []string{"match"}); len(got) != 1 || got[0].Name != "match" {
		t.Errorf("%v", got)
	}
}

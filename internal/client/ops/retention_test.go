package ops

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestFirstKeptOffset(t *testing.T) {
	// The store has offsets 100 to 199 with 20 bytes each, and the disk has 200 to 299 with 10 bytes each.
	tiered := LogFacts{Start: 100, LocalStart: 200, End: 300, LocalBytes: 1000, RemoteBytesPerOffset: 20, OldestMs: 5}
	unknown := LogFacts{Start: 100, LocalStart: -1, End: 300, LocalBytes: -1, RemoteBytesPerOffset: -1, OldestMs: -1}
	for _, tt := range []struct {
		name                 string
		log                  LogFacts
		limits               newLimits
		firstYoung, cutoffMs int64
		want                 int64 // -1 for an error
	}{
		{name: "by age", log: unknown, limits: noNewLimits, firstYoung: 150, cutoffMs: 9, want: 150},
		{name: "compaction has removed the first offsets", log: tiered, limits: noNewLimits, firstYoung: 150, cutoffMs: 5, want: 100},
		{name: "the log just fits", log: tiered, limits: newLimits{maxBytes: 3000}, want: 100},
		{name: "one byte too many", log: tiered, limits: newLimits{maxBytes: 2999}, want: 101},
		{name: "remote and local records", log: tiered, limits: newLimits{maxBytes: 500}, want: 250},
		{name: "no bytes", log: tiered, limits: newLimits{}, want: 300},
		{name: "the age drops more than the size", log: tiered, limits: newLimits{maxBytes: 500}, firstYoung: 280, cutoffMs: 9, want: 280},
		{name: "the end of tiering", log: tiered, limits: newLimits{maxBytes: -1, endsTiering: true}, want: 200},
		{name: "an unknown size", log: unknown, limits: newLimits{maxBytes: 1 << 40}, want: -1},
		{name: "an unknown local start", log: unknown, limits: newLimits{maxBytes: -1, endsTiering: true}, want: -1},
	} {
		got, err := tt.limits.firstKept(tt.log, tt.firstYoung, tt.cutoffMs)
		if (err != nil) != (tt.want < 0) || (err == nil && got != tt.want) {
			t.Errorf("%s: %d, %v; want %d", tt.name, got, err, tt.want)
		}
	}
}

func TestRemovedValueGivesWayToTheNextLevel(t *testing.T) {
	present := &kmsg.DescribeConfigsResponseResourceConfig{Name: retentionMsKey, Value: new("9"), Source: kmsg.ConfigSourceDynamicDefaultBrokerConfig,
		ConfigSynonyms: []kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{
			{Name: "log.retention.ms", Value: new("9"), Source: kmsg.ConfigSourceDynamicDefaultBrokerConfig},
			{Name: "log.retention.minutes", Value: new("2"), Source: kmsg.ConfigSourceStaticBrokerConfig},
			{Name: "log.retention.hours", Value: new("5"), Source: kmsg.ConfigSourceStaticBrokerConfig},
		}}
	edit := ConfigEdit{Kind: kmsg.ConfigResourceTypeBroker, Changes: []ConfigChange{{Op: kmsg.IncrementalAlterConfigOpDelete, Key: "log.retention.ms"}}}
	if got, _ := valueAfter(present, []ConfigEdit{edit}); got != "120000" {
		t.Errorf("retention.ms becomes %q", got)
	}
}

func TestDifferingBrokersCountOnlyForTheChangedSetting(t *testing.T) {
	values := func(ms, bytes string) map[string]string {
		return map[string]string{cleanupPolicyKey: "delete", retentionMsKey: ms, retentionBytesKey: bytes}
	}
	seen := []retentionChange{{before: values("7", "-1"), after: values("7", "-1")}, {before: values("30", "5"), after: values("7", "5")}}
	if got, err := mergeRetentionChanges(seen, false).limits(); err != nil || got != (newLimits{maxAgeMs: 7, maxBytes: -1}) {
		t.Errorf("%+v, %v", got, err)
	}
}

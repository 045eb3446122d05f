package config

import (
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/log"
)

// RetentionSetting is a setting that decides for how long a broker keeps records.
type RetentionSetting struct {
	TopicKey  string // empty for the retention of committed offsets
	BrokerKey string // the first of the topic key's synonyms
}

// RetentionSettings are all such settings.
var RetentionSettings = []RetentionSetting{
	{"retention.ms", "log.retention.ms"},
	{"retention.bytes", "log.retention.bytes"},
	{"cleanup.policy", "log.cleanup.policy"},
	{"delete.retention.ms", "log.cleaner.delete.retention.ms"},
	{"min.compaction.lag.ms", "log.cleaner.min.compaction.lag.ms"},
	{"", "offsets.retention.minutes"},
}

// KeepsMore reports whether the value before keeps records that the value now deletes.
func (s RetentionSetting) KeepsMore(before, now string) bool {
	if s.TopicKey == "cleanup.policy" {
		return slices.ContainsFunc([]string{"delete", "compact"}, func(p string) bool { return strings.Contains(now, p) && !strings.Contains(before, p) })
	}
	limit := func(value string) int64 {
		n, _ := strconv.ParseInt(javaTrim(value), 10, 64)
		if n < 0 {
			return math.MaxInt64
		}
		return n
	}
	return limit(before) > limit(now)
}

// Affects reports whether the setting has an effect on a log with this cleanup.policy.
func (s RetentionSetting) Affects(c *log.Config) bool {
	switch s.TopicKey {
	case "retention.ms", "retention.bytes":
		return c.Delete
	case "delete.retention.ms", "min.compaction.lag.ms":
		return c.Compact
	}
	return s.TopicKey == "cleanup.policy"
}

// RetentionValue returns the effective value of a setting for a topic with the given overrides.
func (c *Config) RetentionValue(s RetentionSetting, overrides map[string]string) string {
	value, _ := c.Value(s.BrokerKey)
	if s.TopicKey != "" {
		value, _ = c.topicValue(overrides, s.TopicKey)
	}
	return value
}

// isRetentionSet reports whether the setting is written under any of its names.
func (c *Config) isRetentionSet(s RetentionSetting) bool {
	if s.TopicKey == "" {
		return c.IsSet(s.BrokerKey)
	}
	return slices.ContainsFunc(topicSynonyms(s.TopicKey), func(other synonym) bool { return c.IsSet(other.name) })
}

// RetentionToRemember returns the values that the next start needs for [Config.WithHeldRetention], by broker key. These are the
// values of the file and the held ones, if they keep more than the defaults.
func (c *Config) RetentionToRemember() map[string]string {
	file := *c
	file.perBroker, file.clusterDefault = nil, nil
	defaults := file
	defaults.static, defaults.held = nil, nil
	values := map[string]string{}
	for _, s := range RetentionSettings {
		isReleased := c.isRetentionSet(s) && !file.isRetentionSet(s)
		if value := file.RetentionValue(s, nil); !isReleased && s.KeepsMore(value, defaults.RetentionValue(s, nil)) {
			values[s.BrokerKey] = value
		}
	}
	return values
}

// WithHeldRetention returns a configuration in which values of the last run replace the defaults of the settings that are missing now.
// Otherwise a start without its file, or without one variable, would delete all records that are older than the default allows.
// Because a held value is only a default, any value that the operator writes ends its effect.
func (c *Config) WithHeldRetention(lastRun map[string]string) *Config {
	held := map[string]string{}
	for _, s := range RetentionSettings {
		value, wasSet := lastRun[s.BrokerKey]
		if wasSet && !c.isRetentionSet(s) && Lookup(ScopeBroker, s.BrokerKey).Check(value) == nil {
			held[s.BrokerKey] = value
		}
	}
	if len(held) == 0 {
		return c
	}
	next := *c
	next.held = held
	result, _ := next.WithDynamic(c.perBroker, c.clusterDefault)
	return result
}

// HeldRetention returns the held values that are in effect, by broker key.
func (c *Config) HeldRetention() map[string]string {
	held := maps.Clone(c.held)
	maps.DeleteFunc(held, func(key, _ string) bool { return c.IsSet(key) })
	return held
}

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

// StandIn returns a value that keeps all that the given one keeps, but differs from it if it can. A broker stores it in place of a value
// that a recovery has lost. If it stored the value itself, an operator who confirms that value would change nothing, and no broker
// would notice. The stand-in for a policy is none at all: an outdated "compact" would remove records that "delete" keeps, and vice versa.
func (s RetentionSetting) StandIn(value string) string {
	if s.TopicKey == "cleanup.policy" {
		return ""
	}
	n, _ := strconv.ParseInt(javaTrim(value), 10, 64)
	if n < 0 || n == math.MaxInt64 {
		return strconv.FormatInt(math.MaxInt64, 10)
	}
	return strconv.FormatInt(n+1, 10)
}

// writtenNames returns the names under which the setting is written. The first one overrides the others.
func (c *Config) writtenNames(s RetentionSetting) []string {
	names := []string{s.BrokerKey}
	if s.TopicKey != "" {
		names = synonymNames(topicSynonyms(s.TopicKey))
	}
	return slices.DeleteFunc(names, func(name string) bool { return !c.IsSet(name) })
}

// RetentionToRemember returns the values that the next start needs for [Config.WithHeldRetention]. These are the values of the file and
// the held ones, by broker key, if their loss could shorten the retention. The synonyms that they override are there under their own names.
func (c *Config) RetentionToRemember() map[string]string {
	file := *c
	file.perBroker, file.clusterDefault = nil, nil
	defaults := file
	defaults.static, defaults.held = nil, nil
	values := map[string]string{}
	for _, s := range RetentionSettings {
		_, isHeld := c.held[s.BrokerKey]
		if isHeld && c.IsSet(s.BrokerKey) {
			continue // a dynamic value has ended the hold
		}
		overridden := file.writtenNames(s)
		if !isHeld && len(overridden) > 0 {
			overridden = overridden[1:]
		}
		for _, name := range overridden {
			values[name], _ = file.Value(name)
		}
		if value := file.RetentionValue(s, nil); len(overridden) > 0 || s.KeepsMore(value, defaults.RetentionValue(s, nil)) {
			values[s.BrokerKey] = value
		}
	}
	return values
}

// RetentionOfUnknownRun returns what [Config.WithHeldRetention] assumes of a last run whose values are lost: it kept records for ever.
// The broker cannot tell whether it held a value then, and deleted records do not come back.
func (c *Config) RetentionOfUnknownRun() map[string]string {
	age := RetentionSettings[0]
	values := map[string]string{age.BrokerKey: "-1"}
	for _, name := range c.writtenNames(age) { // a synonym may count only because another line is missing
		if name != age.BrokerKey {
			values[name], _ = c.Value(name)
		}
	}
	return values
}

// hasNewValue reports whether the operator has written the value that counts for a setting. That is not so for a synonym which the last
// run had too, and overrode: it counts only because another line is missing.
func (c *Config) hasNewValue(s RetentionSetting, lastRun map[string]string) bool {
	names := c.writtenNames(s)
	if len(names) == 0 {
		return false
	}
	value, _ := c.Value(names[0])
	return names[0] == s.BrokerKey || value != lastRun[names[0]]
}

// WithHeldRetention returns a configuration in which values of the last run replace the defaults of the settings that are missing now.
// Otherwise a start without its file, or without one variable, would delete all records that are older than the default allows.
// Because a held value is only a default, any value that the operator writes for its key ends its effect.
func (c *Config) WithHeldRetention(lastRun map[string]string) *Config {
	held := map[string]string{}
	for _, s := range RetentionSettings {
		value, wasSet := lastRun[s.BrokerKey]
		isMissing := wasSet && !c.hasNewValue(s, lastRun)
		if isMissing && Lookup(ScopeBroker, s.BrokerKey).Check(value) == nil && s.KeepsMore(value, c.RetentionValue(s, nil)) {
			held[s.BrokerKey] = value
		}
	}
	if len(held) == 0 {
		return c
	}
	next := *c
	maps.Copy(held, c.held)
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

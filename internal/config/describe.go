package config

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Entry is one key in a DescribeConfigs response.
type Entry = kmsg.DescribeConfigsResponseResourceConfig

// Synonym is one place from which an entry could take its value. The first one is in effect, unless its value had to be
// converted to another unit.
type Synonym = kmsg.DescribeConfigsResponseResourceConfigConfigSynonym

// isRequested reports whether a key was requested. An empty list of names requests all keys.
func isRequested(names []string, name string) bool {
	return len(names) == 0 || slices.Contains(names, name)
}

// DescribeBroker returns the entries of this broker, sorted by name. They cover all keys that Kafka 3.9 shows, the keys new
// in 4.x that take effect here, Barnabas's own keys, and all other keys that are set.
func (c *Config) DescribeBroker(names []string) []Entry {
	shown := make(map[string]bool)
	for _, k := range Keys(ScopeBroker) {
		if k.isListedWhenUnset() {
			shown[k.Name] = true
		}
	}
	for name := range c.static {
		shown[name] = true
	}
	for name := range c.perBroker {
		shown[name] = true
	}
	for name := range c.clusterDefault {
		shown[name] = true
	}
	entries := make([]Entry, 0, len(shown))
	for _, name := range slices.Sorted(maps.Keys(shown)) {
		if isRequested(names, name) {
			entries = append(entries, c.brokerEntry(name, true))
		}
	}
	return entries
}

// isListedWhenUnset reports whether a key is listed even if it is not set.
func (k *Key) isListedWhenUnset() bool {
	switch {
	case k.Internal, k.Release == ReleaseOld, k.dynamicOnly(), k.Section == sectionOutside:
		return false
	case k.Release == Release4:
		return k.Tier == TierHonoured
	}
	return true
}

// dynamicOnly reports whether a key can only be set dynamically: Kafka's replication throttles, and the list of drained
// brokers.
func (k *Key) dynamicOnly() bool {
	switch k.Name {
	case "barnabas.drained.brokers", "barnabas.scram.users.used", "barnabas.apply.used",
		"leader.replication.throttled.rate", "follower.replication.throttled.rate",
		"replica.alter.log.dirs.io.max.bytes.per.second":
		return true
	}
	return false
}

// entryWithoutValue returns an Entry with the facts from the key's definition, but without a value.
func (k *Key) entryWithoutValue() Entry {
	e := Entry{Name: k.Name, IsSensitive: k.Sensitive(), ConfigType: k.Type, Source: kmsg.ConfigSourceDefaultConfig}
	if k.Doc != "" {
		e.Documentation = &k.Doc
	}
	return e
}

// DescribeBrokerDefault returns the entries of the cluster-wide default. These are only the stored values.
func (c *Config) DescribeBrokerDefault(names []string) []Entry {
	var entries []Entry
	for _, name := range slices.Sorted(maps.Keys(c.clusterDefault)) {
		if isRequested(names, name) {
			entries = append(entries, c.brokerEntry(name, false))
		}
	}
	return entries
}

func (c *Config) brokerEntry(name string, perBroker bool) Entry {
	k, listener, _ := lookupPrefixed(name)
	// Kafka reads some keys without declaring them in its ConfigDef. It describes such keys, like unknown ones, as sensitive
	// and read-only, and so does this function. Kafka also shows a key with a listener prefix as read-only, even if the key
	// without the prefix can be altered.
	e := Entry{Name: name, IsSensitive: true, ReadOnly: true, Source: kmsg.ConfigSourceDefaultConfig}
	if k != nil && k.Section != sectionOutside && k.Release != ReleaseOld {
		e = k.entryWithoutValue()
		e.Name = name
		e.ReadOnly = listener != "" || k.Dynamic == ReadOnly || k.dynamicOnly()
	}
	e.ConfigSynonyms = c.synonyms(name, brokerSynonyms(name), e.IsSensitive)
	if !perBroker {
		e.ConfigSynonyms = filterBySource(e.ConfigSynonyms, kmsg.ConfigSourceDynamicDefaultBrokerConfig)
	}
	if len(e.ConfigSynonyms) > 0 {
		e.Source = e.ConfigSynonyms[0].Source
	}
	if e.IsSensitive {
		return e
	}
	s, ok := c.lookup(name)
	switch {
	case !perBroker:
		s.Value = c.clusterDefault[name]
	case c.isOverridden(name):
		s.Value, ok = c.defaultOf(name)
	}
	if ok {
		e.Value = ptr(HideURLSecrets(k.canonicalValue(s.Value)))
	}
	return e
}

// isOverridden reports whether the static value of a key is overridden by a dynamic value of a synonym.
func (c *Config) isOverridden(name string) bool {
	for _, other := range brokerSynonyms(name) {
		if other == name {
			continue
		}
		if s, ok := c.lookup(other); ok && other != nameWithoutListenerPrefix(name) &&
			(s.Source == kmsg.ConfigSourceDynamicBrokerConfig || s.Source == kmsg.ConfigSourceDynamicDefaultBrokerConfig) {
			return true
		}
	}
	return false
}

func nameWithoutListenerPrefix(name string) string {
	if k, listener, _ := lookupPrefixed(name); listener != "" {
		return k.Name
	}
	return ""
}

func filterBySource(list []Synonym, source kmsg.ConfigSource) []Synonym {
	var kept []Synonym
	for _, s := range list {
		if s.Source == source {
			kept = append(kept, s)
		}
	}
	return kept
}

// synonyms lists where a key's value can come from, in Apache's order: by source, and within one source by synonym. The
// list begins with the first entry that has the key's own name.
func (c *Config) synonyms(name string, spellings []string, sensitive bool) []Synonym {
	var list []Synonym
	add := func(spelling, value string, source kmsg.ConfigSource) {
		s := Synonym{Name: spelling, Source: source}
		if !sensitive {
			s.Value = ptr(HideURLSecrets(value))
		}
		list = append(list, s)
	}
	for _, s := range spellings {
		if v, ok := c.perBroker[s]; ok {
			add(s, v, kmsg.ConfigSourceDynamicBrokerConfig)
		}
	}
	for _, s := range spellings {
		if v, ok := c.clusterDefault[s]; ok {
			add(s, v, kmsg.ConfigSourceDynamicDefaultBrokerConfig)
		}
	}
	for _, s := range spellings {
		if v, ok := c.static[s]; ok {
			add(s, v.Value, kmsg.ConfigSourceStaticBrokerConfig)
		}
	}
	for _, s := range spellings {
		if k := Lookup(ScopeBroker, s); k != nil && (k.dynamicOnly() || k.Section == sectionOutside) {
			continue
		}
		if v, ok := c.defaultOf(s); ok {
			add(s, v, kmsg.ConfigSourceDefaultConfig)
		}
	}
	for i := range list {
		if list[i].Name == name {
			return list[i:]
		}
	}
	return nil
}

// DescribeTopic returns the entries of a topic. The map own holds the topic's overrides.
func (c *Config) DescribeTopic(own map[string]string, names []string) []Entry {
	entries := make([]Entry, 0, len(Keys(ScopeTopic)))
	for _, k := range Keys(ScopeTopic) {
		_, set := own[k.Name]
		if (k.Internal && !set) || !isRequested(names, k.Name) {
			continue
		}
		e := k.entryWithoutValue()
		if v, ok := c.topicValue(own, k.Name); ok && !e.IsSensitive {
			e.Value = ptr(k.canonicalValue(v))
		}
		if set {
			e.ConfigSynonyms = append(e.ConfigSynonyms, Synonym{Name: k.Name, Value: e.Value, Source: kmsg.ConfigSourceDynamicTopicConfig})
		}
		if server := topicSynonyms(k.Name); len(server) > 0 {
			first := server[0].name
			e.ConfigSynonyms = append(e.ConfigSynonyms, c.synonyms(first, brokerSynonyms(first), e.IsSensitive)...)
		}
		if len(e.ConfigSynonyms) > 0 {
			e.Source = e.ConfigSynonyms[0].Source
		}
		if k.Release == ReleaseOwned && !set && e.Source != kmsg.ConfigSourceDefaultConfig {
			e.Source = InheritedSource
		}
		entries = append(entries, e)
	}
	return entries
}

// InheritedSource is the source of a key that Apache Kafka does not have, if a topic takes its value from the brokers. MirrorMaker 2
// copies each value that is neither a default nor from a broker's file, and Apache Kafka would reject a topic with such a key.
// The first synonym still has the true source.
const InheritedSource = kmsg.ConfigSourceStaticBrokerConfig

// DescribeGroup returns the entries of a group (4.x). The map own holds the group's overrides.
func (c *Config) DescribeGroup(own map[string]string, names []string) []Entry {
	entries := make([]Entry, 0, len(Keys(ScopeGroup)))
	for _, k := range Keys(ScopeGroup) {
		v, set := own[k.Name]
		if (k.Internal && !set) || !isRequested(names, k.Name) {
			continue
		}
		e := k.entryWithoutValue()
		if !set {
			v = c.GroupDefault(k.Name)
		}
		e.Value = ptr(k.canonicalValue(v))
		if set {
			e.ConfigSynonyms = append(e.ConfigSynonyms, Synonym{Name: k.Name, Value: e.Value, Source: kmsg.ConfigSourceGroupConfig})
		}
		if server := groupSynonym(k.Name); Lookup(ScopeBroker, server) != nil {
			e.ConfigSynonyms = append(e.ConfigSynonyms, c.synonyms(server, brokerSynonyms(server), false)...)
		} else {
			e.ConfigSynonyms = append(e.ConfigSynonyms, Synonym{Name: k.Name, Value: ptr(k.Default), Source: kmsg.ConfigSourceDefaultConfig})
		}
		e.Source = e.ConfigSynonyms[0].Source
		entries = append(entries, e)
	}
	return entries
}

// GroupDefault returns the value of a group's key if the group does not set it: the value of the corresponding broker key
// (see groupSynonym) or, if there is none, the key's default.
func (c *Config) GroupDefault(name string) string {
	if v, ok := c.Value(groupSynonym(name)); ok {
		if name == "streams.assignor.name" {
			v, _, _ = strings.Cut(v, ",")
		}
		return v
	}
	if k := Lookup(ScopeGroup, name); k != nil {
		return k.Default
	}
	return ""
}

// DescribeClientMetrics returns the entries of a client metrics subscription: all keys, as Apache does since 4.0.
func DescribeClientMetrics(own map[string]string, names []string) []Entry {
	var entries []Entry
	for _, k := range Keys(ScopeClientMetrics) {
		if !isRequested(names, k.Name) {
			continue
		}
		e := k.entryWithoutValue()
		e.Value = ptr(k.Default)
		if v, set := own[k.Name]; set {
			e.Value, e.Source = ptr(v), kmsg.ConfigSourceClientMetricsConfig
			e.ConfigSynonyms = []Synonym{{Name: k.Name, Value: e.Value, Source: kmsg.ConfigSourceClientMetricsConfig}}
		}
		entries = append(entries, e)
	}
	return entries
}

// canonicalValue formats a value as Kafka does after it has parsed it.
func (k *Key) canonicalValue(value string) string {
	if k == nil {
		return value
	}
	switch k.Type {
	case kmsg.ConfigTypeBoolean, kmsg.ConfigTypeShort, kmsg.ConfigTypeInt, kmsg.ConfigTypeLong, kmsg.ConfigTypeDouble, kmsg.ConfigTypeList:
	default:
		return javaTrim(value)
	}
	p, err := k.parse(value)
	if err != nil && p == nil {
		return value
	}
	switch v := p.(type) {
	case bool:
		return strconv.FormatBool(v)
	case int64:
		return strconv.FormatInt(v, 10)
	case float64:
		return JavaDouble(v)
	case []string:
		return strings.Join(v, ",")
	}
	return value
}

func ptr(s string) *string { return &s }

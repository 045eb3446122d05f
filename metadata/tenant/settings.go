package tenant

import (
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
)

// Settings is what the rules need to know about topic settings. Package internal/config provides it.
type Settings interface {
	// KeysThatSet returns the key of a topic setting and the keys that can override it, or nil if topics have no such key.
	KeysThatSet(key string) []string
	// TopicValue returns the value of a topic setting in its canonical form. known is false if the value comes from the
	// brokers' static configuration, and this node does not have that.
	TopicValue(key string, from Layers) (value string, known bool)
	// CanonicalValue returns the canonical form of a value of a topic setting, or why the setting cannot have it.
	CanonicalValue(key, value string) (string, error)
	// ProtectedTopics returns the topics that brokers write for themselves, besides Kafka's internal topics.
	ProtectedTopics() []string
}

// Layers are the dynamic configurations from which one broker takes the settings of a topic, the strongest first.
type Layers struct{ Topic, Broker, Cluster map[string]string }

// The topic settings from which the figures come.
const (
	minInSyncKey = "min.insync.replicas"
	policyKey    = "cleanup.policy"
	retentionKey = "retention.ms"
)

const (
	unknown = -1            // a figure that depends on a value which is not known
	forever = math.MaxInt64 // the retention of a topic that deletes no records by age
)

// figures are the values of a topic's settings that have limits.
type figures struct {
	minInSync   int64
	retentionMs int64 // if knowsPolicy is false, as it is with the policy delete
	knowsPolicy bool
}

// newTopic stands for the figures before a topic exists. They keep every limit, so a new topic has to keep them too.
var newTopic = figures{minInSync: forever, retentionMs: 0, knowsPolicy: true}

func figuresOf(settings Settings, from Layers) figures {
	f := figures{minInSync: unknown, retentionMs: unknown}
	if value, known := settings.TopicValue(minInSyncKey, from); known {
		f.minInSync, _ = strconv.ParseInt(value, 10, 64)
	}
	policy, knowsPolicy := settings.TopicValue(policyKey, from)
	retention, knowsRetention := settings.TopicValue(retentionKey, from)
	f.knowsPolicy = knowsPolicy
	ms, _ := strconv.ParseInt(retention, 10, 64)
	switch {
	case knowsPolicy && !slices.Contains(strings.Split(policy, ","), "delete"), knowsRetention && ms < 0:
		f.retentionMs = forever
	case knowsRetention:
		f.retentionMs = ms
	}
	return f
}

// notKnown is the reason for a rejection, with a topic and a key.
const notKnown = "the controller does not read the brokers' files, so topic '%s' needs its own %s, or the cluster a dynamic default"

// checkFigures rejects figures that break a limit, unless those before the change were at least as far from it. An unknown
// figure may break a limit, so it may only stay as it is or change to one that keeps the limit.
func (t *Tenant) checkFigures(topic string, before, after figures) error {
	if least, ok := t.Limits[MinInSyncReplicas]; ok && after.minInSync != before.minInSync {
		switch n := after.minInSync; {
		case n == unknown:
			return t.reject(MinInSyncReplicas, notKnown, topic, minInSyncKey)
		case n < least && (n < before.minInSync || before.minInSync == unknown):
			return t.reject(MinInSyncReplicas, "topic '%s' would have min.insync.replicas=%d", topic, n)
		}
	}
	most, ok := t.Limits[MaxRetentionMs]
	if ok && before.knowsPolicy && !after.knowsPolicy {
		return t.reject(MaxRetentionMs, notKnown, topic, policyKey)
	}
	if ok && after.retentionMs != before.retentionMs {
		switch ms := after.retentionMs; {
		case ms == unknown:
			return t.reject(MaxRetentionMs, notKnown, topic, retentionKey)
		case ms <= most || ms < before.retentionMs:
		case ms == forever:
			return t.reject(MaxRetentionMs, "topic '%s' would keep records forever, by retention.ms=-1 or a cleanup.policy without delete", topic)
		default:
			return t.reject(MaxRetentionMs, "topic '%s' would have retention.ms=%d", topic, ms)
		}
	}
	return nil
}

// checkLocked rejects a change of the value in force of a locked setting.
func (t *Tenant) checkLocked(settings Settings, topic string, before, after Layers) error {
	for _, locked := range t.Locked {
		for _, key := range settings.KeysThatSet(locked) {
			was, knewIt := settings.TopicValue(key, before)
			value, known := settings.TopicValue(key, after)
			rule := lockedRule + "=" + locked
			switch {
			case known != knewIt:
				return t.rejectByRule(rule, "topic '%s' may not change %s", topic, key)
			case value != was:
				return t.rejectByRule(rule, "topic '%s' would have %s=%s in place of '%s'", topic, key, value, was)
			}
		}
	}
	return nil
}

// checkRequired rejects a topic whose value in force of a required setting is another one, or is not known. A topic that is
// older than the rule may keep the value that it has.
func (t *Tenant) checkRequired(settings Settings, topic string, before, after Layers, isNew bool) error {
	for _, key := range slices.Sorted(maps.Keys(t.Required)) {
		was, knewIt := settings.TopicValue(key, before)
		value, known := settings.TopicValue(key, after)
		setting := key + "=" + t.Required[key]
		switch stays := !isNew && value == was && known == knewIt; {
		case stays:
		case !known:
			return t.rejectByRule(requiredRule+"="+setting, notKnown, topic, key)
		case value != t.Required[key]:
			return t.rejectByRule(requiredRule+"="+setting, "topic '%s' would have %s=%s", topic, key, value)
		}
	}
	return nil
}

// checkDeleteDelay rejects a longer file.delete.delay.ms than the topic has, or than a new topic would get. Deleted files stay
// on disk for that time, where neither max.stored.bytes nor max.retention.ms sees them.
func (t *Tenant) checkDeleteDelay(settings Settings, topic string, before, after Layers) error {
	const key, kafkaDefaultMs = "file.delete.delay.ms", 60_000
	if _, isOwn := after.Topic[key]; !isOwn {
		return nil
	}
	delayMs := func(from Layers) int64 {
		value, _ := settings.TopicValue(key, from)
		ms, _ := strconv.ParseInt(value, 10, 64) // 0 if it is not known
		return ms
	}
	ms, most := delayMs(after), max(delayMs(before), kafkaDefaultMs)
	for _, limit := range []Limit{MaxStoredBytes, MaxRetentionMs} {
		if _, ok := t.Limits[limit]; ok && ms > most {
			return t.reject(limit, "topic '%s' would keep deleted files with %s=%d, and at most %d is allowed", topic, key, ms, most)
		}
	}
	return nil
}

// checkReplicas rejects too few replicas. A partition with fewer replicas than min.insync.replicas acknowledges records with
// those that it has, so that limit is a least number of replicas too.
func (t *Tenant) checkReplicas(topic string, replicas int) error {
	for _, limit := range []Limit{MinReplicas, MinInSyncReplicas} {
		if int64(replicas) < t.Limits[limit] {
			return t.reject(limit, "topic '%s' would get a replication factor of %d", topic, replicas)
		}
	}
	return nil
}

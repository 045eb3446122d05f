package ops

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file works out the retention of topics after a change of settings. Each broker is asked, because its file and its
// own dynamic settings give topics their defaults, and because its metadata may be behind.

// ConfigEdit is the changes of the settings of one resource.
type ConfigEdit struct {
	Kind    kmsg.ConfigResourceType
	Name    string // empty for all brokers
	Changes []ConfigChange
}

// source returns the level that the edit changes. A lower number overrides a higher one.
func (e ConfigEdit) source() kmsg.ConfigSource {
	switch {
	case e.Kind == kmsg.ConfigResourceTypeTopic:
		return kmsg.ConfigSourceDynamicTopicConfig
	case e.Name == "":
		return kmsg.ConfigSourceDynamicDefaultBrokerConfig
	}
	return kmsg.ConfigSourceDynamicBrokerConfig
}

// topicKey returns the setting of topics that a change affects, or "".
func (e ConfigEdit) topicKey(c ConfigChange) string {
	switch e.Kind {
	case kmsg.ConfigResourceTypeTopic:
		return c.Key
	case kmsg.ConfigResourceTypeBroker:
		return RetentionKeyOf(c.Key)
	}
	return ""
}

// canLoseRecords reports whether the edit could make a topic delete records that it keeps now. It looks only at the edit, and assumes the
// worst case: a topic that keeps everything.
func (e ConfigEdit) canLoseRecords() bool {
	return slices.ContainsFunc(e.Changes, func(c ConfigChange) bool {
		key, keepsAll := e.topicKey(c), "-1"
		if key == metadata.RemoteStorageKey {
			keepsAll = "true"
		}
		return IsRetentionKey(key) && (c.Op != kmsg.IncrementalAlterConfigOpSet || keepsLess(key, orEmpty(c.Value), keepsAll))
	})
}

// valueAfter predicts the effective value of a topic's setting after the edits, and the source of that value, such as the topic or the
// broker's default. present is the setting as one broker describes it now. All edits must apply to that topic and that broker. If the
// edits remove every value that the broker has listed, the source is ConfigSourceUnknown.
func valueAfter(present *kmsg.DescribeConfigsResponseResourceConfig, edits []ConfigEdit) (string, kmsg.ConfigSource) {
	levels := map[kmsg.ConfigSource]string{}
	for _, s := range slices.Backward(present.ConfigSynonyms) { // within a level, the first one counts
		levels[s.Source] = inMilliseconds(s.Name, orEmpty(s.Value))
	}
	levels[present.Source] = orEmpty(present.Value)
	for _, e := range edits {
		for _, c := range e.Changes {
			if e.topicKey(c) != present.Name {
				continue
			}
			list, isSet := levels[e.source()]
			// If a list that is not set at this level is appended to or subtracted from, a broker starts either from the inherited cleanup
			// policy or from the built-in one, delete. Assume both.
			if !isSet {
				list = orEmpty(present.Value) + ",delete"
			}
			switch c.Op {
			case kmsg.IncrementalAlterConfigOpSet:
				levels[e.source()] = orEmpty(c.Value)
			case kmsg.IncrementalAlterConfigOpDelete:
				delete(levels, e.source())
			case kmsg.IncrementalAlterConfigOpAppend:
				levels[e.source()] = list + "," + orEmpty(c.Value)
			case kmsg.IncrementalAlterConfigOpSubtract:
				removed := strings.Split(orEmpty(c.Value), ",")
				isRemoved := func(policy string) bool { return slices.Contains(removed, policy) }
				levels[e.source()] = strings.Join(slices.DeleteFunc(strings.Split(list, ","), isRemoved), ",")
			}
		}
	}
	if len(levels) == 0 {
		return "", kmsg.ConfigSourceUnknown
	}
	source := slices.Min(slices.Collect(maps.Keys(levels)))
	return levels[source], source
}

// inMilliseconds converts the value of a key such as log.retention.hours, and returns all other values as they are.
func inMilliseconds(key, value string) string {
	unit := map[string]time.Duration{"log.retention.hours": time.Hour, "log.retention.minutes": time.Minute}[key]
	n, err := strconv.ParseInt(strings.TrimSpace(value), 10, 32)
	if unit == 0 || err != nil {
		return value
	}
	return strconv.FormatInt(max(-1, n*unit.Milliseconds()), 10)
}

// mergeRetentionChanges combines the changes of one topic's retention, as each broker would see them, into the worst case. If the brokers
// differ, it assumes that the longest retention has applied so far, and that the shortest will apply afterwards.
//
// lacksBroker is true if a broker has not responded. That broker's file may set no limit at all, and the other brokers would then keep
// everything too (see package drift). So if the edit overrides a limit from the files, the retention so far counts as unlimited.
func mergeRetentionChanges(seen []retentionChange, lacksBroker bool) retentionChange {
	merged := retentionChange{before: map[string]string{}, after: map[string]string{}}
	for _, key := range retentionKeys {
		before, after, isChanged := seen[0].before[key], seen[0].after[key], false
		for _, c := range seen {
			isChanged = isChanged || c.before[key] != c.after[key]
			if keepsLess(key, before, c.before[key]) {
				before = c.before[key]
			}
			isLimit := key == retentionMsKey || key == retentionBytesKey
			if lacksBroker && isLimit && slices.Contains(c.replacesFile, key) {
				before, isChanged = "-1", true
			}
			if keepsLess(key, c.after[key], after) {
				after = c.after[key]
			}
		}
		if !isChanged {
			before = after
		}
		merged.before[key], merged.after[key] = before, after
	}
	return merged
}

// readRetentionChanges returns what the edits change in each topic that they concern, and the partitions of these topics.
// It fails if no broker responds.
func readRetentionChanges(ctx context.Context, client Client, edits []ConfigEdit) (map[string]retentionChange, []protocol.TopicPartition, error) {
	if usesControllers(client) {
		return nil, nil, errors.New("only brokers know the records: use --bootstrap-server")
	}
	ofTopics, ofBrokers := map[string][]ConfigEdit{}, []ConfigEdit{}
	for _, e := range edits {
		if e.Kind != kmsg.ConfigResourceTypeTopic {
			ofBrokers = append(ofBrokers, e)
			continue
		}
		ofTopics[e.Name] = append(ofTopics[e.Name], e)
	}
	req := metadataRequest(slices.Sorted(maps.Keys(ofTopics))...)
	if slices.ContainsFunc(ofBrokers, ConfigEdit.canLoseRecords) {
		req.Topics = nil // all
	}
	m, err := request(ctx, client, req)
	if err != nil {
		return nil, nil, wrapError(err, "cannot list topics")
	}
	var topics []string
	var partitions []protocol.TopicPartition
	ids := map[string][16]byte{}
	absent := map[int32]bool{} // brokers that have replicas, and are down
	for _, t := range m.Topics {
		err := kerr.ErrorForCode(t.ErrorCode)
		if errors.Is(err, kerr.UnknownTopicOrPartition) {
			continue
		}
		if err != nil {
			return nil, nil, wrapError(err, "cannot read topic %s", orEmpty(t.Topic))
		}
		topics, ids[orEmpty(t.Topic)] = append(topics, orEmpty(t.Topic)), t.TopicID
		for _, p := range t.Partitions {
			partitions = append(partitions, protocol.TopicPartition{Topic: orEmpty(t.Topic), Partition: p.Partition})
			for _, id := range p.Replicas {
				absent[id] = true
			}
		}
	}
	for _, b := range m.Brokers {
		delete(absent, b.NodeID)
	}

	ctx, cancel := context.WithTimeout(ctx, timeForDetails(ctx)) // a broker may hang
	defer cancel()
	views, errs := AskEach(brokerIDsOf(m), func(id int32) (map[string]retentionChange, error) {
		return readChangesAt(ctx, client, id, topics, ofTopics, ofBrokers)
	})
	changes := map[string]retentionChange{}
	for _, topic := range topics {
		var seen []retentionChange
		for _, view := range views {
			if c, isSeen := view[topic]; isSeen {
				seen = append(seen, c)
			}
		}
		if len(seen) == 0 {
			return nil, nil, wrapError(cmp.Or(cmp.Or(errs...), errNoResponse), "cannot read settings of topic %s", topic)
		}
		merged := mergeRetentionChanges(seen, len(absent) > 0 || len(seen) < len(views))
		merged.topicID = ids[topic]
		changes[topic] = merged
	}
	return changes, partitions, nil
}

// readChangesAt returns the changes as one broker sees them. It leaves out the topics whose settings it cannot read, and
// then also returns an error.
func readChangesAt(ctx context.Context, client Client, broker int32, topics []string, ofTopics map[string][]ConfigEdit,
	ofBrokers []ConfigEdit) (map[string]retentionChange, error) {
	id := strconv.Itoa(int(broker))
	ofBroker := slices.DeleteFunc(slices.Clone(ofBrokers), func(e ConfigEdit) bool { return e.Name != "" && e.Name != id })
	// Brokers do not list log.retention.hours as the default of a topic that has its own value.
	retentionInFile := sync.OnceValue(func() string {
		resources, _ := describeAt(ctx, client, broker, kmsg.ConfigResourceTypeBroker, []string{id}, "log.retention.minutes", "log.retention.hours")
		values := map[string]string{}
		for _, r := range resources {
			for _, c := range r.Configs {
				values[c.Name] = inMilliseconds(c.Name, orEmpty(c.Value))
			}
		}
		return cmp.Or(values["log.retention.minutes"], values["log.retention.hours"])
	})
	changes := map[string]retentionChange{}
	var failure error
	for names := range slices.Chunk(topics, 1000) {
		resources, err := describeAt(ctx, client, broker, kmsg.ConfigResourceTypeTopic, names, retentionKeys...)
		if err != nil {
			return changes, err
		}
		for _, r := range resources {
			if r.ErrorCode != 0 {
				failure = kerr.ErrorForCode(r.ErrorCode)
				continue
			}
			c := retentionChange{before: map[string]string{}, after: map[string]string{}}
			edits := slices.Concat(ofBroker, ofTopics[r.ResourceName])
			for i := range r.Configs {
				present := &r.Configs[i]
				after, source := valueAfter(present, edits)
				isKnown := source != kmsg.ConfigSourceUnknown
				switch {
				case isKnown && source < kmsg.ConfigSourceStaticBrokerConfig && present.Source >= kmsg.ConfigSourceStaticBrokerConfig:
					c.replacesFile = append(c.replacesFile, present.Name)
				case !isKnown && present.Name == retentionMsKey:
					after = retentionInFile()
				case !isKnown && present.Name == cleanupPolicyKey:
					after = "compact,delete"
				}
				c.before[present.Name], c.after[present.Name] = orEmpty(present.Value), after
			}
			changes[r.ResourceName] = c
		}
	}
	return changes, failure
}

func describeAt(ctx context.Context, client Client, broker int32, kind kmsg.ConfigResourceType, names []string,
	keys ...string) ([]kmsg.DescribeConfigsResponseResource, error) {
	req := ConfigsRequest(kind, names, keys...)
	req.IncludeSynonyms = true
	resp, err := request(ctx, AtBroker(client, broker), req)
	return resp.Resources, err
}

package node

import (
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// A retention setting can go missing although no operator has removed it. A start can lack its file or a variable, and a recovery of
// the quorum can lose the newest changes of the metadata. The broker would then delete records by an older value or by the default. So
// each broker remembers its retention. If it has become shorter in one of these two ways, the broker holds the longer one, and has an
// incident until the operator writes a value.

// retentionState is the retention with which a broker last served. It is a part of the protectionFile.
type retentionState struct {
	File map[string]string `json:"file,omitempty"` // see config.Config.RetentionToRemember

	// The retention settings in the metadata, and the id of its last recovery. Topics are by their ids.
	Recovery string                       `json:"recovery"`
	Broker   map[string]string            `json:"broker,omitempty"`
	Cluster  map[string]string            `json:"cluster,omitempty"`
	Topics   map[string]map[string]string `json:"topics,omitempty"`

	Holds map[string][]topicHold `json:"holds,omitempty"`
}

// topicHold keeps a value of a topic's setting that a recovery has lost.
type topicHold struct {
	Key   string `json:"key"`
	Value string `json:"value"`
	Found string `json:"found"` // the result of writtenValue after the recovery; the hold ends when that changes
}

// withHeldRetention returns the configuration with the settings that the file had at the last run, and lacks now.
func withHeldRetention(fsys env.FS, c *config.Config) *config.Config {
	dirs := c.Broker().LogDirs
	lastRun, _ := readProtection(fsys, dirs) // Decide reports the error
	if lastRun == nil || lastRun.Retention == nil || !hasPartitions(fsys, dirs) {
		return c
	}
	return c.WithHeldRetention(lastRun.Retention.File)
}

// onlyRetention returns the retention settings among those of a topic or a broker, or nil if there are none.
func onlyRetention(values map[string]string) (only map[string]string) {
	for _, s := range config.RetentionSettings {
		for _, key := range []string{s.TopicKey, s.BrokerKey} {
			if value, isSet := values[key]; isSet {
				if only == nil {
					only = map[string]string{}
				}
				only[key] = value
			}
		}
	}
	return only
}

// changesTopicRetention reports whether a change of the metadata makes the retentionState out of date for a topic.
func changesTopicRetention(d *metadata.Delta) bool {
	return slices.ContainsFunc(d.Configs, func(r metadata.ConfigResource) bool {
		return r.Type == metadata.TopicResource && !maps.Equal(onlyRetention(d.Before.Config(r.Type, r.Name)), onlyRetention(d.After.Config(r.Type, r.Name)))
	})
}

// dynamicRetention returns the retention settings that the metadata has for this broker, and for the cluster.
func (n *Node) dynamicRetention(image *metadata.Image) (broker, cluster map[string]string) {
	return onlyRetention(image.Config(metadata.BrokerResource, fmt.Sprint(n.NodeID()))), onlyRetention(image.Config(metadata.BrokerResource, ""))
}

// retentionStateOf returns what the next start needs to know. It returns nil on a node without a broker.
func (n *Node) retentionStateOf(image *metadata.Image) *retentionState {
	if n.opts.Config.Broker().Metadata.NoBroker {
		return nil
	}
	s := &retentionState{Recovery: image.Recovery().String(), Topics: map[string]map[string]string{}, Holds: map[string][]topicHold{}}
	s.Broker, s.Cluster = n.dynamicRetention(image)
	c, _ := n.opts.Config.WithDynamic(s.Broker, s.Cluster)
	s.File = c.RetentionToRemember()
	if n.store.Supports(metadata.Levels) != nil {
		return s // only our own quorum can be recovered
	}
	for t := range image.Topics() {
		if own := onlyRetention(image.Config(metadata.TopicResource, t.Name)); own != nil {
			s.Topics[t.ID.String()] = own
		}
		if holds := n.holdsOf(image, t); len(holds) > 0 {
			s.Holds[t.ID.String()] = holds
		}
	}
	return s
}

// topicHolds has the holds of this broker, by topic id. Any goroutine may use it.
type topicHolds struct {
	mu      sync.Mutex // a leaf lock
	byTopic map[string][]topicHold
}

// holdLostRetention takes over the holds of the last run. If the quorum has been recovered since, it adds one for each setting that now
// keeps less of a topic with records on this broker. It is called before any log has its topic's settings.
func (n *Node) holdLostRetention(lastRun *protectionFile) {
	if lastRun == nil || lastRun.Retention == nil {
		return
	}
	last, image := lastRun.Retention, n.store.Image()
	n.holds.mu.Lock()
	defer n.holds.mu.Unlock()
	n.holds.byTopic = maps.Collect(maps.All(last.Holds))
	if last.Recovery == image.Recovery().String() {
		return
	}
	before, _ := n.opts.Config.WithDynamic(last.Broker, last.Cluster)
	now, _ := n.opts.Config.WithDynamic(n.dynamicRetention(image))
	for t := range image.Topics() {
		if !n.hasRecordsOf(t) {
			continue
		}
		id, own := t.ID.String(), image.Config(metadata.TopicResource, t.Name)
		had, settings := withHolds(last.Topics[id], last.Holds[id]), now.Topic(own)
		var holds []topicHold
		for _, s := range config.RetentionSettings {
			if value := before.RetentionValue(s, had); s.Affects(settings) && s.KeepsMore(value, now.RetentionValue(s, own)) {
				holds = append(holds, topicHold{Key: s.TopicKey, Value: value, Found: n.writtenValue(image, t.Name, s.TopicKey)})
			}
		}
		delete(n.holds.byTopic, id)
		if len(holds) > 0 {
			n.holds.byTopic[id] = holds
		}
	}
}

func (n *Node) hasRecordsOf(t *metadata.Topic) bool {
	for i := range t.Partitions {
		if l := n.logs.Get(protocol.TopicPartition{Topic: t.Name, Partition: int32(i)}); l != nil && l.LogEndOffset() > 0 {
			return true
		}
	}
	return false
}

// writtenValue returns the value of a retention setting that counts for a topic, with the place where it is written.
func (n *Node) writtenValue(image *metadata.Image, topic, key string) string {
	if value, isSet := image.Config(metadata.TopicResource, topic)[key]; isSet {
		return "topic " + value
	}
	broker, cluster := n.dynamicRetention(image)
	for _, s := range config.RetentionSettings {
		switch {
		case s.TopicKey != key:
		case broker[s.BrokerKey] != "":
			return "broker " + broker[s.BrokerKey]
		case cluster[s.BrokerKey] != "":
			return "cluster " + cluster[s.BrokerKey]
		}
	}
	value, _ := n.opts.Config.TopicDefault(key)
	return "file " + value
}

// holdsOf returns the holds of a topic, and ends those for which a value has been written. t may be nil.
func (n *Node) holdsOf(image *metadata.Image, t *metadata.Topic) []topicHold {
	n.holds.mu.Lock()
	defer n.holds.mu.Unlock()
	if t == nil || len(n.holds.byTopic) == 0 {
		return nil
	}
	id := t.ID.String()
	holds := slices.DeleteFunc(slices.Clone(n.holds.byTopic[id]), func(h topicHold) bool { return h.Found != n.writtenValue(image, t.Name, h.Key) })
	if len(holds) == 0 {
		delete(n.holds.byTopic, id)
	} else {
		n.holds.byTopic[id] = holds
	}
	return holds
}

func withHolds(own map[string]string, holds []topicHold) map[string]string {
	if len(holds) == 0 {
		return own
	}
	own = maps.Collect(maps.All(own))
	for _, h := range holds {
		own[h.Key] = h.Value
	}
	return own
}

// topicOverrides implements broker.Options.TopicOverrides.
func (n *Node) topicOverrides(image *metadata.Image, topic string) map[string]string {
	return withHolds(image.Config(metadata.TopicResource, topic), n.holdsOf(image, image.Topic(topic)))
}

// checkHeldSettings returns an incident for each setting that the file has lost, and on which a topic depends.
func (n *Node) checkHeldSettings() (found []incident.Incident) {
	c, image, id := n.broker.Config(), n.store.Image(), n.NodeID()
	held := c.HeldRetention()
	for _, s := range config.RetentionSettings {
		value, isHeld := held[s.BrokerKey]
		if !isHeld || !isInherited(c, image, s) {
			continue
		}
		advice := "start the broker with its file, or write the value that you want into that file"
		if s.TopicKey != "" {
			advice += fmt.Sprintf("; or, without a restart: %s", suggest.Command("barnabas config set cluster %s=%s", s.BrokerKey, value))
		}
		found = append(found, incident.Incident{Kind: incident.KindHeldRetention, Key: fmt.Sprint(id, " ", s.BrokerKey), Broker: &id,
			Headline: "A retention setting of the last run is missing, so the broker keeps its value",
			Detail:   fmt.Sprintf("it holds %s=%s, because the default would delete more", s.BrokerKey, value),
			Advice:   advice})
	}
	return found
}

// isInherited reports whether any topic takes a setting from the broker.
func isInherited(c *config.Config, image *metadata.Image, s config.RetentionSetting) bool {
	if s.TopicKey == "" {
		return image.Topic(metadata.OffsetsTopic) != nil
	}
	for t := range image.Topics() {
		own := image.Config(metadata.TopicResource, t.Name)
		if _, isOwn := own[s.TopicKey]; !isOwn && s.Affects(c.Topic(own)) {
			return true
		}
	}
	return false
}

// checkHeldTopics returns an incident if topics have holds.
func (n *Node) checkHeldTopics() []incident.Incident {
	n.holds.mu.Lock()
	hasNone := len(n.holds.byTopic) == 0
	n.holds.mu.Unlock()
	if hasNone {
		return nil
	}
	image, id := n.store.Image(), n.NodeID()
	held := map[string]topicHold{}
	for t := range image.Topics() {
		if holds := n.holdsOf(image, t); len(holds) > 0 {
			held[t.Name] = holds[0]
		}
	}
	if len(held) == 0 {
		return nil
	}
	first := slices.Min(slices.Collect(maps.Keys(held)))
	h := held[first]
	return []incident.Incident{{Kind: incident.KindHeldRetention, Key: fmt.Sprint(id, " recovery"), Broker: &id, Names: []acl.Resource{acl.Topic(first)},
		Headline: "The recovery of the quorum has lost the retention of " + incident.Count(len(held), "topic", "topics") + ", so the broker keeps its value",
		Detail:   fmt.Sprintf("the first is %s, for which it holds %s=%s", first, h.Key, h.Value),
		Advice: fmt.Sprintf("%s stores that value again; any other new value for the topic, or for the cluster that it inherits from, ends the hold too",
			suggest.Command("barnabas config set topic %s %s=%s", first, h.Key, h.Value))}}
}

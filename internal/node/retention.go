package node

import (
	"fmt"
	"maps"
	"slices"

	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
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

// withHeldRetention returns the configuration with the settings that the file had at the last run, and lacks now.
func withHeldRetention(fsys env.FS, c *config.Config) *config.Config {
	dirs := c.Broker().LogDirs
	lastRun, damage := readProtection(fsys, dirs)
	switch {
	case !hasPartitions(fsys, dirs):
		return c
	case damage != nil:
		return c.WithHeldRetention(c.RetentionOfUnknownRun())
	case lastRun == nil || lastRun.Retention == nil:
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
	c, _ := n.holds.config.WithDynamic(s.Broker, s.Cluster)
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

// checkHeldSettings returns an incident for each setting that the file has lost, and on which a topic depends.
func (n *Node) checkHeldSettings() (found []incident.Incident) {
	c, image, id := n.broker.Config(), n.store.Image(), n.NodeID()
	held := c.HeldRetention()
	for _, s := range config.RetentionSettings {
		value, isHeld := held[s.BrokerKey]
		if !isHeld || !isInherited(c, image, s) {
			continue
		}
		advice := "start the broker with its file, or write the value that you want for that key into the file"
		if s.TopicKey != "" {
			advice += fmt.Sprintf("; or, without a restart: %s", suggest.Command("barnabas config set cluster %s=%s", s.BrokerKey, value))
		}
		found = append(found, incident.Incident{Kind: incident.KindHeldRetention, Key: fmt.Sprint(id, " ", s.BrokerKey), Broker: &id,
			Headline: "A retention setting of the last run is missing, so the broker keeps its value",
			Detail:   fmt.Sprintf("it holds %s=%s, because it would delete more without that value", s.BrokerKey, value),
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

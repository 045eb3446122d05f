package node

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Only the brokers that had a topic's records know which retention a recovery has lost. Such a broker applies a stand-in for the value
// at once, and writes it to the metadata, where the value was. Otherwise a broker that gets a replica later would delete the records.

// holdsPerRequest limits how many resources one change of the metadata has.
const holdsPerRequest = 500

// place is where the metadata has a retention setting. The values are the words of `barnabas config set`.
type place string

const (
	atTopic   place = "topic"
	atBroker  place = "broker"
	atCluster place = "cluster"
)

// written is the value in the metadata that counts for a topic. It is zero if there is none.
type written struct {
	Place place  `json:"place"`
	Value string `json:"value"`
}

// topicHold keeps a value of a topic's setting that a recovery has lost.
type topicHold struct {
	Key   string  `json:"key"`
	Value string  `json:"value"`
	Place place   `json:"place"` // where the stand-in belongs
	Seen  written `json:"seen"`  // what the recovery has left, and later the stand-in; any other value is the operator's
}

func (h topicHold) setting() config.RetentionSetting {
	for _, s := range config.RetentionSettings {
		if s.TopicKey == h.Key {
			return s
		}
	}
	return config.RetentionSetting{}
}

func (h topicHold) standIn() written { return written{h.Place, h.setting().StandIn(h.Value)} }

// notice returns w, unless it is in a place that the stand-in overrides. Otherwise the stand-in for a cluster's value would end the hold
// of a topic that had a longer one of its own.
func (h topicHold) notice(w written) written {
	if narrower(w.Place, h.Place) != w.Place {
		return written{}
	}
	return w
}

// topicHolds has the holds of this broker. Any goroutine may use it.
type topicHolds struct {
	lastActive time.Time      // see lastActivity
	config     *config.Config // with which the broker is opened; see withEvidentRetention

	mu       sync.Mutex             // a leaf lock
	byTopic  map[string][]topicHold // by topic id
	version  int64                  // of the newest image that the holds have been compared with
	hasTried bool                   // storeHolds has made its first attempt
}

// holdLostRetention takes over the holds of the last run. If the quorum has been recovered since, it adds one for each setting that now
// keeps less of a topic with records on this broker. That includes settings without effect under the recovered cleanup.policy, because
// the policy may be lost too. It is called before any log has its topic's settings.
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
	broker, cluster := n.dynamicRetention(image)
	before, _ := n.opts.Config.WithDynamic(last.Broker, last.Cluster)
	now, _ := n.opts.Config.WithDynamic(broker, cluster)
	for t := range image.Topics() {
		if !n.hasRecordsOf(t) {
			continue
		}
		id, own := t.ID.String(), image.Config(metadata.TopicResource, t.Name)
		var holds []topicHold
		for _, s := range config.RetentionSettings {
			had, has := writtenIn(s, last.Topics[id], last.Broker, last.Cluster), writtenIn(s, own, broker, cluster)
			h := topicHold{Key: s.TopicKey, Value: before.RetentionValue(s, last.Topics[id]), Place: narrower(had.Place, has.Place)}
			if i := slices.IndexFunc(last.Holds[id], func(old topicHold) bool { return old.Key == h.Key }); i >= 0 {
				h.Value, h.Place = last.Holds[id][i].Value, narrower(last.Holds[id][i].Place, has.Place)
			}
			h.Seen = h.notice(has)
			if s.TopicKey != "" && s.KeepsMore(h.Value, now.RetentionValue(s, own)) {
				holds = append(holds, h)
			}
		}
		delete(n.holds.byTopic, id)
		if len(holds) > 0 {
			n.holds.byTopic[id] = holds
		}
	}
}

// narrower returns the place whose value overrides that of the other.
func narrower(a, b place) place {
	for _, p := range []place{atTopic, atBroker} {
		if a == p || b == p {
			return p
		}
	}
	return atCluster
}

func (n *Node) hasRecordsOf(t *metadata.Topic) bool {
	for i := range t.Partitions {
		if l := n.logs.Get(protocol.TopicPartition{Topic: t.Name, Partition: int32(i)}); l != nil && l.LogEndOffset() > 0 {
			return true
		}
	}
	return false
}

func writtenIn(s config.RetentionSetting, topic, broker, cluster map[string]string) written {
	if value, isSet := topic[s.TopicKey]; isSet {
		return written{atTopic, value}
	}
	if value, isSet := broker[s.BrokerKey]; isSet {
		return written{atBroker, value}
	}
	if value, isSet := cluster[s.BrokerKey]; isSet {
		return written{atCluster, value}
	}
	return written{}
}

// holdsOf returns the holds of a topic, and ends those for which a value has been written. t may be nil.
func (n *Node) holdsOf(image *metadata.Image, t *metadata.Topic) []topicHold {
	n.holds.mu.Lock()
	defer n.holds.mu.Unlock()
	if t == nil || len(n.holds.byTopic) == 0 {
		return nil
	}
	id := t.ID.String()
	if image.Version() < n.holds.version || len(n.holds.byTopic[id]) == 0 { // an older image would look like a change
		return n.holds.byTopic[id]
	}
	n.holds.version = image.Version()
	broker, cluster := n.dynamicRetention(image)
	var holds []topicHold
	for _, h := range n.holds.byTopic[id] {
		s := h.setting()
		now := h.notice(writtenIn(s, image.Config(metadata.TopicResource, t.Name), broker, cluster))
		// While this broker starts, another one that knows less may store a shorter stand-in. That must not pass for the operator's value.
		isOvertaken := !n.holds.hasTried && h.Seen != h.standIn() && now.Place == h.Place && s.KeepsMore(h.Value, now.Value)
		if now == h.Seen || now == h.standIn() || isOvertaken {
			h.Seen = now
			holds = append(holds, h)
		}
	}
	if len(holds) == 0 {
		delete(n.holds.byTopic, id)
	} else {
		n.holds.byTopic[id] = holds
	}
	return holds
}

// allHolds returns the holds by the names of their topics.
func (n *Node) allHolds() map[string][]topicHold {
	n.holds.mu.Lock()
	hasNone := len(n.holds.byTopic) == 0
	n.holds.mu.Unlock()
	if hasNone {
		return nil
	}
	image, all := n.store.Image(), map[string][]topicHold{}
	for t := range image.Topics() {
		if holds := n.holdsOf(image, t); len(holds) > 0 {
			all[t.Name] = holds
		}
	}
	return all
}

// topicOverrides implements broker.Options.TopicOverrides.
func (n *Node) topicOverrides(image *metadata.Image, topic string) map[string]string {
	own, holds := image.Config(metadata.TopicResource, topic), n.holdsOf(image, image.Topic(topic))
	if len(holds) == 0 {
		return own
	}
	own = maps.Collect(maps.All(own))
	for _, h := range holds {
		own[h.Key] = h.standIn().Value
	}
	return own
}

// targetOf returns the resource and the key that a hold's stand-in is written to.
func (n *Node) targetOf(topic string, h topicHold) (metadata.ConfigResource, string) {
	if h.Place == atTopic {
		return metadata.ConfigResource{Type: metadata.TopicResource, Name: topic}, h.Key
	}
	resource := metadata.ConfigResource{Type: metadata.BrokerResource}
	if h.Place == atBroker {
		resource.Name = fmt.Sprint(n.NodeID())
	}
	return resource, h.setting().BrokerKey
}

// storeHolds writes the stand-ins to the metadata. It returns when all are there, or ctx ends.
func (n *Node) storeHolds(ctx context.Context) {
	for pause := time.Second; ; pause = min(2*pause, time.Minute) {
		err := n.tryToStoreHolds(ctx)
		n.holds.mu.Lock()
		n.holds.hasTried = true
		n.holds.mu.Unlock()
		if err == nil || ctx.Err() != nil {
			return
		}
		n.logger.Warn("cannot store a retention that the recovery has lost, so only this broker holds it; it keeps trying", "err", err)
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
	}
}

func (n *Node) tryToStoreHolds(ctx context.Context) (first error) {
	changes := map[metadata.ConfigResource][]metadata.ConfigChange{}
	for topic, holds := range n.allHolds() {
		for _, h := range holds {
			resource, key := n.targetOf(topic, h)
			isListed := slices.ContainsFunc(changes[resource], func(c metadata.ConfigChange) bool { return c.Name == key })
			if standIn := h.standIn(); h.Seen != standIn && !isListed {
				changes[resource] = append(changes[resource], metadata.ConfigChange{Name: key, Op: metadata.ConfigSet, Value: &standIn.Value})
			}
		}
	}
	alterations := make([]metadata.ConfigAlteration, 0, len(changes))
	for resource, list := range changes {
		alterations = append(alterations, metadata.ConfigAlteration{Resource: resource, Changes: list})
	}
	for part := range slices.Chunk(alterations, holdsPerRequest) {
		results, err := n.store.IncrementalAlterConfigs(ctx, metadata.IncrementalAlterConfigs{Alterations: part})
		if err != nil {
			return err
		}
		for _, r := range results {
			first = cmp.Or(first, r.Err)
		}
	}
	return first
}

// checkHeldTopics returns an incident if topics have holds.
func (n *Node) checkHeldTopics() []incident.Incident {
	held, id := n.allHolds(), n.NodeID()
	if len(held) == 0 {
		return nil
	}
	first := slices.Min(slices.Collect(maps.Keys(held)))
	h := held[first][0]
	resource, key := n.targetOf(first, h)
	command := suggest.Command("barnabas config set topic %s %s=%s --execute", first, key, h.Value)
	switch h.Place {
	case atBroker:
		command = suggest.Command("barnabas config set broker %s %s=%s --execute", resource.Name, key, h.Value)
	case atCluster:
		command = suggest.Command("barnabas config set cluster %s=%s --execute", key, h.Value)
	case atTopic:
	}
	return []incident.Incident{{Kind: incident.KindHeldRetention, Key: fmt.Sprint(id, " recovery"), Broker: &id, Names: []acl.Resource{acl.Topic(first)},
		Headline: "The recovery of the quorum has lost the retention of " + incident.Count(len(held), "topic", "topics") + ", so the broker keeps its value",
		Detail:   fmt.Sprintf("the first is %s, which had %s=%s", first, h.Key, h.Value),
		Advice:   fmt.Sprintf("%s stores that value again; any other value that you write there ends the hold too", command)}}
}

package metadata

import (
	"fmt"
	"iter"
	"maps"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/protocol"
)

// MinISRKey is the setting of topics and brokers for the minimum of in-sync replicas.
const MinISRKey = "min.insync.replicas"

// What a topic gets if no one has chosen otherwise. Apache Kafka takes 1 for both, and one dead disk then loses acknowledged records.
const (
	SafeReplicas = 3
	SafeMinISR   = 2
)

// TopicMarks says what no one has chosen for a topic, so that the controller keeps it current. The zero value leaves a topic alone.
type TopicMarks struct {
	// MinISR is 0 unless the topic's min.insync.replicas is left to the controller. Brokers of Apache Kafka and of earlier versions read
	// only stored settings, so the controller stores a minimum above 1 as the topic's setting, and repeats it here. With 1 it stores
	// none, and the value of the brokers applies. Any other stored value comes from a user, through a program that knows no marks.
	MinISR int
	// Replicas is 0, or the number of replicas that the topic should have had at its creation, and is still to get.
	Replicas int
}

// StoredMinISR returns the setting that belongs to the marks, or nil if there is none.
func (k TopicMarks) StoredMinISR() *string {
	if k.MinISR <= 1 {
		return nil
	}
	return new(strconv.Itoa(k.MinISR))
}

// marksResource returns the resource that has the marks with a key.
//
// Marks are no settings of their topic, because earlier versions and Apache Kafka reject each change of a topic that has a key which they
// do not know. They are in resources of the type of [EncryptedNamesResource], which earlier versions keep and hide. The key is the
// topic's id, so marks last through an undelete, and do not pass to a later topic with the same name. The resource is named after the
// first character of the id: a change copies its whole resource, and a resource for each topic would double the memory of a small one.
func marksResource(key string) ConfigResource {
	return ConfigResource{Type: EncryptedNamesResource, Name: key[:1]}
}

// Record returns the record that gives a topic these marks.
func (k TopicMarks) Record(topic protocol.UUID) *ConfigRecord {
	key := topic.String()
	r := &ConfigRecord{Resource: marksResource(key), Name: key}
	if k != (TopicMarks{}) {
		r.Value = new(fmt.Sprintf("%d,%d", k.MinISR, k.Replicas))
	}
	return r
}

// HasMarks reports whether the keys of a resource are the marks of topics.
func (r ConfigResource) HasMarks() bool { return r.Type == EncryptedNamesResource && r.Name != "" }

// MarkedTopic returns the id of the topic whose marks the record changes, and false for any other record.
func (r *ConfigRecord) MarkedTopic() (protocol.UUID, bool) {
	if !r.Resource.HasMarks() {
		return protocol.UUID{}, false
	}
	id, err := protocol.ParseUUID(r.Name)
	return id, err == nil
}

// Marks returns the marks of a topic as they are stored. See also [Image.HasDefaultMinISR].
func (m *Image) Marks(topic protocol.UUID) TopicMarks {
	key := topic.String()
	text := m.Config(EncryptedNamesResource, marksResource(key).Name)[key]
	minISR, replicas, _ := strings.Cut(text, ",")
	var k TopicMarks
	k.MinISR, _ = strconv.Atoi(minISR)
	k.Replicas, _ = strconv.Atoi(replicas)
	return k
}

// MarkedTopics yields the topics that have marks, in the order of [Image.Topics].
func (m *Image) MarkedTopics() iter.Seq2[*Topic, TopicMarks] {
	return func(yield func(*Topic, TopicMarks) bool) {
		for t := range m.Topics() {
			if k := m.Marks(t.ID); k != (TopicMarks{}) && !yield(t, k) {
				return
			}
		}
	}
}

// HasDefaultMinISR reports whether the min.insync.replicas of a topic is left to the controller. t may be nil.
func (m *Image) HasDefaultMinISR(t *Topic) bool {
	if t == nil {
		return false
	}
	k := m.Marks(t.ID)
	value, isStored := m.Config(TopicResource, t.Name)[MinISRKey]
	return k.MinISR > 0 && (!isStored || (k.MinISR > 1 && value == *k.StoredMinISR()))
}

// ChosenConfig returns the settings that users have given a topic. The caller must not change the map.
func (m *Image) ChosenConfig(topic string) map[string]string {
	own := m.Config(TopicResource, topic)
	if _, isStored := own[MinISRKey]; isStored && m.HasDefaultMinISR(m.Topic(topic)) {
		own = maps.Clone(own)
		delete(own, MinISRKey)
	}
	return own
}

// RemarkedTopics returns the topics of d.After whose marks have changed, in no order.
func (d *Delta) RemarkedTopics() (topics []*Topic) {
	add := func(key string) {
		id, _ := protocol.ParseUUID(key) // no topic has the zero id
		if t := d.After.TopicByID(id); t != nil {
			topics = append(topics, t)
		}
	}
	for _, r := range d.Configs {
		if !r.HasMarks() {
			continue
		}
		before, after := d.Before.Config(r.Type, r.Name), d.After.Config(r.Type, r.Name)
		for key, value := range after {
			if before[key] != value {
				add(key)
			}
		}
		for key := range before {
			if _, stays := after[key]; !stays {
				add(key)
			}
		}
	}
	return topics
}

// removeMarks removes the marks of a topic that cannot come back.
func (d *Draft) removeMarks(topic protocol.UUID) {
	if d.next.Marks(topic) != (TopicMarks{}) {
		d.setConfig(TopicMarks{}.Record(topic))
	}
}

// FewestReplicas returns the least number of replicas of any partition. Those that a reassignment is still adding do not count.
func (t *Topic) FewestReplicas() (fewest int) {
	for i, p := range t.Partitions {
		if n := len(p.Replicas) - len(p.Adding); i == 0 || n < fewest {
			fewest = n
		}
	}
	return fewest
}

package controller

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// droppedTopic is what comes back with a topic that a mirror deletes in order to copy it anew. It waits in
// metadata.Mirror.Kept, and has only what differs from the source. The zero value is that of a new topic.
type droppedTopic struct {
	ID          protocol.UUID `json:"id"`
	Replicas    [][]int32     `json:"replicas"`        // by partition
	Unset       []string      `json:"unset,omitempty"` // the source's keys for which the topic uses this cluster's defaults
	KeepsOlder  bool          `json:"keepsOlder,omitempty"`
	IsEncrypted bool          `json:"encrypted,omitempty"`

	settings map[string]string // each has an entry of its own
}

// dropTopic deletes a topic, and keeps its replicas and settings for the mirror topic that replaces it.
func (d *mirrorDecision) dropTopic(t *metadata.Topic) ([]metadata.Record, error) {
	here := d.m.ChosenConfig(t.Name)
	dropped := droppedTopic{ID: t.ID, KeepsOlder: t.Mirror.KeepsOlder, IsEncrypted: t.IsEncrypted()}
	for _, p := range t.Partitions {
		dropped.Replicas = append(dropped.Replicas, without(p.Replicas, p.Removing))
	}
	for _, key := range slices.Sorted(maps.Keys(t.Mirror.Settings)) {
		if _, isSet := here[key]; !isSet {
			dropped.Unset = append(dropped.Unset, key)
		}
	}
	encoded, err := json.Marshal(dropped)
	if err != nil {
		return nil, err
	}
	_, kept := takeDropped(d.mirror.Kept, metadata.MirrorTopicChange{Name: t.Name})
	kept[t.Name] = string(encoded)
	for key, value := range here {
		protects := metadata.IsProtective(metadata.TopicResource, key) && metadata.IsTrue(value)
		if copied, isCopied := t.Mirror.Settings[key]; !isCopied || value != copied || protects || isOwnRetention(t.Mirror, key) {
			kept[t.Name+"/"+key] = value
		}
	}
	d.mirror.Kept, d.mirror.Barrier = kept, d.version
	d.mirror.Dropped = append(slices.Clip(d.mirror.Dropped), t.Name)
	return []metadata.Record{&metadata.RemoveTopicRecord{ID: t.ID}}, nil
}

// takeDropped returns what is kept for a topic of the source, and a new map with the other entries.
func takeDropped(kept map[string]string, source metadata.MirrorTopicChange) (t droppedTopic, others map[string]string) {
	_ = json.Unmarshal([]byte(kept[source.Name]), &t) // a new topic has no entry
	if t.ID != source.ID {
		t.Unset = nil // the defaults here may delete what the source's new topic keeps
	}
	t.settings, others = map[string]string{}, map[string]string{}
	for name, value := range kept {
		if key, ok := strings.CutPrefix(name, source.Name+"/"); ok {
			t.settings[key] = value
		} else if name != source.Name {
			others[name] = value
		}
	}
	return t, others
}

// newTopic returns the copy of a topic of the source.
func (t *droppedTopic) newTopic(m *metadata.Image, mirror *metadata.Mirror, source metadata.MirrorTopicChange) metadata.NewTopic {
	settings := map[string]string{}
	maps.Copy(settings, source.Settings)
	maps.DeleteFunc(settings, func(key, _ string) bool { return slices.Contains(t.Unset, key) })
	maps.Copy(settings, t.settings)
	if t.IsEncrypted && !m.WantsEncryption(settings) {
		settings[metadata.EncryptionKey] = "true"
	}
	made := metadata.NewTopic{Name: source.Name, Partitions: source.Partitions, ReplicationFactor: m.MirrorReplicas(mirror, source.Replicas)}
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		made.Configs = append(made.Configs, metadata.ConfigEntry{Name: key, Value: new(settings[key])})
	}
	if len(t.Replicas) == 0 {
		if mirror.ReplicationFactor == -1 { // brokers of this cluster may be late
			made.GrowsTo = min(source.Replicas, metadata.SafeReplicas)
		}
		return made
	}

	// If a broker has left or is cordoned, or the partitions differ in their number of replicas, all are placed anew.
	factor := len(slices.MaxFunc(t.Replicas, func(a, b []int32) int { return len(a) - len(b) }))
	if slices.ContainsFunc(t.Replicas, func(brokers []int32) bool { return checkAssignment(m, brokers, nil, factor) != nil }) {
		made.ReplicationFactor = int16(min(factor, len(m.Brokers())))
		return made
	}
	made.Partitions, made.ReplicationFactor = -1, -1
	for n := range source.Partitions {
		made.Assignments = append(made.Assignments, metadata.ReplicaAssignment{Partition: n, Brokers: t.Replicas[int(n)%len(t.Replicas)]})
	}
	return made
}

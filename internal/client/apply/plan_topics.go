package apply

import (
	"fmt"
	"maps"
	"slices"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

func (p *planner) planTopics() {
	for i := range p.declared.Topics {
		t := &p.declared.Topics[i]
		if present := p.state.Topics[t.Name]; present == nil {
			p.planNewTopic(t)
		} else {
			p.planPartitions(t, present)
			p.planReplicas(t, present)
			p.planTopicSettings(t, present)
		}
	}
	declared := p.declared.topicNames()
	for _, name := range slices.Sorted(maps.Keys(p.state.Topics)) {
		if declared[name] || !p.options.Prune.has(name) || p.declared.isApplicationsOwn(name) {
			continue
		}
		c := Change{Action: Delete, Kind: "topic", Name: name, step: deleteTopic, present: p.state.Topics[name]}
		if !c.present.IsEmpty {
			c.requireConfirmation(name, "", "it has records, or a partition that does not respond")
		}
		c.confirmEndOfProtections(c.present, func(string) bool { return true }) // a later topic of that name lacks them
		p.add(c)
	}
}

func (p *planner) planNewTopic(t *Topic) {
	c := Change{Action: Create, Kind: "topic", Name: t.Name, step: createTopic, at: t.At, topic: t, settings: map[string]*string{}}
	if t.Partitions > 0 {
		c.Details = append(c.Details, fmt.Sprint("partitions: ", t.Partitions))
	}
	if t.Replicas > 0 {
		c.Details = append(c.Details, fmt.Sprint("replicas: ", t.Replicas))
	}
	for _, key := range slices.Sorted(maps.Keys(t.Config)) {
		c.settings[key] = new(t.Config[key].Text)
		c.Details = append(c.Details, key+": "+ops.WithReadableUnit(key, t.Config[key].Text))
	}
	p.add(c)
}

func (p *planner) planPartitions(t *Topic, present *TopicState) {
	switch {
	case t.Partitions > present.Partitions:
		p.add(Change{Action: Update, Kind: "topic", Name: t.Name, step: addPartitions, at: t.At, topic: t,
			Details: []string{fmt.Sprintf("partitions: %d -> %d (new records of a key may go to another partition)", present.Partitions, t.Partitions)}})
	case t.Partitions != 0 && t.Partitions < present.Partitions:
		p.problems.Add(t.At, "topic %s has %d partitions, and Kafka cannot reduce them to %d", t.Name, present.Partitions, t.Partitions)
	}
}

// planTopicSettings sets the declared settings. Within the pruned prefixes it also deletes the others. Both are one
// request, because brokers check the settings of a topic against each other.
func (p *planner) planTopicSettings(t *Topic, present *TopicState) {
	c := Change{Action: Update, Kind: "topic", Name: t.Name, step: alterTopic, at: t.At, present: present, settings: map[string]*string{}}
	for _, key := range slices.Sorted(maps.Keys(t.Config)) {
		next := t.Config[key].Text
		old, exists := present.Config[key]
		if exists && IsSameValue(old, next) {
			continue
		}
		if effective, decides := present.Retention[key]; decides {
			old, exists = effective, true
		}
		if ops.SettingCanLoseRecords(key, next, present.effective) {
			c.requireConfirmation(t.Name, "", "the new "+key+" can delete records")
		}
		c.settings[key] = &next
		c.Details = append(c.Details, key+": "+transition(ops.WithReadableUnit(key, old), exists, ops.WithReadableUnit(key, next)))
	}
	for _, key := range slices.Sorted(maps.Keys(present.Config)) {
		if _, isDeclared := t.Config[key]; isDeclared || !p.options.Prune.has(t.Name) || isEncryption(key, present.Config[key]) {
			continue
		}
		if ops.IsRetentionKey(key) { // each broker may have another default
			c.requireConfirmation(t.Name, "", "the default of "+key+" can delete records")
		}
		c.settings[key] = nil
		c.Details = append(c.Details, key+": "+ops.WithReadableUnit(key, present.Config[key])+" -> the default")
	}
	c.confirmEndOfProtections(present, c.turnsOff)
	switch {
	case len(c.settings) == 0:
	case p.mustPrecedeDefaults(t, present):
		p.addBeforeDefaults(c)
	default:
		p.add(c)
	}
}

// mustPrecedeDefaults reports whether a new default would harm a topic as it is: the topic is to override that default, or
// can lose records by it.
func (p *planner) mustPrecedeDefaults(t *Topic, present *TopicState) bool {
	for key, next := range p.defaults {
		_, isOwn := present.Config[key]
		_, isDeclared := t.Config[key]
		if !isOwn && (isDeclared || ops.SettingCanLoseRecords(key, next, present.effective)) {
			return true
		}
	}
	return false
}

// addBeforeDefaults adds a change of a topic's settings that comes before the new defaults. An old default must not apply
// in between. So a setting that is to be deleted first gets the value of its new default, and a second change deletes it.
func (p *planner) addBeforeDefaults(c Change) {
	c.step = alterTopicFirst
	later := Change{Action: Update, Kind: "topic", Name: c.Name, step: alterTopic, at: c.at, settings: map[string]*string{}, keepsValues: true}
	for _, key := range slices.Sorted(maps.Keys(c.settings)) {
		if next, changes := p.defaults[key]; changes && c.settings[key] == nil {
			c.settings[key], later.settings[key] = &next, nil
			later.Details = append(later.Details, key+" follows the new default from here on")
		}
	}
	p.add(c)
	if len(later.settings) > 0 {
		p.add(later)
	}
}

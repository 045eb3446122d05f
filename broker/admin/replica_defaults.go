package admin

import (
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
)

// This file describes the replicas and the minimum that no one has chosen; see [metadata.TopicMarks].

// withDefaultMinISR corrects the entries of a topic if its stored min.insync.replicas is the controller's default. As the topic's
// own setting, tools would remove it as drift, and copy it to other clusters as a user's choice.
func (h *Handlers) withDefaultMinISR(entries []config.Entry, isDefault bool) []config.Entry {
	i := slices.IndexFunc(entries, func(e config.Entry) bool { return e.Name == metadata.MinISRKey })
	if !isDefault || i < 0 || entries[i].Source != kmsg.ConfigSourceDynamicTopicConfig || h.hasApacheController() {
		return entries
	}
	e := &entries[i]
	if inherited := e.ConfigSynonyms[1:]; deref(inherited[0].Value) == deref(e.Value) {
		e.Source, e.ConfigSynonyms = inherited[0].Source, inherited
	} else {
		setDefault(e, deref(e.Value))
	}
	return entries
}

// withDefaultBehindMinISR corrects the default that an entry lists behind a topic's own minimum. Tools show it as the value that the topic
// gets when its own is deleted.
func (h *Handlers) withDefaultBehindMinISR(entries []config.Entry, t *metadata.Topic) []config.Entry {
	i := slices.IndexFunc(entries, func(e config.Entry) bool { return e.Name == metadata.MinISRKey })
	if i < 0 || entries[i].Source != kmsg.ConfigSourceDynamicTopicConfig || t.FewestReplicas() < metadata.SafeReplicas || h.hasApacheController() {
		return entries
	}
	if e := &entries[i]; len(e.ConfigSynonyms) > 1 && e.ConfigSynonyms[1].Source == kmsg.ConfigSourceDefaultConfig {
		e.ConfigSynonyms = slices.Clone(e.ConfigSynonyms)
		e.ConfigSynonyms[1].Value = new(strconv.Itoa(metadata.SafeMinISR))
	}
	return entries
}

func setDefault(e *config.Entry, value string) {
	e.Value, e.Source = &value, kmsg.ConfigSourceDefaultConfig
	e.ConfigSynonyms = []config.Synonym{{Name: e.Name, Value: e.Value, Source: e.Source}}
}

// withDefaultsOfNewTopics gives the entries of a broker the replicas and the minimum that a new topic would get, where no one has chosen
// them. The factor is never above the number of brokers, because applications create their topics with it.
func (h *Handlers) withDefaultsOfNewTopics(image *metadata.Image, entries []config.Entry) []config.Entry {
	if h.hasApacheController() {
		return entries // it has its own defaults
	}
	const factorKey = "default.replication.factor"
	c := h.Config()
	replicas := int(c.ReplicaDefaults().Factor)
	if replicas == 0 {
		replicas = max(1, min(metadata.SafeReplicas, h.eligibleBrokerCount(image)))
	}
	for i := range entries {
		switch e := &entries[i]; {
		case e.Name == factorKey && !c.IsChosen(e.Name):
			setDefault(e, strconv.Itoa(replicas))
		case e.Name == metadata.MinISRKey && !c.IsChosen(e.Name) && replicas >= metadata.SafeReplicas:
			setDefault(e, strconv.Itoa(metadata.SafeMinISR))
		}
	}
	return entries
}

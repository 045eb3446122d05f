package admin

import (
	"slices"

	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
)

// Tools read all settings of a topic, delete it, and create it with them. If the controller rejected one of the keys, the topic would
// be gone. So a description has only the keys that the controller accepts. A key that a request names is always described.

// describeTopic returns the entries of a topic that has the settings own. t is nil for a topic that is just being created.
func (h *Handlers) describeTopic(image *metadata.Image, t *metadata.Topic, own map[string]string, names []string) []config.Entry {
	entries := h.Config().DescribeTopic(own, names)
	if i := slices.IndexFunc(entries, func(e config.Entry) bool { return e.Name == metadata.EncryptionKey }); i >= 0 && t != nil {
		correctEncryption(&entries[i], t)
	}
	if len(names) > 0 || !h.hasApacheController() {
		return entries
	}
	metadataVersion := image.Feature("metadata.version")
	return slices.DeleteFunc(entries, func(e config.Entry) bool {
		_, isSet := own[e.Name]
		return !isDescribedUnderApache(config.Lookup(config.ScopeTopic, e.Name).Release, isSet, metadataVersion)
	})
}

// hasApacheController reports whether Apache Kafka checks the settings of new topics. On ZooKeeper, clients send CreateTopics to the
// broker that is the controller.
func (h *Handlers) hasApacheController() bool {
	if store, ok := h.servingStore().(metadata.ZooKeeperStore); ok {
		return store.ZooKeeperStatus().HasApacheController
	}
	return h.Metadata.Supports(metadata.OwnTopicSettings) != nil
}

// The first levels of metadata.version that need controllers of Apache Kafka 4.0 and 4.4.
const (
	firstLevelOf40 = 22
	firstLevelOf44 = 31
)

// isDescribedUnderApache reports whether a description has a key while Apache Kafka is the controller. metadataVersion is 0 on
// ZooKeeper. It tells only the oldest release that the controllers can run. Where that leaves open whether they know a key, it is
// described if the topic sets it: a controller has then accepted it.
func isDescribedUnderApache(release config.Release, isSet bool, metadataVersion int16) bool {
	switch release {
	case config.Release39:
		return metadataVersion == 0 || (isSet && metadataVersion < firstLevelOf40)
	case config.Release4:
		return isSet || metadataVersion >= firstLevelOf44
	case config.ReleaseOwned:
		return isSet && metadataVersion == 0 // ZooKeeper keeps them, and the next controller of ours accepts them again
	}
	return true
}

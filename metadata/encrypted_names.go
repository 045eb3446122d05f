package metadata

import "slices"

// EncryptedNamesResource is the type of one resource, with an empty name, that no client can describe or alter. Its keys are the names
// of deleted topics that were encrypted, and its values are the times of their deletions, in milliseconds since 1970.
//
// A producer that was overlooked creates its topic again, and would then write in clear. That can happen long after the cluster has
// forgotten the [DeletedTopic], or right after a purge. The names are stored as settings, because earlier versions keep those of any type.
//
// The resources of this type that have a name hold [TopicMarks].
const EncryptedNamesResource ResourceType = 127

// WithEncryptionOfNamesake returns a topic that a broker is about to create automatically. It is encrypted if the last deleted topic with
// its name was, unless it has a setting of its own for that.
func (m *Image) WithEncryptionOfNamesake(t NewTopic) NewTopic {
	_, wasEncrypted := m.Config(EncryptedNamesResource, "")[t.Name]
	if !wasEncrypted && m.OperatorKey() != "" { // a controller of an earlier version stores no names
		last := m.LastDeletedTopic(t.Name)
		wasEncrypted = last != nil && last.Topic.IsEncrypted()
	}
	if wasEncrypted && !slices.ContainsFunc(t.Configs, func(c ConfigEntry) bool { return c.Name == EncryptionKey }) {
		t.Configs = append(slices.Clip(t.Configs), ConfigEntry{Name: EncryptionKey, Value: new("true")})
	}
	return t
}

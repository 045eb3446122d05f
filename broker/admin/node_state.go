package admin

import (
	"slices"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Clients cannot change the keys of [metadata.IsNodeState]. Without their values, the next start of a broker would create a
// deleted user again, and the end of an audit log could be cut off unnoticed.

func nodeStateError(key string) error {
	return protocol.Errorf(protocol.ErrInvalidRequest, "Only brokers change %s.", key)
}

// rejectNodeStateChange returns an error if an alteration names such a key.
func rejectNodeStateChange(a metadata.ConfigAlteration) error {
	for _, c := range a.Changes {
		if metadata.IsNodeState(c.Name) {
			return nodeStateError(c.Name)
		}
	}
	return nil
}

// keepNodeState adds the present values of the keys to a replacement that leaves them out, because Apache Kafka's controllers
// would delete them otherwise. It returns an error if the replacement has another value.
func keepNodeState(image *metadata.Image, a *metadata.ConfigReplacement) error {
	present := image.Config(a.Resource.Type, a.Resource.Name)
	for _, e := range a.Entries {
		value, isSet := present[e.Name]
		isUnchanged := isSet && e.Value != nil && *e.Value == value
		if metadata.IsNodeState(e.Name) && !isUnchanged {
			return nodeStateError(e.Name)
		}
	}
	for key, value := range present {
		isKey := func(e metadata.ConfigEntry) bool { return e.Name == key }
		if metadata.IsNodeState(key) && !slices.ContainsFunc(a.Entries, isKey) {
			a.Entries = append(a.Entries, metadata.ConfigEntry{Name: key, Value: &value})
		}
	}
	return nil
}

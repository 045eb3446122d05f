package controller

import (
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// The controller stores no string that a response could not carry. A request cannot hold one either, but an append, a file of
// declarations or a mirror can make one. Deletions are not checked, so that a string that is stored already can be removed.

// checkConfigLengths checks a setting that is written. A nil value is a deletion. The error for the value is Apache Kafka's.
func checkConfigLengths(resource metadata.ConfigResource, key string, value *string) error {
	if value == nil {
		return nil
	}
	if protocol.FitsString(*value) {
		return checkNameLengths("a configuration", resource.Name, key)
	}
	return protocol.Errorf(protocol.ErrInvalidConfig,
		"The configuration value cannot be added because it exceeds the maximum value size of %d bytes.", protocol.MaxStringBytes)
}

// checkNameLengths returns INVALID_REQUEST if one of the names is too long. what says what they belong to.
func checkNameLengths(what string, names ...string) error {
	for _, name := range names {
		if !protocol.FitsString(name) {
			return protocol.Errorf(protocol.ErrInvalidRequest, "A name in %s exceeds the maximum size of %d bytes.", what, protocol.MaxStringBytes)
		}
	}
	return nil
}

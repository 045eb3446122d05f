package metadata

import "strings"

// InvalidTopicName returns the reason why name is not a legal topic name, in Kafka's words, or "" if it is legal.
func InvalidTopicName(name string) string {
	switch {
	case name == "":
		return "the empty string is not allowed"
	case name == ".":
		return "'.' is not allowed"
	case name == "..":
		return "'..' is not allowed"
	case len(name) > MaxTopicNameLength:
		return "the length of '" + name + "' is longer than the max allowed length 249"
	}
	for i := range len(name) {
		c := name[i]
		if !(('a' <= c && c <= 'z') || ('A' <= c && c <= 'Z') || ('0' <= c && c <= '9') || c == '.' || c == '_' || c == '-') {
			return "'" + name + "' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'"
		}
	}
	return ""
}

// HasCollisionCharacters reports whether the name has a dot or an underscore, which Kafka's
// metric names cannot distinguish.
func HasCollisionCharacters(name string) bool { return strings.ContainsAny(name, "._") }

// collisionName normalizes a topic name, so that names that differ only in dots and underscores become equal.
func collisionName(name string) string { return strings.ReplaceAll(name, ".", "_") }

// Kafka's own topics, in which coordinators keep their state.
const (
	OffsetsTopic          = "__consumer_offsets"
	TransactionStateTopic = "__transaction_state"
	ShareStateTopic       = "__share_group_state"
)

// SchemasTopic is the topic of the schema registry, named as in Confluent's registry. Clients see it as an ordinary topic.
const SchemasTopic = "_schemas"

// IsInternal reports whether a topic is one of Kafka's own.
func IsInternal(topic string) bool {
	return topic == OffsetsTopic || topic == TransactionStateTopic || topic == ShareStateTopic
}

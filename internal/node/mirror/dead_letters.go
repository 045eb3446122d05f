package mirror

import (
	"maps"
	"strings"

	"github.com/barnabas-broker/barnabas/metadata"
)

const (
	deadLetterKeys      = "errors.deadletterqueue."
	deadLetterTopicKey  = deadLetterKeys + "topic.name"   // of a group
	deadLetterEnableKey = deadLetterKeys + "group.enable" // of a topic
)

// allowedGroupSettings returns those of the source's settings that a group may get. here has its present ones.
//
// Brokers write dead letters without a check of permissions. So the source may choose only among the topics of its mirror, and
// changes nothing about a dead letter topic that an operator has chosen here.
func allowedGroupSettings(image *metadata.Image, mirror string, source, here map[string]string) map[string]string {
	namesOtherTopic := func(settings map[string]string) bool {
		name := settings[deadLetterTopicKey]
		return name != "" && !image.Topic(name).BelongsTo(mirror)
	}
	if !namesOtherTopic(source) && !namesOtherTopic(here) {
		return source
	}
	allowed := maps.Clone(source)
	maps.DeleteFunc(allowed, func(key, _ string) bool { return strings.HasPrefix(key, deadLetterKeys) })
	return allowed
}

// deadLetterProblem says why a group whose dead letter topic has this name gets no dead letters here, or returns "". The text
// names no topic, because its reader needs no permission on one.
func (l *link) deadLetterProblem(image *metadata.Image, name string) string {
	const lost = "it would get no dead letters here: "
	switch c := l.Config().Broker().ShareState; {
	case name == "", image.Topic(name) == nil && !c.DeadLetterCreate:
		return lost + "add its dead letter topic to the mirror, or set " + deadLetterTopicKey + " for the group here"
	case !strings.HasPrefix(name, c.DeadLetterPrefix):
		return lost + "its dead letter topic does not begin with this cluster's " + deadLetterTopicKey + ".prefix"
	case image.Topic(name) != nil && !metadata.IsTrue(image.Config(metadata.TopicResource, name)[deadLetterEnableKey]):
		return lost + "its dead letter topic lacks " + deadLetterEnableKey + "=true"
	}
	return ""
}

package config

import "github.com/barnabas-broker/barnabas/metadata"

const auditTopicKey = "barnabas.audit.topic"

// ProtectedTopicKeys are the settings that [ProtectedTopics] reads.
var ProtectedTopicKeys = []string{auditTopicKey, httpListenersKey}

// ProtectedTopics returns the topics whose content a broker trusts: its audit topic, and the topic of its schema registry.
// Without our registry, _schemas is an ordinary topic that another registry may write. The function value returns the value
// of a setting, or "" if it is not set.
func ProtectedTopics(value func(key string) string) (topics []string) {
	if topic := value(auditTopicKey); topic != "" {
		topics = append(topics, topic)
	}
	if len(SplitCSV(value(httpListenersKey))) > 0 {
		topics = append(topics, metadata.SchemasTopic)
	}
	return topics
}

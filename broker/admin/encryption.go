package admin

import (
	"maps"
	"strconv"

	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
)

// describedTopicSettings returns a topic's own settings for DescribeConfigs. They say whether the topic has a key if the
// settings in force would not: a topic stays encrypted when the default changes.
func describedTopicSettings(c *config.Config, image *metadata.Image, name string) map[string]string {
	own, isEncrypted := image.Config(metadata.TopicResource, name), image.Topic(name).IsEncrypted()
	value, isSet := own[metadata.EncryptionKey]
	if !isSet {
		value, _ = c.TopicDefault(metadata.EncryptionKey)
	}
	if metadata.IsTrue(value) == isEncrypted {
		return own
	}
	described := map[string]string{}
	maps.Copy(described, own)
	described[metadata.EncryptionKey] = strconv.FormatBool(isEncrypted)
	return described
}

// checkCanEncrypt rejects barnabas.encryption=true for brokers in a cluster without a key. Our controller checks that too, but
// Apache Kafka's store any broker setting that they do not know.
func checkCanEncrypt(image *metadata.Image, resource metadata.ConfigResource, c metadata.ConfigChange) error {
	turnsOn := c.Name == metadata.EncryptionKey && c.Op != metadata.ConfigDelete && metadata.IsTrue(deref(c.Value))
	if resource.Type == metadata.BrokerResource && turnsOn && image.OperatorKey() == "" {
		return metadata.ErrNoKey
	}
	return nil
}

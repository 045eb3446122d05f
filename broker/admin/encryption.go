package admin

import (
	"slices"
	"strconv"

	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// correctEncryption makes the entry of barnabas.encryption say whether the topic has a key, if the settings in force would not: a
// topic stays encrypted when the default changes. The value is still one that the topic has inherited, unless the topic sets it.
func correctEncryption(e *config.Entry, t *metadata.Topic) {
	if metadata.IsTrue(deref(e.Value)) == t.IsEncrypted() {
		return
	}
	e.Value = new(strconv.FormatBool(t.IsEncrypted()))
	actual := config.Synonym{Name: e.Name, Value: e.Value, Source: kmsg.ConfigSourceDynamicTopicConfig}
	if e.Source == actual.Source {
		e.ConfigSynonyms[0] = actual
		return
	}
	e.Source, e.ConfigSynonyms = config.InheritedSource, slices.Insert(e.ConfigSynonyms, 0, actual)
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

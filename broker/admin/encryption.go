package admin

import (
	"encoding/json"
	"maps"
	"slices"
	"strconv"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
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

// checkCanEncrypt refuses barnabas.encryption=true for brokers in a cluster without a key. Our controller checks that too, but
// Apache Kafka's and those of earlier versions store any broker setting that they do not know.
func checkCanEncrypt(image *metadata.Image, resource metadata.ConfigResource, c metadata.ConfigChange) error {
	turnsOn := c.Name == metadata.EncryptionKey && c.Op != metadata.ConfigDelete && metadata.IsTrue(deref(c.Value))
	if resource.Type == metadata.BrokerResource && turnsOn && image.OperatorKey() == "" {
		return metadata.ErrNoKey
	}
	return nil
}

// describeKeys answers [metadata.KeyStatusName]. It needs Alter on the cluster, because every node runs its key command.
func (h *Handlers) describeKeys(r *network.Request) ([]config.Entry, error) {
	if !h.Authorize(r, acl.Alter, acl.Cluster()) {
		return nil, protocol.ErrClusterAuthorizationFailed
	}
	status, err := h.Metadata.KeyStatus(commandContext(r))
	if err != nil {
		return nil, err
	}
	if status.InUse != "" && h.opts.MetadataSnapshotKey != nil {
		status.MetadataSnapshot = h.opts.MetadataSnapshotKey(r.Context())
	}
	value, _ := json.Marshal(status) // no field can fail
	return protocol.DocumentEntries(metadata.KeyStatusName, string(value)), nil
}

func asksForRotation(a metadata.ConfigAlteration) bool {
	return slices.ContainsFunc(a.Changes, func(c metadata.ConfigChange) bool { return c.Name == metadata.RotateKeyName })
}

// rotateKey carries out [metadata.RotateKeyName]. It needs Alter on the cluster, also for a topic: the keys of all topics must fit
// into the one entry that replaces the operator's key.
func (h *Handlers) rotateKey(r *network.Request, a metadata.ConfigAlteration, validateOnly bool) error {
	if !h.Authorize(r, acl.Alter, acl.Cluster()) {
		return protocol.ErrClusterAuthorizationFailed
	}
	if err := h.Metadata.Supports(metadata.Encryption); err != nil {
		return err
	}
	switch change := a.Changes[0]; {
	case len(a.Changes) > 1 || change.Op != metadata.ConfigSet || change.Value == nil:
	case a.Resource.Type == metadata.TopicResource && a.Resource.Name != "" && metadata.IsTrue(*change.Value):
		return h.Metadata.RotateKey(commandContext(r), metadata.KeyRotation{Topic: a.Resource.Name, ValidateOnly: validateOnly})
	case a.Resource == metadata.ConfigResource{Type: metadata.BrokerResource}:
		return h.Metadata.RotateKey(commandContext(r), metadata.KeyRotation{OperatorKey: *change.Value, ValidateOnly: validateOnly})
	}
	return metadata.ErrRotationIsNoSetting
}

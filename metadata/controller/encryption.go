package controller

import (
	"slices"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// A topic keeps all keys that it has had, and those of all topics must fit into the one entry of a rotation.
const (
	maxTopicKeys   = 1000
	maxClusterKeys = 200_000
)

// checkEncryption checks the value of barnabas.encryption that a resource would have.
func checkEncryption(m *metadata.Image, r metadata.ConfigResource, values, old map[string]string) error {
	value := values[metadata.EncryptionKey]
	switch {
	case value == old[metadata.EncryptionKey]:
	case metadata.IsTrue(value) && m.OperatorKey() == "":
		return metadata.ErrNoKey
	case r.Type == metadata.BrokerResource && r.Name != "" && value != "":
		return protocol.Errorf(protocol.ErrInvalidRequest, "%s can be set for a topic or for all brokers, not for one broker.", metadata.EncryptionKey)
	case r.Type == metadata.BrokerResource && r.Name == "" && value == "" && m.OperatorKey() != "":
		// The files of the nodes would seem to be in force again, and only a start reads them.
		return protocol.Errorf(protocol.ErrInvalidRequest, "The default %s cannot be removed: set it to true or false.", metadata.EncryptionKey)
	case r.Type == metadata.TopicResource && m.Topic(r.Name).IsEncrypted() && !m.WantsEncryption(values):
		return protocol.Errorf(protocol.ErrInvalidConfig, "The topic '%s' is encrypted, and %s cannot be turned off. Copy its records to another topic instead.",
			r.Name, metadata.EncryptionKey)
	}
	return nil
}

// withTopicKeys adds a key for each existing topic that the changed settings encrypt.
func (c *Controller) withTopicKeys(m *metadata.Image, changes []metadata.Record) []metadata.Record {
	isEncryption := func(r metadata.Record) bool { return r.(*metadata.ConfigRecord).Name == metadata.EncryptionKey }
	if m.OperatorKey() == "" || !slices.ContainsFunc(changes, isEncryption) {
		return changes
	}
	draft := metadata.NewDraft(m)
	for _, r := range changes {
		_ = draft.Apply(r) // a ConfigRecord always fits
	}
	next, _ := draft.Finish(m.Version())
	return append(changes, c.MissingTopicKeys(next)...)
}

// MissingTopicKeys returns a key for each topic that lacks one; see [metadata.Image.LacksKey]. The caller has checked that the
// cluster has the operator's key, or gives it one in the same entry.
//
// Invariant: no topic of a cluster with a key lacks its own. A change of the settings keeps that true. A rotation and a new
// controller make it true for settings that were imported, or stored by a controller that did not know them.
func (c *Controller) MissingTopicKeys(m *metadata.Image) (records []metadata.Record) {
	for t := range m.Topics() {
		if m.LacksKey(t) {
			records = append(records, &metadata.TopicKeysRecord{TopicID: t.ID, Keys: keys.Ring{c.opts.NewKey()}})
		}
	}
	return records
}

// RotateKey decides a [metadata.KeyRotation]. The caller has checked that all nodes have the operator's key.
func (c *Controller) RotateKey(m *metadata.Image, r metadata.KeyRotation) (records []metadata.Record, err error) {
	if r.Topic != "" {
		records, err = c.addTopicKey(m, r.Topic)
	} else if r.OperatorKey != m.OperatorKey() {
		ring := c.opts.OperatorKeys.Known()
		if len(ring) == 0 || ring[0].String() != r.OperatorKey {
			return nil, protocol.Errorf(protocol.ErrInvalidRequest, "The first key of the controller is not %s.", r.OperatorKey)
		}
		records = m.RotationRecords(ring[0], c.opts.NewKey(), c.MissingTopicKeys(m)...)
	}
	if r.ValidateOnly {
		return nil, err
	}
	return records, err
}

func (c *Controller) addTopicKey(m *metadata.Image, name string) ([]metadata.Record, error) {
	t, total := m.Topic(name), 0
	for other := range m.Topics() {
		if other.IsEncrypted() {
			total += len(other.Cipher.Ring())
		}
	}
	for other := range m.DeletedTopics() {
		if other.Topic.IsEncrypted() {
			total += len(other.Topic.Cipher.Ring())
		}
	}
	switch {
	case t == nil:
		return nil, protocol.Errorf(protocol.ErrUnknownTopicOrPartition, "The topic '%s' does not exist.", name)
	case !t.IsEncrypted():
		return nil, protocol.Errorf(protocol.ErrInvalidRequest, "The topic '%s' is not encrypted: set %s=true for it.", name, metadata.EncryptionKey)
	case len(t.Cipher.Ring()) >= maxTopicKeys || total >= maxClusterKeys:
		return nil, protocol.Errorf(protocol.ErrPolicyViolation, "A topic can have %d keys, and all topics together %d.", maxTopicKeys, maxClusterKeys)
	}
	ring := append(keys.Ring{c.opts.NewKey()}, t.Cipher.Ring()...)
	return []metadata.Record{&metadata.TopicKeysRecord{TopicID: t.ID, Keys: ring, SealedOnly: t.SealedOnly}}, nil
}

package metadata

import (
	"context"
	"fmt"
	"strings"

	"github.com/barnabas-broker/barnabas/protocol"
)

// EncryptionKey is the setting that asks for the encryption of a topic, or of all topics that do not set it. The controller
// then creates a key; [Topic.IsEncrypted] is the result.
const EncryptionKey = "barnabas.encryption"

// IsTrue reports whether the value of a boolean setting is true. It trims as Java and package config do.
func IsTrue(value string) bool {
	return strings.EqualFold(strings.TrimFunc(value, func(r rune) bool { return r <= ' ' }), "true")
}

// WantsEncryption reports whether a topic with these settings of its own must have a key. Only the metadata has the default, so
// that the result is the same on all nodes.
func (m *Image) WantsEncryption(own map[string]string) bool {
	value, isSet := own[EncryptionKey]
	if !isSet {
		value = m.Config(BrokerResource, "")[EncryptionKey]
	}
	return IsTrue(value)
}

// LacksKey reports whether the present settings ask for the encryption of a topic that has no key. Such a topic takes no records.
// t may be nil.
func (m *Image) LacksKey(t *Topic) bool {
	return t != nil && !t.IsEncrypted() && m.WantsEncryption(m.Config(TopicResource, t.Name))
}

// ErrNoKey rejects encryption in a cluster that has no key.
var ErrNoKey error = &protocol.Error{Code: protocol.ErrInvalidConfig, Message: "Encryption needs a key, and the cluster has none: " +
	"set barnabas.encryption.key.file on all nodes. A cluster with ZooKeeper or with nodes of Apache Kafka cannot have one."}

// KeyCommands change and describe the keys for encryption at rest. They need the capability [Encryption].
type KeyCommands interface {
	// RequireKey returns an error if this node lacks the cluster's key. A node calls it before it serves.
	RequireKey(ctx context.Context) error
	// KeyStatus makes every node read the operator's keys again.
	KeyStatus(ctx context.Context) (KeyStatus, error)
	// RotateKey is a command, see [Store].
	RotateKey(ctx context.Context, r KeyRotation) error
}

// KeyRotation asks for a new key of a topic or, if Topic is empty, for the move to another operator's key.
type KeyRotation struct {
	Topic        string
	OperatorKey  string // its id; it must be the first key of every node
	ValidateOnly bool
}

// KeyStatus says which of the operator's keys a cluster uses, and which its nodes have.
type KeyStatus struct {
	InUse string     `json:"inUse"` // an id; empty if the cluster has no key
	Nodes []NodeKeys `json:"nodes"`
	// MetadataSnapshot is nil if the cluster has no key or no object store. The broker that responds to a client fills it in.
	MetadataSnapshot *MetadataSnapshotKey `json:"checkpoint,omitempty"`
}

// MetadataSnapshotKey names the operator's key of the newest metadata snapshot in the object store. A restore needs
// that key.
type MetadataSnapshotKey struct {
	Key     string `json:"key"`               // an id
	Problem string `json:"problem,omitempty"` // why there is none
}

// NodeKeys is what the key file or the key command of a node has now.
type NodeKeys struct {
	Node    int32    `json:"node"`
	Keys    []string `json:"keys"`              // ids, newest first
	Problem string   `json:"problem,omitempty"` // why there are none
	// StartProblems has the reasons why the node could not start again. Only a node without a broker fills it in, because a
	// broker reports them as incidents.
	StartProblems []string `json:"startProblems,omitempty"`
}

// NoResponse is the [NodeKeys.Problem] of a node that has not responded in time.
const NoResponse = "it does not respond"

// NextKey returns the id of the key that is the first one of every node. The error names a node that differs.
func (s KeyStatus) NextKey() (id string, err error) {
	for _, n := range s.Nodes {
		switch {
		case len(n.Keys) == 0:
			return "", fmt.Errorf("the keys of node %d are not known: %s", n.Node, n.Problem)
		case id != "" && n.Keys[0] != id:
			return "", fmt.Errorf("the first key of node %d is %s, and that of node %d is %s", s.Nodes[0].Node, id, n.Node, n.Keys[0])
		}
		id = n.Keys[0]
	}
	return id, nil
}

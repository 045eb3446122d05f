package adminapi

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/adminapi/mirrorapi"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Topics is a request that names 1 to [MaxTopics] topics.
type Topics struct {
	Names []string `json:"topics"`
}

func (t Topics) namedTopics() []string { return t.Names }

// Setting is the value of a broker's setting.
type Setting struct {
	Name   string            `json:"name"`
	Value  string            `json:"value"`
	Source kmsg.ConfigSource `json:"source"`
}

// NextStart is the response of [CheckNextStart]. What would stop the start itself is in the node's incidents.
type NextStart struct {
	// CutOff says why this broker and other ones could not connect after the start. Each entry ends with its advice.
	CutOff []string `json:"cutOff,omitempty"`
}

// OperatorKeyRotation asks for the move to another operator's key.
type OperatorKeyRotation struct {
	Key          string `json:"key"` // its id; it must be the first key of every node
	ValidateOnly bool   `json:"validateOnly,omitempty"`
}

func (r OperatorKeyRotation) changes() []Change {
	return []Change{{"Cluster", fmt.Sprintf("to=%.100s validateOnly=%t", r.Key, r.ValidateOnly)}}
}

// TopicKeyRotation asks for a new key of a topic.
type TopicKeyRotation struct {
	Topic        string `json:"topic"`
	ValidateOnly bool   `json:"validateOnly,omitempty"`
}

func (r TopicKeyRotation) namedTopics() []string { return []string{r.Topic} }

func (r TopicKeyRotation) changes() []Change {
	return []Change{{"Topic:" + r.Topic, fmt.Sprintf("validateOnly=%t", r.ValidateOnly)}}
}

func mirrorResource(name string) string { return fmt.Sprintf("Mirror:%.249s", name) }

func auditMirrorName(n mirrorapi.Name) []Change {
	return []Change{{Resource: mirrorResource(n.Mirror)}}
}

// auditMirrorDefinition records only the names of the login's properties.
func auditMirrorDefinition(d mirrorapi.Definition) []Change {
	login := slices.Sorted(maps.Keys(d.Login))
	d.Login = nil
	changes := auditAsJSON(d.Mirror.Name, d)
	for _, name := range login {
		changes = append(changes, Change{mirrorResource(d.Mirror.Name), fmt.Sprintf("%.100s=[redacted]", name)})
	}
	return changes
}

func auditMirrorTopics(t mirrorapi.Topics) []Change { return auditAsJSON(t.Mirror, t) }

func auditMirrorTruncations(c mirrorapi.Truncations) []Change { return auditAsJSON(c.Mirror, c) }

// auditAsJSON records a request without secrets in pieces, because the audit log cuts a change that is too long for a line.
func auditAsJSON(mirror string, request any) (changes []Change) {
	document, _ := json.Marshal(request) // no field can fail
	for _, piece := range protocol.SplitDocument(string(document)) {
		changes = append(changes, Change{mirrorResource(mirror), piece})
	}
	return changes
}

// ReplicaStream is the request of [OpenReplicaStream].
type ReplicaStream struct {
	Version     int   `json:"version"` // of the frames
	Broker      int32 `json:"broker"`  // the follower
	BrokerEpoch int64 `json:"brokerEpoch"`
}

// TenantsAsker is the request of [OthersTenantBytes].
type TenantsAsker struct {
	Broker int32 `json:"broker"` // the sum leaves it out
}

// TenantsSum is the response of [OthersTenantBytes].
type TenantsSum struct {
	Stored map[string]int64 `json:"stored"` // has the keys of [TenantBytes]
	Silent int              `json:"silent"` // brokers that count with an old response, or with none
	NextMs int64            `json:"nextMs"` // the time until the next round
}

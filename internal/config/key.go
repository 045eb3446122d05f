package config

import (
	"sort"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Dynamic defines whether a broker key may change while the broker runs.
type Dynamic int8

// The dynamic modes of a broker key.
const (
	ReadOnly    Dynamic = iota // needs a restart
	PerBroker                  // may be altered for one broker
	ClusterWide                // may be altered for one broker, or as the default for all brokers
)

// String returns Kafka's words for the mode.
func (d Dynamic) String() string { return dynamicNames[d] }

var dynamicNames = []string{"read-only", "per-broker", "cluster-wide"}

// Tier defines what Barnabas does with a key.
type Tier int8

// The tiers.
const (
	TierHonoured  Tier = iota // takes effect
	TierNoEffect              // accepted and shown; it concerns something that only Apache's broker has
	TierRejected              // an unsupported value prevents startup; see Key.RejectSet
	TierAbandoned             // removed from Kafka before 3.9; accepted with a warning
	TierIgnored               // accepted with a warning, because a user can notice that it has no effect; Key.Note says what happens
)

// String returns one word for the tier.
func (t Tier) String() string { return tierNames[t] }

var tierNames = []string{"honoured", "no effect", "rejected", "removed", "ignored"}

// Release says which Kafka releases have a key.
type Release int8

// The releases.
const (
	ReleaseAll   Release = iota // 3.9 and 4.x
	Release39                   // gone in 4.x
	Release4                    // new in 4.x
	ReleaseOld                  // gone before 3.9
	ReleaseOwned                // Barnabas's own
)

// MirrorRule says when a mirror copies a setting of a topic or a group from its source.
type MirrorRule int8

// The rules. Each key of a topic or a group must declare one.
const (
	MirrorNever  MirrorRule = iota // it belongs to each cluster, as the keys about replicas, disks and tiers do
	MirrorIfSet                    // if the topic or the group sets it
	MirrorAlways                   // even if it is only the source's default, because it decides which records a topic accepts and keeps
	MirrorIfTrue                   // a protection, which a mirror turns on and never off
)

//go:generate go test -run TestKeysAreThoseOfTheDataFile -update-keys

// Key is one row of the table: the properties of one configuration key. keys.json declares them, and keys_gen.go
// is generated from it.
type Key struct {
	Name       string
	Type       kmsg.ConfigType
	Default    string // textual form; meaningless if NoDefault
	NoDefault  bool   // the default is null: unset
	Valid      Constraint
	Importance string  // Kafka's own grading: HIGH, MEDIUM or LOW
	Dynamic    Dynamic // for broker keys only; topic, group and client metrics keys can always be altered
	Internal   bool    // hidden from DescribeConfigs unless set in the file
	Release    Release

	Tier Tier
	// Known lists the supported values of a key whose other values are rejected, for example the class names that have a
	// built-in equivalent.
	Known []string
	// RejectSet rejects any value that is neither empty nor in Known; RejectTrue rejects true.
	RejectSet, RejectTrue bool

	Mirror MirrorRule // for topic and group keys only

	Section string // heading in docs/reference/config.md
	Doc     string // our own description of the key, in one or two sentences
	Note    string // how Barnabas differs from Apache Kafka for this key, if at all

	synonyms []synonym // for a topic key, the broker keys that provide its default; see topicSynonyms
}

// Sensitive reports whether the value is a secret, which is never shown or logged.
func (k *Key) Sensitive() bool { return k.Type == kmsg.ConfigTypePassword }

// Scope is the kind of resource that a table of keys belongs to.
type Scope int8

// The scopes; each has its own table.
const (
	ScopeBroker Scope = iota
	ScopeTopic
	ScopeGroup
	ScopeClientMetrics
)

// Keys returns the table of a scope, sorted by name. It must not be written to.
func Keys(s Scope) []*Key { return tables[s] }

// Lookup finds a key of a scope by its exact name, or returns nil.
func Lookup(s Scope, name string) *Key {
	keys := Keys(s)
	i := sort.Search(len(keys), func(i int) bool { return keys[i].Name >= name })
	if i < len(keys) && keys[i].Name == name {
		return keys[i]
	}
	return nil
}

// LookupBroker finds a broker key by name, or returns nil. The name may have the prefix listener.name.<listener>., which
// may be followed by <mechanism>.
func LookupBroker(name string) *Key {
	k, _, _ := lookupPrefixed(name)
	return k
}

// lookupPrefixed is LookupBroker, but also returns the listener, as written, and the rest of the name after the listener
// prefix. The rest may begin with a mechanism: "scram-sha-256.sasl.jaas.config".
func lookupPrefixed(name string) (k *Key, listener, rest string) {
	if k := Lookup(ScopeBroker, name); k != nil {
		return k, "", name
	}
	after, ok := strings.CutPrefix(name, listenerPrefix)
	if !ok {
		return nil, "", name
	}
	// A listener name may itself contain dots, so every split is tried.
	for i := 0; i < len(after); i++ {
		if after[i] != '.' {
			continue
		}
		rest := after[i+1:]
		if k := Lookup(ScopeBroker, rest); k != nil {
			return k, after[:i], rest
		}
		if _, key, ok := strings.Cut(rest, "."); ok && isPerMechanismKey(key) {
			return Lookup(ScopeBroker, key), after[:i], rest
		}
	}
	return nil, "", name
}

const listenerPrefix = "listener.name."

// isPerMechanismKey reports whether a key can also be set for one mechanism, under listener.name.<l>.<mechanism>.
func isPerMechanismKey(name string) bool {
	switch name {
	case "sasl.jaas.config", "sasl.server.callback.handler.class", "sasl.login.callback.handler.class",
		"sasl.login.class", "connections.max.reauth.ms":
		return true
	}
	return false
}

// sectionOutside is the [Key.Section] of the keys that Apache Kafka reads without declaring them in its ConfigDef. Their
// type and value are not shown in DescribeConfigs.
const sectionOutside = "Read outside the definition"

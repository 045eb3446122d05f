package registry

import (
	"slices"
	"unicode/utf16"
)

// Contract is what Confluent's data contracts add to the text of a schema. The registry stores it and clients act on it. It
// is part of a schema's identity: the same text with another contract has another id. A part without content differs from a
// nil part, because a new version inherits the parts that are nil. A Contract is not modified once it is stored.
type Contract struct {
	Metadata *Metadata `json:"metadata,omitempty"`
	RuleSet  *RuleSet  `json:"ruleSet,omitempty"`
}

// Metadata describes a schema and its fields.
type Metadata struct {
	Tags       map[string][]string `json:"tags,omitempty"` // by the path of a field
	Properties map[string]string   `json:"properties,omitempty"`
	Sensitive  []string            `json:"sensitive,omitempty"` // names of properties
}

// RuleSet has the rules that clients execute when they write or read records.
type RuleSet struct {
	MigrationRules []Rule `json:"migrationRules,omitempty"`
	DomainRules    []Rule `json:"domainRules,omitempty"`
	EncodingRules  []Rule `json:"encodingRules,omitempty"`
	EnableAt       string `json:"enableAt,omitempty"`
}

// Rule is one condition or transformation.
type Rule struct {
	Name      string            `json:"name"`
	Doc       string            `json:"doc,omitempty"`
	Kind      string            `json:"kind"`
	Mode      string            `json:"mode"`
	Type      string            `json:"type"`
	Tags      []string          `json:"tags,omitempty"`
	Params    map[string]string `json:"params,omitempty"`
	Expr      string            `json:"expr,omitempty"`
	OnSuccess string            `json:"onSuccess,omitempty"`
	OnFailure string            `json:"onFailure,omitempty"`
	Disabled  bool              `json:"disabled"`
}

// all returns the rules of all phases.
func (r *RuleSet) all() []Rule {
	if r == nil {
		return nil
	}
	return slices.Concat(r.MigrationRules, r.DomainRules, r.EncodingRules)
}

// sortedSet returns the distinct names in the order of Java's strings, on which a GUID depends.
func sortedSet(names []string) []string {
	return slices.Compact(slices.SortedFunc(slices.Values(names), func(a, b string) int {
		return slices.Compare(utf16.Encode([]rune(a)), utf16.Encode([]rune(b)))
	}))
}

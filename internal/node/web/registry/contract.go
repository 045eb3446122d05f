package registry

import (
	"bytes"
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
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

// Properties of the metadata that the registry acts on.
const (
	// versionProperty is set to the version's number if the client names a version, or if the property is there already. It
	// lets a subject have the same schema as two versions.
	versionProperty = "confluent:version"
	// reservedProperty lists names that fields may not have, separated by commas; see Settings.ValidateFields.
	reservedProperty = "confluent:reserved"
)

// maxContractBytes limits the JSON of a contract. It would otherwise grow with the defaults and overrides of each version.
const maxContractBytes = maxNestedBytes

// validateAndNormalize checks a contract that a client sends, and brings it into its stored form.
func (c Contract) validateAndNormalize() error {
	if m := c.Metadata; m != nil {
		for path, tags := range m.Tags {
			m.Tags[path] = append([]string{}, sortedSet(tags)...) // Confluent's registry cannot read null here
		}
		m.Sensitive = sortedSet(m.Sensitive)
	}
	set := c.RuleSet
	if set == nil {
		return nil
	}
	if set.EnableAt != "" && !hasWord("ALL CLIENT GATEWAY SERVER NONE", set.EnableAt) {
		return errorf(codeInvalidRules, "enableAt cannot be %.100q", set.EnableAt)
	}
	const migrationModes, dataModes = "UPGRADE DOWNGRADE UPDOWN", "WRITE READ WRITEREAD"
	names := map[string]bool{}
	if err := validateRules(set.MigrationRules, migrationModes, names); err != nil {
		return err
	}
	if err := validateRules(set.DomainRules, dataModes, names); err != nil {
		return err
	}
	return validateRules(set.EncodingRules, dataModes, names)
}

var ruleName = regexp.MustCompile(`^[\pL_][\pL\p{Nd}_-]*$`)

// validateRules checks the rules of one phase, which allows the given modes. It adds their names to names.
func validateRules(rules []Rule, modes string, names map[string]bool) error {
	for i := range rules {
		r := &rules[i]
		r.Kind, r.Mode, r.Tags = cmp.Or(r.Kind, "TRANSFORM"), cmp.Or(r.Mode, "WRITEREAD"), sortedSet(r.Tags)
		problem := ""
		switch {
		case utf8.RuneCountInString(r.Name) > 256 || !ruleName.MatchString(r.Name):
			problem = "its name needs 1 to 256 letters, digits, _ and -, and must begin with a letter or _"
		case names[r.Name]:
			problem = "another rule has the same name"
		case r.Type == "":
			problem = "it has no type"
		case !hasWord("TRANSFORM CONDITION", r.Kind):
			problem = "its kind must be TRANSFORM or CONDITION"
		case !hasWord(modes, r.Mode):
			problem = "its mode must be one of " + modes
		case !hasWord("WRITEREAD UPDOWN", r.Mode) && strings.Contains(r.OnSuccess+r.OnFailure, ","):
			problem = "two actions need the mode WRITEREAD or UPDOWN"
		}
		if problem != "" {
			return errorf(codeInvalidRules, "The rule %.300q is not valid: %s", r.Name, problem)
		}
		names[r.Name] = true
	}
	return nil
}

// complete returns the contract of a new version for which a client has sent c. A part that c lacks is that of the previous
// version. The defaults of the settings fill it up, and their overrides replace what it has.
func (c Contract) complete(previous Contract, s Settings) Contract {
	return Contract{
		s.DefaultMetadata.merge(cmp.Or(c.Metadata, previous.Metadata)).merge(s.OverrideMetadata),
		s.DefaultRuleSet.merge(cmp.Or(c.RuleSet, previous.RuleSet)).merge(s.OverrideRuleSet),
	}
}

// merge returns the entries of both, and those of next where both have the same key. Each may be nil.
func (m *Metadata) merge(next *Metadata) *Metadata {
	if m == nil || next == nil {
		return cmp.Or(next, m)
	}
	merged := &Metadata{Tags: map[string][]string{}, Properties: map[string]string{}, Sensitive: sortedSet(slices.Concat(m.Sensitive, next.Sensitive))}
	for _, part := range []*Metadata{m, next} {
		maps.Copy(merged.Tags, part.Tags)
		maps.Copy(merged.Properties, part.Properties)
	}
	return merged
}

// merge returns the rules of r whose names next does not use, followed by those of next. Each may be nil.
func (r *RuleSet) merge(next *RuleSet) *RuleSet {
	if r == nil || next == nil {
		return cmp.Or(next, r)
	}
	join := func(old, next []Rule) []Rule {
		replaced := map[string]bool{}
		for _, rule := range next {
			replaced[rule.Name] = true
		}
		return append(slices.DeleteFunc(slices.Clone(old), func(rule Rule) bool { return replaced[rule.Name] }), next...)
	}
	return &RuleSet{MigrationRules: join(r.MigrationRules, next.MigrationRules), DomainRules: join(r.DomainRules, next.DomainRules),
		EncodingRules: join(r.EncodingRules, next.EncodingRules), EnableAt: cmp.Or(next.EnableAt, r.EnableAt)}
}

// equal reports whether both have the same JSON. It runs under the store's lock for each version of a subject, so it encodes nothing,
// and most contracts differ by their lengths.
func (c Contract) equal(other Contract) bool {
	return c.Metadata.equal(other.Metadata) && c.RuleSet.equal(other.RuleSet)
}

func (m *Metadata) equal(other *Metadata) bool {
	if m == other || m == nil || other == nil {
		return m == other
	}
	return maps.Equal(m.Properties, other.Properties) && maps.EqualFunc(m.Tags, other.Tags, slices.Equal) && slices.Equal(m.Sensitive, other.Sensitive)
}

func (r *RuleSet) equal(other *RuleSet) bool {
	if r == other || r == nil || other == nil {
		return r == other
	}
	return r.EnableAt == other.EnableAt && slices.EqualFunc(r.MigrationRules, other.MigrationRules, Rule.equal) &&
		slices.EqualFunc(r.DomainRules, other.DomainRules, Rule.equal) && slices.EqualFunc(r.EncodingRules, other.EncodingRules, Rule.equal)
}

func (r Rule) equal(other Rule) bool {
	texts := func(r Rule) [8]string {
		return [...]string{r.Name, r.Doc, r.Kind, r.Mode, r.Type, r.Expr, r.OnSuccess, r.OnFailure}
	}
	return texts(r) == texts(other) && r.Disabled == other.Disabled && slices.Equal(r.Tags, other.Tags) && maps.Equal(r.Params, other.Params)
}

// property returns a property of the metadata, or "".
func (c Contract) property(name string) string {
	if c.Metadata == nil {
		return ""
	}
	return c.Metadata.Properties[name]
}

// withVersion returns c with the number in its versionProperty.
func (c Contract) withVersion(number int) Contract {
	c.Metadata = c.Metadata.merge(&Metadata{Properties: map[string]string{versionProperty: strconv.Itoa(number)}})
	return c
}

// describes reports whether c is the contract of a version, if the version's number is filled in where versionProperty is
// missing.
func (c Contract) describes(v *Version) bool {
	stored := v.Schema.Contract
	switch mine, its := c.property(versionProperty), stored.property(versionProperty); {
	case max(c.entries()-stored.entries(), stored.entries()-c.entries()) > 1:
		return false // before a merge copies them
	case mine == "" && its != "":
		c.Metadata = c.Metadata.merge(&Metadata{Properties: map[string]string{versionProperty: its}})
	case mine != "" && its == "":
		stored = stored.withVersion(v.Number)
	}
	return c.equal(stored)
}

// entries counts what the metadata has.
func (c Contract) entries() int {
	if c.Metadata == nil {
		return 0
	}
	return len(c.Metadata.Tags) + len(c.Metadata.Properties) + len(c.Metadata.Sensitive)
}

// reservedFields returns the names in reservedProperty, sorted.
func (c Contract) reservedFields() (names []string) {
	for name := range strings.SplitSeq(c.property(reservedProperty), ",") {
		if name = strings.TrimSpace(name); name != "" {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// decodedBytes returns about how much memory a JSON value takes when it is decoded into maps and slices.
func decodedBytes(value []byte) int {
	return len(value) + nameBytes*bytes.Count(value, []byte(","))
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
	type entry struct {
		name  string
		units []uint16
	}
	entries := make([]entry, len(names))
	for i, name := range names {
		entries[i] = entry{name, utf16.Encode([]rune(name))}
	}
	slices.SortFunc(entries, func(a, b entry) int { return slices.Compare(a.units, b.units) })
	var sorted []string
	for _, e := range entries {
		sorted = append(sorted, e.name)
	}
	return slices.Compact(sorted)
}

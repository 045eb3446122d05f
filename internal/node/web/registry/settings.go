package registry

import (
	"cmp"
	"strings"
)

// Settings is the config of a subject or of a context, as it is stored. A field with its zero value is not set.
type Settings struct {
	Level Level `json:"compatibilityLevel,omitempty"`
	// Alias is the subject that requests for this subject are directed to. It is not inherited, and not followed twice.
	Alias              string `json:"alias,omitempty"`
	Normalize          *bool  `json:"normalize,omitempty"`           // as if each request had normalize=true
	ValidateFields     *bool  `json:"validateFields,omitempty"`      // see comparison.fieldProblems
	ValidateNewSchemas *bool  `json:"validateNewSchemas,omitempty"`  // if false, new schemas are read like stored ones
	ValidateRules      *bool  `json:"validateRules,omitempty"`       // can only be set to false
	Policy             string `json:"compatibilityPolicy,omitempty"` // can only be set to STRICT
	// Group names a property of the metadata. Only versions with the same value of it have to be compatible.
	Group string `json:"compatibilityGroup,omitempty"`

	// The contract of a new version is the default, then its own, then the override; see Contract.complete.
	DefaultMetadata  *Metadata `json:"defaultMetadata,omitempty"`
	OverrideMetadata *Metadata `json:"overrideMetadata,omitempty"`
	DefaultRuleSet   *RuleSet  `json:"defaultRuleSet,omitempty"`
	OverrideRuleSet  *RuleSet  `json:"overrideRuleSet,omitempty"`
}

// inherit returns s with the values of above in the fields that s does not set.
func (s Settings) inherit(above Settings) Settings {
	return Settings{
		Level:              cmp.Or(s.Level, above.Level),
		Alias:              s.Alias,
		Normalize:          cmp.Or(s.Normalize, above.Normalize),
		ValidateFields:     cmp.Or(s.ValidateFields, above.ValidateFields),
		ValidateNewSchemas: cmp.Or(s.ValidateNewSchemas, above.ValidateNewSchemas),
		ValidateRules:      cmp.Or(s.ValidateRules, above.ValidateRules),
		Policy:             cmp.Or(s.Policy, above.Policy),
		Group:              cmp.Or(s.Group, above.Group),
		DefaultMetadata:    cmp.Or(s.DefaultMetadata, above.DefaultMetadata),
		OverrideMetadata:   cmp.Or(s.OverrideMetadata, above.OverrideMetadata),
		DefaultRuleSet:     cmp.Or(s.DefaultRuleSet, above.DefaultRuleSet),
		OverrideRuleSet:    cmp.Or(s.OverrideRuleSet, above.OverrideRuleSet),
	}
}

// validate checks the settings that a client sends for a subject or a context, and brings them into their stored form.
func (s *Settings) validate(subject string) error {
	switch s.Policy = strings.ToUpper(s.Policy); {
	case s.Policy != "" && s.Policy != "STRICT":
		return errorf(codeInvalidLevel, "This registry does not support the compatibilityPolicy %.100s", s.Policy)
	case isTrue(s.ValidateRules):
		return errorf(codeInvalidRules, "This registry does not support validateRules: it checks the form of rules, but not their expressions")
	case s.Alias != "" && isContext(subject):
		return errorf(codeInvalidSubject, "An alias can be set only on a subject")
	case s.Alias != "":
		if err := checkSubject(contextOf(subject), s.Alias, true); err != nil {
			return err
		}
	}
	return cmp.Or(Contract{s.DefaultMetadata, s.DefaultRuleSet}.validateAndNormalize(), Contract{s.OverrideMetadata, s.OverrideRuleSet}.validateAndNormalize())
}

// addsToContracts reports whether the settings have defaults or overrides.
func (s Settings) addsToContracts() bool {
	return s.DefaultMetadata != nil || s.OverrideMetadata != nil || s.DefaultRuleSet != nil || s.OverrideRuleSet != nil
}

func isTrue(b *bool) bool  { return b != nil && *b }
func isFalse(b *bool) bool { return b != nil && !*b }

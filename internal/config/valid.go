package config

import (
	"math"
	"strconv"
)

// ValidKind is the kind of a rule on values.
type ValidKind int8

// The kinds of rules.
const (
	ValidAny ValidKind = iota
	ValidRange
	ValidOneOf
	ValidOneOfFold
	ValidListOf
	ValidNonEmpty
	ValidNotNull
	ValidVersion
	ValidThrottledReplicas
	ValidOffsetReset
)

const noMax = math.MaxFloat64

// Constraint describes which values a key accepts.
type Constraint struct {
	Kind     ValidKind
	Min, Max float64  // for ValidRange: the inclusive bounds; Max is noMax if there is no upper bound
	Values   []string // for ValidOneOf, ValidOneOfFold and ValidListOf: the allowed values
	Or       []string // for ValidRange: values that are allowed although they are outside the range
	Text     string   // the rule as written in keys.json
}

// String returns the rule as Kafka's own documentation writes it, or "" if any value will do.
func (v Constraint) String() string { return v.Text }

func formatFloat(f float64) string { return strconv.FormatFloat(f, 'f', -1, 64) }

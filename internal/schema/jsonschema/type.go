package jsonschema

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

var meaningsByFormat = map[string]document.LogicalType{"date-time": document.Timestamp, "date": document.LocalTimestamp,
	"time": document.TimeOfDay, "duration": document.Duration, "uuid": document.UUID}

// Type returns what the keyword format says about data. It does not follow patternProperties.
func (s *Schema) Type() document.Type { return candidates(nil).with(s.root) }

// candidates are the schemas that may apply to a value.
type candidates []*node

// maxCandidates bounds the work for one value.
const maxCandidates = 64

// with adds schemas, and those that they combine or refer to.
func (c candidates) with(nodes ...*node) candidates {
	for _, n := range nodes[:min(len(nodes), maxCandidates)] {
		if n != nil && len(c) < maxCandidates && !slices.Contains(c, n) {
			c = append(c, n).with(n.all...).with(n.any...).with(n.one...).with(n.rare().then, n.rare().otherwise)
		}
	}
	return c
}

// LogicalType implements [document.Type]. A value with two possible formats is plain.
func (c candidates) LogicalType() (meaning document.LogicalType) {
	for _, n := range c {
		meaning = cmp.Or(meaning, n.format)
		if n.format != document.Plain && n.format != meaning {
			return document.Plain
		}
	}
	return meaning
}

// Member implements [document.Type].
func (c candidates) Member(name string) (document.Type, string) {
	var members candidates
	for _, n := range c {
		element := n.items
		if len(n.tuple) > 0 {
			if i, err := strconv.ParseUint(name, 10, 31); err == nil && int(i) < len(n.tuple) {
				element = n.tuple[i]
			}
		}
		members = members.with(cmp.Or(n.properties[name], element, n.additional))
	}
	if len(members) == 0 {
		return nil, name
	}
	return members, name
}

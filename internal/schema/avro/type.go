package avro

import (
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

// Type returns the type of the JSON in the style Readable.
func (s *Schema) Type() document.Type { return s.root }

// LogicalType implements [document.Type].
func (n *node) LogicalType() document.LogicalType {
	switch t := n.logical.(type) {
	case uuidType:
		return document.UUID
	case *timeType:
		switch t.layout {
		case time.RFC3339:
			return document.Timestamp
		case time.TimeOnly:
			return document.TimeOfDay
		}
		return document.LocalTimestamp
	}
	switch {
	case n.kind == kindUnion:
		return document.Union
	case n.kind == kindEnum:
		return document.Enum
	case n.size == 12 && slices.ContainsFunc(n.props, func(p property) bool { return p.key == "logicalType" && p.v.Text == "duration" }):
		return document.AvroDuration
	}
	return document.Plain
}

// Member implements [document.Type].
func (n *node) Member(member string) (document.Type, string) {
	if n.items != nil {
		return n.items, member
	}
	if i, ok := n.byName[member]; ok {
		return n.fields[i].of, member
	}
	wanted := parseQualifiedName(member, "")
	for _, branch := range n.branches {
		if branch.fullName() == wanted {
			return branch, member
		}
	}
	return nil, member
}

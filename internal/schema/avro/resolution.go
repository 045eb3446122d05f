package avro

import (
	"slices"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

// Reads returns the reasons why a reader with this schema cannot read all data that was written with the writer's schema.
// The result is empty if it can. The rules are those of Avro's schema resolution, as Avro's own library checks them: names
// are compared without their namespaces, and logical types are ignored.
func (s *Schema) Reads(writer *Schema) (problems []string, err error) {
	var r compatibilityCheck
	r.MaxBytes = min(s.maxBytes, writer.maxBytes)
	r.canRead(s.root, writer.root, nil)
	return r.Result()
}

type compatibilityCheck struct {
	document.Comparison[node]
}

func (r *compatibilityCheck) canRead(reader, writer *node, at *document.Place) bool {
	if !r.Step(1) {
		return false
	}
	switch {
	case writer.kind == kindUnion: // the reader has to read every branch
		all := true
		for i, b := range writer.branches {
			// Most branches keep their position. Trying that first spares a large union the comparison of all pairs.
			isKept := i < len(reader.branches) && r.Try(func() bool { return r.canRead(reader.branches[i], b, at) })
			all = (isKept || r.canRead(reader, b, at)) && all
		}
		return all
	case reader.kind == kindUnion:
		found := r.Try(func() bool {
			return slices.ContainsFunc(reader.branches, func(b *node) bool { return r.canRead(b, writer, at) })
		})
		return found || r.Fail(at, "MISSING_UNION_BRANCH: the reader's union has no branch for %s", writer.fullName().displayName())
	case reader.kind != writer.kind:
		return canPromote(writer.kind, reader.kind) ||
			r.Fail(at, "TYPE_MISMATCH: the reader expects %s, the writer has %s", reader.fullName(), writer.fullName().displayName())
	}
	switch reader.kind {
	case kindArray, kindMap:
		return r.canRead(reader.items, writer.items, at)
	case kindRecord, kindEnum, kindFixed:
		return r.Once(reader, writer, at, func() bool { return r.canReadNamed(reader, writer, at) })
	}
	return true
}

// canReadNamed compares two named types, and everything in them.
func (r *compatibilityCheck) canReadNamed(reader, writer *node, at *document.Place) bool {
	if reader.local != writer.local {
		r.Step(len(reader.aliases))
	}
	if reader.local != writer.local && !slices.Contains(reader.aliases, writer.name) {
		return r.Fail(at, "NAME_MISMATCH: the reader expects %s, the writer has %s", reader.displayName(), writer.displayName())
	}
	switch reader.kind {
	case kindFixed:
		return reader.size == writer.size || r.Fail(at, "FIXED_SIZE_MISMATCH: the reader expects %d bytes, the writer has %d", reader.size, writer.size)
	case kindEnum:
		if reader.defaultSymbol != nil {
			return true
		}
		r.Step(len(writer.symbols))
		for _, s := range writer.symbols {
			if !reader.symbolSet[s] {
				return r.Fail(at, "MISSING_ENUM_SYMBOLS: the reader does not know the symbol %s and has no default", s)
			}
		}
		return true
	}
	return r.canReadRecord(reader, writer, at)
}

// canPromote reports whether a reader of one primitive type can read values of another one.
func canPromote(from, to kind) bool {
	switch to {
	case kindLong:
		return from == kindInt
	case kindFloat:
		return from == kindInt || from == kindLong
	case kindDouble:
		return from == kindInt || from == kindLong || from == kindFloat
	case kindBytes:
		return from == kindString
	case kindString:
		return from == kindBytes
	}
	return false
}

func (r *compatibilityCheck) canReadRecord(reader, writer *node, at *document.Place) bool {
	all := true
	for i := range reader.fields {
		if !all && r.IsTrying() {
			return false
		}
		f := &reader.fields[i]
		if !r.Step(1 + len(f.aliases)) {
			return false
		}
		here := &document.Place{In: at, Field: f.name}
		w := writer.matchingWriterField(f)
		switch {
		case w != nil:
			all = r.canRead(f.of, w.of, here) && all
		case f.initial == nil:
			all = r.Fail(here, "READER_FIELD_MISSING_DEFAULT_VALUE: the writer has no field %s, and the reader's has no default", f.name)
		}
	}
	return all
}

// matchingWriterField returns the writer's field from which a field of the reader gets its value; nil if there is none.
func (n *node) matchingWriterField(reader *field) *field {
	if i, ok := n.byName[reader.name]; ok {
		return &n.fields[i]
	}
	for _, alias := range reader.aliases {
		if i, ok := n.byName[alias]; ok {
			return &n.fields[i]
		}
	}
	return nil
}

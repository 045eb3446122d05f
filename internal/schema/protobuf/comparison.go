package protobuf

import (
	"strings"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

// Reads returns the reasons why this schema is not compatible with data of the writer's schema. The result is empty if it is
// compatible. The rules are those of Confluent's registry: fields are matched by their numbers, and messages by their names.
// Imported messages are compared too, as far as fields use them.
func (s *Schema) Reads(writer *Schema) (problems []string, err error) {
	c := comparison{reader: s.symbols, seen: map[pair]bool{}}
	c.MaxBytes = min(s.maxBytes, writer.maxBytes)
	if s.file.pkg != writer.file.pkg {
		c.fail(writer.file.body, "", "PACKAGE_CHANGED: the package is %s, not %s", s.file.pkg, writer.file.pkg)
	}
	c.compareMessages(s.file.body, writer.file.body)
	for len(c.pending) > 0 {
		next := c.pending[len(c.pending)-1]
		c.pending = c.pending[:len(c.pending)-1]
		c.compareMessages(next.reader, next.writer)
	}
	return c.Result()
}

type pair struct{ reader, writer *definition }

type comparison struct {
	document.Comparison[definition]
	reader *symbols
	// The pairs of imported messages that fields use. They wait in a list, because a chain of them can be too long for the stack.
	seen     map[pair]bool
	pending  []pair
	failures int
}

const (
	maxFailures = 100 // more than a document.Comparison reports
	pairSteps   = 32  // what remembering a pair counts, so that the limit of steps also limits memory
)

// fail records a problem with a message of the writer, or with one of its fields.
func (c *comparison) fail(in *definition, fieldName, format string, names ...string) {
	c.failures++
	if c.failures > maxFailures {
		return
	}
	at := placeOf(in)
	if fieldName != "" {
		at = &document.Place{In: at, Field: fieldName}
	}
	var args []any
	for _, name := range names {
		args = append(args, name)
	}
	c.Fail(at, format, args...)
}

func placeOf(d *definition) *document.Place {
	switch {
	case d.kind != kindFile:
		return &document.Place{In: placeOf(d.parent), Field: d.name}
	case d.file.name != fileName:
		return &document.Place{Field: d.file.name}
	}
	return nil
}

// compareMessages compares two messages or files, and the messages in them. The reader may add messages, but must not remove any.
func (c *comparison) compareMessages(reader, writer *definition) {
	if !c.Step(1 + len(reader.fields) + len(writer.fields) + len(writer.types)) {
		return
	}
	c.compareFields(reader, writer)
	for _, m := range writer.types {
		if m.kind != kindMessage || m.isMapEntry { // a map is compared as a field
			continue
		}
		same := c.reader.types[member{c.reader.scopeOf(reader), m.name}]
		if same != nil && same.kind == kindMessage && same.parent == reader {
			c.compareMessages(same, m)
		} else {
			c.fail(m, "", "MESSAGE_REMOVED: there is no message %s", m.name)
		}
	}
}

func (c *comparison) compareFields(reader, writer *definition) {
	for _, f := range writer.fields {
		if same := reader.fieldWithNumber(f.number); same != nil {
			c.compareField(same, f, writer)
		} else if f.isRequired() {
			c.fail(writer, f.name, "REQUIRED_FIELD_REMOVED: the reader has no field %s", f.name)
		}
	}
	for _, f := range reader.fields {
		if old := writer.fieldWithNumber(f.number); f.isRequired() && (old == nil || old.oneof != nil) {
			c.fail(writer, f.name, "REQUIRED_FIELD_ADDED: the writer need not have the field %s", f.name)
		}
	}
	c.checkJoinedFields(reader, writer)
	c.checkRemovedChoices(reader, writer)
}

// checkJoinedFields rejects a oneof of the reader with two fields that the writer can set together. The reader would keep
// only one of them.
func (c *comparison) checkJoinedFields(reader, writer *definition) {
	first := map[*oneof]*field{} // for a oneof of the reader, the first of its fields that the writer has
	for _, f := range reader.fields {
		old := writer.fieldWithNumber(f.number)
		switch other := first[f.oneof]; {
		case f.oneof == nil || old == nil:
		case other == nil:
			first[f.oneof] = old
		case old.oneof == nil && other.oneof == nil:
			c.fail(writer, f.name, "MULTIPLE_FIELDS_MOVED_TO_ONEOF: %s is in a oneof with %s now", f.name, other.name)
		case old.oneof != other.oneof:
			c.fail(writer, f.name, "FIELD_MOVED_TO_EXISTING_ONEOF: %s is in a oneof with %s now", f.name, other.name)
		}
	}
}

// checkRemovedChoices rejects the removal of a field from a oneof that stays. The reader would take the oneof for not set.
func (c *comparison) checkRemovedChoices(reader, writer *definition) {
	stays := map[string]bool{} // by name, or under another name with one of its fields
	for _, f := range reader.fields {
		if f.oneof == nil {
			continue
		}
		stays[f.oneof.name] = true
		if old := writer.fieldWithNumber(f.number); old != nil && old.oneof != nil {
			stays[old.oneof.name] = true
		}
	}
	for _, f := range writer.fields {
		if f.oneof != nil && stays[f.oneof.name] && reader.fieldWithNumber(f.number) == nil {
			c.fail(writer, f.name, "ONEOF_FIELD_REMOVED: the reader's oneof has no field %s", f.name)
		}
	}
}

// encodingOf returns how the values of a field are written.
func encodingOf(f *field) string {
	encoding := f.typ.describe().encoding
	if encoding == "message" && (f.isGroup || f.isDelimited) {
		return "group"
	}
	return encoding
}

// compareField compares two fields with the same number.
func (c *comparison) compareField(reader, writer *field, inWriter *definition) {
	namesSize := len(reader.typ.name) + len(writer.typ.name) + len(reader.keyType) + len(writer.keyType)
	if writer.typ.target != nil {
		namesSize += writer.typ.target.fullNameSize()
	}
	if !c.Step(namesSize / 256) {
		return
	}
	is, was := encodingOf(reader), encodingOf(writer)
	isNamed := is == "message" || is == "group"
	switch {
	case reader.isMap() != writer.isMap():
		c.fail(inWriter, writer.name, "FIELD_KIND_CHANGED: only one of the two fields is a map")
	case scalarOf(reader.keyType).encoding != scalarOf(writer.keyType).encoding:
		c.fail(inWriter, writer.name, "FIELD_SCALAR_KIND_CHANGED: the reader expects keys of the type %s, the writer has %s", reader.keyType, writer.keyType)
	case is != was && (isNamed || was == "message" || was == "group"):
		c.fail(inWriter, writer.name, "FIELD_KIND_CHANGED: the reader expects %s, the writer has %s", reader.typ.name, writer.typ.name)
	case is != was:
		c.fail(inWriter, writer.name, "FIELD_SCALAR_KIND_CHANGED: the reader expects %s, the writer has %s", reader.typ.name, writer.typ.name)
	case isNamed && !haveSameName(reader.typ, writer.typ):
		c.fail(inWriter, writer.name, "FIELD_NAMED_TYPE_CHANGED: the reader expects %s, the writer has %s", reader.typ.name, writer.typ.name)
	case isNamed:
		c.compareLater(pair{reader.typ.target, writer.typ.target})
	case is != "bytes" && !readsLabel(reader, writer):
		c.fail(inWriter, writer.name, "FIELD_NUMERIC_LABEL_CHANGED: only string, bytes and message fields can change their label")
	}
}

// readsLabel reports whether a number field may have the reader's label in place of the writer's. As in Confluent's
// registry, a field may get a label or lose it. Two of these changes are rejected here, because they break the reader: it
// skips a packed list, and it fails without a required field.
func readsLabel(reader, writer *field) bool {
	if (writer.isRepeated() && !reader.isRepeated()) || (reader.isRequired() && !writer.isRequired()) {
		return false
	}
	return reader.label == writer.label || reader.label == noLabel || writer.label == noLabel
}

// haveSameName reports whether two types have the same name within their packages. If a stored schema uses a type that is
// not found, only the last parts of the names can be compared.
func haveSameName(a, b typeName) bool {
	x, y := a.target, b.target
	if x == nil || y == nil {
		return a.name[strings.LastIndexByte(a.name, '.')+1:] == b.name[strings.LastIndexByte(b.name, '.')+1:]
	}
	for x.kind != kindFile && y.kind != kindFile && x.name == y.name {
		x, y = x.parent, y.parent
	}
	return x.kind == kindFile && y.kind == kindFile
}

func (c *comparison) compareLater(p pair) {
	if p.reader == nil || p.writer == nil || p.reader == p.writer || c.seen[p] {
		return
	}
	if p.reader.file.name == fileName && p.writer.file.name == fileName && !p.writer.isMapEntry {
		return // the other messages of the two files are compared anyway
	}
	if c.Step(pairSteps) {
		c.seen[p] = true
		c.pending = append(c.pending, p)
	}
}

package protobuf

import (
	"strings"

	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

// Reads returns the reasons why this schema is not compatible with data of the writer's schema. The result is empty if it is
// compatible. The rules are those of Confluent's registry: fields are matched by their numbers, and messages by their names.
func (s *Schema) Reads(writer *Schema) (problems []string, err error) {
	var c comparison
	if s.file.GetPackage() != writer.file.GetPackage() {
		c.Fail(nil, "PACKAGE_CHANGED: the package is %s, not %s", s.file.GetPackage(), writer.file.GetPackage())
	}
	c.compareMessages(s.file.MessageType, writer.file.MessageType, nil)
	return c.Result()
}

type message = descriptorpb.DescriptorProto

type field = descriptorpb.FieldDescriptorProto

type comparison struct {
	document.Comparison[message]
}

// compareMessages compares the messages of a file, or the messages nested in a message. The reader may add messages, but must not
// remove any.
func (c *comparison) compareMessages(reader, writer []*message, at *document.Place) {
	byName := map[string]*message{}
	for _, m := range reader {
		byName[m.GetName()] = m
	}
	for _, m := range writer {
		here := &document.Place{In: at, Field: m.GetName()}
		if !c.Step(1 + len(m.Field)) {
			return
		}
		if same := byName[m.GetName()]; same != nil {
			c.compareFields(same, m, here)
			c.compareMessages(same.NestedType, m.NestedType, here)
		} else if !m.GetOptions().GetMapEntry() { // a map's entry type is checked through the map field instead
			c.Fail(here, "MESSAGE_REMOVED: there is no message %s", m.GetName())
		}
	}
}

func byNumber(m *message) map[int32]*field {
	fields := make(map[int32]*field, len(m.Field))
	for _, f := range m.Field {
		fields[f.GetNumber()] = f
	}
	return fields
}

// isInRealOneof reports whether a field is in a oneof. The synthetic oneof that descriptors create for a proto3 optional field
// does not count.
func isInRealOneof(f *field) bool { return f != nil && f.OneofIndex != nil && !f.GetProto3Optional() }

func isRequired(f *field) bool {
	return f.GetLabel() == descriptorpb.FieldDescriptorProto_LABEL_REQUIRED
}

func (c *comparison) compareFields(reader, writer *message, at *document.Place) {
	ours, theirs := byNumber(reader), byNumber(writer)
	kept := map[int32]bool{} // oneofs of the writer with a field that the reader has too
	for _, f := range writer.Field {
		if isInRealOneof(f) && ours[f.GetNumber()] != nil {
			kept[*f.OneofIndex] = true
		}
	}
	for _, f := range writer.Field {
		here := &document.Place{In: at, Field: f.GetName()}
		switch same := ours[f.GetNumber()]; {
		case same != nil:
			c.compareField(same, f, reader, writer, here)
		case isRequired(f):
			c.Fail(here, "REQUIRED_FIELD_REMOVED: the reader has no field %s", f.GetName())
		case isInRealOneof(f) && kept[*f.OneofIndex]:
			c.Fail(here, "ONEOF_FIELD_REMOVED: the reader's oneof has no field %s", f.GetName())
		}
	}
	for _, f := range reader.Field {
		if isRequired(f) && theirs[f.GetNumber()] == nil {
			c.Fail(&document.Place{In: at, Field: f.GetName()}, "REQUIRED_FIELD_ADDED: the writer has no field %s", f.GetName())
		}
	}
	c.compareOneofs(reader, theirs, at)
}

// compareOneofs checks the fields that are in a oneof in the reader's schema but not in the writer's. The writer may set several of
// them at once, and the reader would keep only one. So moving a field into a oneof is safe only if all other fields of that
// oneof are new.
func (c *comparison) compareOneofs(reader *message, theirs map[int32]*field, at *document.Place) {
	known := make([]int, len(reader.OneofDecl)) // fields of each oneof that the writer has too
	for _, f := range reader.Field {
		if isInRealOneof(f) && theirs[f.GetNumber()] != nil {
			known[*f.OneofIndex]++
		}
	}
	for _, f := range reader.Field {
		if old := theirs[f.GetNumber()]; isInRealOneof(f) && old != nil && !isInRealOneof(old) && known[*f.OneofIndex] > 1 {
			c.Fail(&document.Place{In: at, Field: f.GetName()}, "MULTIPLE_FIELDS_MOVED_TO_ONEOF: %s is in a oneof with others now", f.GetName())
		}
	}
}

// encodings groups the field types by their wire encoding.
var encodings = map[descriptorpb.FieldDescriptorProto_Type]string{
	descriptorpb.FieldDescriptorProto_TYPE_INT32: "varint", descriptorpb.FieldDescriptorProto_TYPE_INT64: "varint",
	descriptorpb.FieldDescriptorProto_TYPE_UINT32: "varint", descriptorpb.FieldDescriptorProto_TYPE_UINT64: "varint",
	descriptorpb.FieldDescriptorProto_TYPE_BOOL: "varint", descriptorpb.FieldDescriptorProto_TYPE_ENUM: "varint",
	descriptorpb.FieldDescriptorProto_TYPE_SINT32: "zigzag", descriptorpb.FieldDescriptorProto_TYPE_SINT64: "zigzag",
	descriptorpb.FieldDescriptorProto_TYPE_FIXED32: "32 bits", descriptorpb.FieldDescriptorProto_TYPE_SFIXED32: "32 bits",
	descriptorpb.FieldDescriptorProto_TYPE_FIXED64: "64 bits", descriptorpb.FieldDescriptorProto_TYPE_SFIXED64: "64 bits",
	descriptorpb.FieldDescriptorProto_TYPE_FLOAT: "float", descriptorpb.FieldDescriptorProto_TYPE_DOUBLE: "double",
	descriptorpb.FieldDescriptorProto_TYPE_STRING: "bytes", descriptorpb.FieldDescriptorProto_TYPE_BYTES: "bytes",
	descriptorpb.FieldDescriptorProto_TYPE_MESSAGE: "message", descriptorpb.FieldDescriptorProto_TYPE_GROUP: "group",
}

func kindOf(f *field) string {
	return strings.ToLower(strings.TrimPrefix(f.GetType().String(), "TYPE_"))
}

// compareField compares two fields with the same number.
func (c *comparison) compareField(reader, writer *field, inReader, inWriter *message, at *document.Place) {
	is, was := encodings[reader.GetType()], encodings[writer.GetType()]
	if is != was {
		c.Fail(at, "FIELD_SCALAR_KIND_CHANGED: the reader expects %s, the writer has %s", kindOf(reader), kindOf(writer))
		return
	}
	repeated := reader.GetLabel() == descriptorpb.FieldDescriptorProto_LABEL_REPEATED
	if repeated != (writer.GetLabel() == descriptorpb.FieldDescriptorProto_LABEL_REPEATED) && is != "bytes" && is != "message" {
		c.Fail(at, "FIELD_NUMERIC_LABEL_CHANGED: only string, bytes and message fields can change to or from repeated")
	}
	if is != "message" && is != "group" {
		return
	}
	entry, before := mapEntryMessage(reader, inReader), mapEntryMessage(writer, inWriter)
	switch {
	case entry != nil && before != nil: // the name of a map's entry comes from the name of the field
		c.compareFields(entry, before, at)
	case reader.GetTypeName() != writer.GetTypeName():
		c.Fail(at, "FIELD_NAMED_TYPE_CHANGED: the reader expects %s, the writer has %s", reader.GetTypeName(), writer.GetTypeName())
	}
}

// mapEntryMessage returns the message for the entries of a map; nil if the field is not a map.
func mapEntryMessage(f *field, in *message) *message {
	name := f.GetTypeName()[strings.LastIndexByte(f.GetTypeName(), '.')+1:]
	for _, m := range in.NestedType {
		if m.GetOptions().GetMapEntry() && m.GetName() == name {
			return m
		}
	}
	return nil
}

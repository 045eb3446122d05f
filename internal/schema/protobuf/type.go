package protobuf

import (
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

// TypeOf returns the type of the JSON that Decode returns for data.
func (s *Schema) TypeOf(data []byte) document.Type {
	d, err := s.dataTypes()
	if err != nil {
		return nil
	}
	md, _ := d.readMessageType(data)
	if md == nil {
		return nil
	}
	return messageType{md, d.types}
}

type messageType struct {
	message protoreflect.MessageDescriptor
	types   *protoregistry.Types
}

// LogicalType implements [document.Type].
func (t messageType) LogicalType() document.LogicalType {
	switch t.message.FullName() {
	case "google.protobuf.Timestamp":
		return document.Timestamp
	case "google.protobuf.Duration":
		return document.Duration
	case "google.protobuf.BytesValue":
		return document.Base64
	case "google.protobuf.Any":
		return document.Any
	}
	return document.Plain
}

// Member implements [document.Type].
func (t messageType) Member(name string) (document.Type, string) {
	// If an Any contains a well-known type such as Timestamp, its JSON puts the content into a field named "value". That field has the
	// well-known type itself.
	if t.LogicalType() != document.Plain && name == "value" {
		return t, name
	}
	if t.LogicalType() == document.Any {
		if inner, err := t.types.FindMessageByURL(name); err == nil {
			return messageType{inner.Descriptor(), t.types}, name
		}
	}
	if fd := t.message.Fields().ByJSONName(name); fd != nil {
		return t.typeOfField(fd), name
	}
	if fd := t.message.Fields().ByName(protoreflect.Name(name)); fd != nil {
		return t.typeOfField(fd), fd.JSONName()
	}
	if extension, err := t.types.FindExtensionByName(protoreflect.FullName(strings.Trim(name, "[]"))); err == nil {
		return t.typeOfField(extension.TypeDescriptor()), name
	}
	return nil, name
}

func (t messageType) typeOfField(fd protoreflect.FieldDescriptor) document.Type {
	var single document.Type = document.Plain
	switch {
	case fd.IsMap():
		single = t.typeOfField(fd.MapValue())
	case fd.Message() != nil:
		single = messageType{fd.Message(), t.types}
	case fd.Enum() != nil:
		single = enumType{fd.Enum()}
	case fd.Kind() == protoreflect.BytesKind:
		single = document.Base64
	}
	if fd.Cardinality() == protoreflect.Repeated {
		return collectionType{single}
	}
	return single
}

type enumType struct{ enum protoreflect.EnumDescriptor }

// LogicalType implements [document.Type].
func (enumType) LogicalType() document.LogicalType { return document.Enum }

// Member implements [document.Type].
func (enumType) Member(name string) (document.Type, string) { return nil, name }

// Number implements [document.Numbered].
func (t enumType) Number(symbol string) (int64, bool) {
	v := t.enum.Values().ByName(protoreflect.Name(symbol))
	if v == nil {
		return 0, false
	}
	return int64(v.Number()), true
}

// collectionType is a list or a map.
type collectionType struct{ element document.Type }

// LogicalType implements [document.Type].
func (collectionType) LogicalType() document.LogicalType { return document.Plain }

// Member implements [document.Type].
func (t collectionType) Member(name string) (document.Type, string) { return t.element, name }

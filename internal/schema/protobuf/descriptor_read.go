package protobuf

import (
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

// Field numbers of google/protobuf/descriptor.proto. Descriptors are read and written without its generated types, which
// take several times the memory.
const (
	tagName = 1 // in every message that has a name

	tagFilePackage, tagFileDependency, tagFileMessage, tagFileEnum, tagFileService  = 2, 3, 4, 5, 6
	tagFileExtension, tagFileOptions, tagFilePublic, tagFileWeak                    = 7, 8, 10, 11
	tagFileSyntax, tagFileEdition, tagFileOptionDependency                          = 12, 14, 15
	tagMessageVisibility, tagEnumVisibility                                         = 11, 6
	tagMessageField, tagMessageNested, tagMessageEnum, tagMessageExtensionRange     = 2, 3, 4, 5
	tagMessageExtension, tagMessageOptions, tagMessageOneof                         = 6, 7, 8
	tagMessageReserved, tagMessageReservedName                                      = 9, 10
	tagFieldExtendee, tagFieldNumber, tagFieldLabel, tagFieldType, tagFieldTypeName = 2, 3, 4, 5, 6
	tagFieldDefault, tagFieldOptions, tagFieldOneof, tagFieldJSONName               = 7, 8, 9, 10
	tagFieldProto3Optional                                                          = 17
	tagEnumValue, tagEnumOptions, tagEnumReserved, tagEnumReservedName              = 2, 3, 4, 5
	tagValueNumber, tagValueOptions                                                 = 2, 3
	tagRangeStart, tagRangeEnd, tagRangeOptions                                     = 1, 2, 3
	tagOneofOptions                                                                 = 2
	tagServiceMethod, tagServiceOptions                                             = 2, 3
	tagMethodInput, tagMethodOutput, tagMethodOptions                               = 2, 3, 4
	tagMethodStreamsInput, tagMethodStreamsOutput                                   = 5, 6
	tagMapEntry, tagAllowAlias                                                      = 7, 2 // in MessageOptions and EnumOptions
)

var errNoDescriptor = errors.New("the schema is neither the text of a .proto file nor a FileDescriptorProto in base64")

// wireValue is the value of a field in the binary format.
type wireValue struct {
	wire   protowire.Type
	number uint64
	bytes  []byte
}

// consumeValue reads a value that is not a group. The size is negative if the data is malformed.
func consumeValue(wire protowire.Type, data []byte) (v wireValue, size int) {
	v.wire, size = wire, -1
	switch wire {
	case protowire.VarintType:
		v.number, size = protowire.ConsumeVarint(data)
	case protowire.Fixed32Type:
		n, size := protowire.ConsumeFixed32(data)
		return wireValue{wire: wire, number: uint64(n), bytes: nil}, size
	case protowire.Fixed64Type:
		v.number, size = protowire.ConsumeFixed64(data)
	case protowire.BytesType:
		v.bytes, size = protowire.ConsumeBytes(data)
	}
	return v, size
}

// wireFields yields the fields of a message in the binary format. It calls malformed if it cannot read them all.
func wireFields(data []byte, malformed func()) iter.Seq2[protowire.Number, wireValue] {
	return func(yield func(protowire.Number, wireValue) bool) {
		for len(data) > 0 {
			number, wire, tagSize := protowire.ConsumeTag(data)
			v, size := consumeValue(wire, data[max(tagSize, 0):])
			if tagSize < 0 || size < 0 {
				malformed()
				return
			}
			data = data[tagSize+size:]
			if !yield(number, v) {
				return
			}
		}
	}
}

// descriptorReader reads a FileDescriptorProto. It accepts only names that the lexer takes for one word, so that the printed
// text means the same. After the first error it reads nothing more.
type descriptorReader struct {
	file   *file
	budget *document.Budget
	err    error
}

func readDescriptor(name string, data []byte, budget *document.Budget) (*file, error) {
	f := newFile(name)
	f.isDescriptor = true
	r := descriptorReader{file: f, budget: budget}
	// The syntax is read first: it comes after the fields, whose labels depend on it.
	for number, v := range wireFields(data, r.malformed) {
		switch {
		case number == tagFileSyntax:
			f.syntax = string(v.bytes)
		case number == tagFileEdition:
			f.edition = descriptorpb.Edition(v.number)
		case number == tagFilePackage && len(v.bytes) > 0:
			f.pkg = r.word(v)
		case number == tagFileDependency && r.spend(rangeBytes):
			f.imports = append(f.imports, fileImport{path: string(v.bytes)})
		}
	}
	f.hasNoText = f.syntax == editions // Confluent's clients for Java read an edition only as a descriptor
	isKnownEdition := slices.Contains(slices.Collect(maps.Values(knownEditions)), f.edition)
	isKnown := f.syntax == "" || f.syntax == proto2 || f.syntax == proto3 || (f.syntax == editions && isKnownEdition)
	if r.err == nil && !isKnown {
		return nil, fmt.Errorf("%.200s: the syntax or edition of the descriptor is not supported", name)
	}
	for number, v := range wireFields(data, r.malformed) {
		switch number {
		case tagFileMessage:
			r.readMessage(f.body, v.bytes, 1)
		case tagFileEnum:
			r.readEnum(f.body, v.bytes)
		case tagFileService:
			r.readService(v.bytes)
		case tagFileExtension:
			r.readExtension(f.body, v.bytes)
		case tagFileOptionDependency:
			if f.edition >= descriptorpb.Edition_EDITION_2024 && r.spend(rangeBytes) {
				f.imports = append(f.imports, fileImport{modifier: "option", path: string(v.bytes)})
			}
		case tagFileOptions:
			r.keepOptions(&f.body.options, "FileOptions", v)
		case tagFilePublic, tagFileWeak:
			if v.wire != protowire.VarintType || v.number >= uint64(len(f.imports)) {
				r.malformed()
			} else if number == tagFilePublic {
				f.imports[v.number].modifier = "public"
			} else {
				f.imports[v.number].modifier = "weak"
			}
		}
	}
	return f, r.err
}

func (r *descriptorReader) malformed() {
	if r.err == nil {
		r.err = errNoDescriptor
	}
}

// spend reports whether reading goes on.
func (r *descriptorReader) spend(bytes int) bool {
	if r.err == nil {
		r.err = r.budget.Spend(bytes)
	}
	return r.err == nil
}

func (r *descriptorReader) word(v wireValue) string {
	isWord := len(v.bytes) > 0 && !slices.ContainsFunc(v.bytes, func(c byte) bool { return !isWordByte(c) })
	if !isWord || v.bytes[len(v.bytes)-1] == '.' {
		r.malformed()
	}
	return string(v.bytes)
}

// name returns the name in a message of a descriptor.
func (r *descriptorReader) name(data []byte) (name string) {
	for number, v := range wireFields(data, r.malformed) {
		if number == tagName {
			name = string(v.bytes)
		}
	}
	if !isIdentifier(name) || len(name) > maxNameBytes {
		r.malformed()
	}
	return name
}

func (r *descriptorReader) typeName(v wireValue) typeName {
	name := r.word(v)
	if slices.Contains([]string{"enum", "extend", "extensions", "message", "oneof", "option", "optional", "repeated", "required", "reserved", "stream"}, name) {
		r.file.hasNoText = true
	}
	return typeName{name: name}
}

func (r *descriptorReader) keepOptions(list *[]*option, message string, v wireValue) {
	if len(v.bytes) > 0 && r.spend(2*optionBytes) {
		r.file.encoded = append(r.file.encoded, encodedOptions{list: list, message: message, data: v.bytes})
	}
}

func (r *descriptorReader) addDefinition(in *definition, kind definitionKind, data []byte) *definition {
	d := &definition{kind: kind, name: r.name(data), parent: in, file: r.file}
	in.types = append(in.types, d)
	return d
}

func (r *descriptorReader) readMessage(in *definition, data []byte, depth int) {
	if depth > maxNesting && r.err == nil {
		r.err = fmt.Errorf("messages are nested more than %d levels deep", maxNesting)
	}
	if !r.spend(definitionBytes) {
		return
	}
	m := r.addDefinition(in, kindMessage, data)
	var oneofs []*oneof
	var rangeOptions []wireValue
	for number, v := range wireFields(data, r.malformed) {
		if number == tagMessageOneof && r.spend(rangeBytes) {
			oneofs = append(oneofs, r.readOneof(v.bytes))
		}
	}
	for number, v := range wireFields(data, r.malformed) {
		switch {
		case number == tagMessageField && r.spend(fieldBytes):
			f, _ := r.readField(v.bytes, oneofs)
			m.fields = append(m.fields, f)
		case number == tagMessageNested:
			r.readMessage(m, v.bytes, depth+1)
		case number == tagMessageEnum:
			r.readEnum(m, v.bytes)
		case number == tagMessageExtension:
			r.readExtension(m, v.bytes)
		case number == tagMessageExtensionRange && r.spend(2*rangeBytes):
			numbers, options := r.readRange(v.bytes, 1)
			m.extensionRanges, rangeOptions = append(m.extensionRanges, numbers), append(rangeOptions, options)
		case number == tagMessageReserved && r.spend(rangeBytes):
			numbers, _ := r.readRange(v.bytes, 1)
			m.reserved = append(m.reserved, numbers)
		case number == tagMessageReservedName && r.spend(rangeBytes):
			m.reservedNames = append(m.reservedNames, string(v.bytes))
		case number == tagMessageOptions:
			r.keepOptions(&m.options, "MessageOptions", v)
			for number, v := range wireFields(v.bytes, func() {}) {
				m.isMapEntry = m.isMapEntry || (number == tagMapEntry && v.number != 0)
			}
		}
	}
	for i, options := range rangeOptions {
		r.keepOptions(&m.extensionRanges[i].options, "ExtensionRangeOptions", options)
	}
	m.finish()
}

func (r *descriptorReader) readOneof(data []byte) *oneof {
	o := &oneof{name: r.name(data)}
	for number, v := range wireFields(data, r.malformed) {
		if number == tagOneofOptions {
			r.keepOptions(&o.options, "OneofOptions", v)
		}
	}
	return o
}

// readRange reads a range. beyond is 1 if its end is exclusive, otherwise 0.
func (r *descriptorReader) readRange(data []byte, beyond int32) (numbers numberRange, options wireValue) {
	for number, v := range wireFields(data, r.malformed) {
		switch number {
		case tagRangeStart:
			numbers.first = int32(v.number)
		case tagRangeEnd:
			numbers.last = int32(v.number) - beyond
		case tagRangeOptions:
			options = v
		}
	}
	return numbers, options
}

func (r *descriptorReader) readField(data []byte, oneofs []*oneof) (f *field, extendee typeName) {
	f = &field{name: r.name(data), label: optional}
	var typ fieldType
	var defaultValue *option
	isProto3Optional := false
	for number, v := range wireFields(data, r.malformed) {
		switch {
		case number == tagFieldNumber:
			f.number = int32(v.number)
		case number == tagFieldLabel && (v.number == uint64(required) || v.number == uint64(repeated)):
			f.label = label(v.number)
		case number == tagFieldType:
			typ = fieldType(v.number)
		case number == tagFieldTypeName && len(v.bytes) > 0:
			f.typ = r.typeName(v)
		case number == tagFieldExtendee && len(v.bytes) > 0:
			extendee = r.typeName(v)
		case number == tagFieldOneof && v.number < uint64(len(oneofs)):
			f.oneof = oneofs[v.number]
		case number == tagFieldOneof:
			r.malformed()
		case number == tagFieldProto3Optional:
			isProto3Optional = v.number != 0
		case number == tagFieldOptions:
			r.keepOptions(&f.options, "FieldOptions", v)
		case number == tagFieldJSONName && string(v.bytes) != jsonName(f.name) && r.spend(optionBytes+len(f.name)):
			f.options = append(f.options, &option{name: "json_name", kind: valueString, text: string(v.bytes)})
		case number == tagFieldDefault && r.spend(optionBytes):
			defaultValue = &option{name: "default", kind: valueString, text: string(v.bytes)}
		}
	}
	if f.typ.name == "" {
		if f.typ.name = scalarName(typ); f.typ.name == "" {
			r.malformed()
		}
	}
	if f.isGroup = typ == descriptorpb.FieldDescriptorProto_TYPE_GROUP; f.isGroup {
		r.file.hasNoText = true
	}
	switch {
	case isProto3Optional:
		f.oneof = nil // protoc generates a oneof for the field
	case f.oneof != nil && f.label != optional:
		r.malformed()
	case f.label == optional && (f.oneof != nil || r.file.syntax == proto3 || r.file.syntax == editions):
		f.label = noLabel
	}
	if o := defaultValue; o != nil {
		if f.typ.name == "bytes" {
			o.text = unescape(o.text)
		} else if f.typ.name != "string" {
			o.kind, o.text = valueWord, canonicalNumber(r.word(wireValue{bytes: []byte(o.text)}))
		}
		f.options = append(f.options, o)
	}
	return f, extendee
}

// scalarName returns "" for a type that is not a scalar.
func scalarName(typ fieldType) string {
	for name := range strings.FieldsSeq("string int32 int64 bool double bytes float uint32 uint64 sint32 sint64 fixed32 fixed64 sfixed32 sfixed64") {
		if scalarOf(name).number == typ {
			return name
		}
	}
	return ""
}

func (r *descriptorReader) readExtension(in *definition, data []byte) {
	if !r.spend(fieldBytes + rangeBytes) {
		return
	}
	f, extendee := r.readField(data, nil)
	if extendee.name == "" {
		r.malformed()
	}
	in.extends = append(in.extends, &extend{extendee, []*field{f}})
}

func (r *descriptorReader) readEnum(in *definition, data []byte) {
	if !r.spend(definitionBytes) {
		return
	}
	e := r.addDefinition(in, kindEnum, data)
	for number, v := range wireFields(data, r.malformed) {
		switch {
		case number == tagEnumValue && r.spend(fieldBytes):
			value := &field{name: r.name(v.bytes)}
			for number, v := range wireFields(v.bytes, r.malformed) {
				switch number {
				case tagValueNumber:
					value.number = int32(v.number)
				case tagValueOptions:
					r.keepOptions(&value.options, "EnumValueOptions", v)
				}
			}
			e.fields = append(e.fields, value)
		case number == tagEnumOptions:
			r.keepOptions(&e.options, "EnumOptions", v)
		case number == tagEnumReserved && r.spend(rangeBytes):
			numbers, _ := r.readRange(v.bytes, 0)
			e.reserved = append(e.reserved, numbers)
		case number == tagEnumReservedName && r.spend(rangeBytes):
			e.reservedNames = append(e.reservedNames, string(v.bytes))
		}
	}
	e.finish()
}

func (r *descriptorReader) readService(data []byte) {
	if !r.spend(rangeBytes) {
		return
	}
	s := &service{name: r.name(data)}
	for number, v := range wireFields(data, r.malformed) {
		if number == tagServiceOptions {
			r.keepOptions(&s.options, "ServiceOptions", v)
		} else if number == tagServiceMethod && r.spend(rangeBytes) {
			s.methods = append(s.methods, r.readMethod(v.bytes))
		}
	}
	r.file.services = append(r.file.services, s)
}

func (r *descriptorReader) readMethod(data []byte) *method {
	m := &method{name: r.name(data)}
	for number, v := range wireFields(data, r.malformed) {
		switch number {
		case tagMethodInput:
			m.input = r.typeName(v)
		case tagMethodOutput:
			m.output = r.typeName(v)
		case tagMethodOptions:
			r.keepOptions(&m.options, "MethodOptions", v)
		case tagMethodStreamsInput:
			m.streamsInput = v.number != 0
		case tagMethodStreamsOutput:
			m.streamsOutput = v.number != 0
		}
	}
	if m.input.name == "" || m.output.name == "" {
		r.malformed()
	}
	return m
}

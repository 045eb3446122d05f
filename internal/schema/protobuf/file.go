package protobuf

import (
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/types/descriptorpb"
)

// Values of file.syntax.
const (
	proto2   = "proto2"
	proto3   = "proto3"
	editions = "editions" // see file.edition
)

// knownEditions has the editions by the names that a file gives them. 2024 encodes data as 2023 does. It adds imports that serve only
// options, and the visibility of types, which is kept for code generators and not checked.
var knownEditions = map[string]descriptorpb.Edition{"2023": descriptorpb.Edition_EDITION_2023, "2024": descriptorpb.Edition_EDITION_2024}

// maxNesting limits the nesting of messages and of option values, and the parts of a package name. protoc has the same
// limit for messages.
const maxNesting = 32

// maxNameBytes limits a name, and the name of a package with its dots. A name is hashed and compared at each of its uses.
const maxNameBytes = 1024

// What one part of a file takes from the document.Budget, in bytes. Each includes its share of the lists and maps that hold it.
const (
	definitionBytes = 480
	fieldBytes      = 200
	optionBytes     = 200
	rangeBytes      = 200 // also for a reserved name, an import, a oneof and a method
)

// file is a .proto file as it was written. Most of its strings are parts of the text.
type file struct {
	name     string
	syntax   string               // "" if the file does not say; that means proto2
	edition  descriptorpb.Edition // if syntax is editions
	pkg      string
	imports  []fileImport
	body     *definition // the top-level types, extensions and options
	services []*service

	lineEndsErr  error // wraps errHiddenLines; a stored file keeps its meaning
	isBuiltIn    bool
	isDescriptor bool             // the file was sent as a FileDescriptorProto
	hasNoText    bool             // the descriptor has parts that a printed text would lose
	encoded      []encodedOptions // options of a descriptor, until they are decoded after linking
}

func newFile(name string) *file {
	f := &file{name: name}
	f.body = &definition{kind: kindFile, file: f}
	return f
}

type fileImport struct {
	modifier string // "", "public", "weak" or "option"
	path     string
}

type definitionKind uint8

const (
	kindFile definitionKind = iota
	kindPackage
	kindMessage
	kindEnum
)

// definition is a scope of names: a message, an enum, the body of a file, or a part of a package name.
type definition struct {
	kind       definitionKind
	isMapEntry bool // the message has the option map_entry
	isGroup    bool
	visibility visibility
	name       string
	parent     *definition
	file       *file
	entryOf    *field // the map field whose entries this message describes; see collapseMaps

	fields   []*field // or the values of an enum
	byNumber []*field // the same, sorted by number
	types    []*definition
	extends  []*extend
	options  []*option

	reserved        []numberRange
	reservedNames   []string
	extensionRanges []numberRange
}

// visibility has the numbers of the enum SymbolVisibility. It is 0 if a type does not say.
type visibility uint8

var visibilityNames = [...]string{1: "local", 2: "export"}

// prefix returns what stands before the keyword of a type.
func (v visibility) prefix() string {
	if v == 0 {
		return ""
	}
	return visibilityNames[v] + " "
}

type label uint8

// The labels have the numbers of FieldDescriptorProto.Label.
const (
	noLabel label = iota
	optional
	required
	repeated
)

var labelNames = [...]string{optional: "optional", required: "required", repeated: "repeated"}

// field is a field of a message, an extension, or a value of an enum.
type field struct {
	name    string
	number  int32
	label   label
	isGroup bool
	// What the features of an edition say; see applyFeatures.
	isLegacyRequired, isDelimited bool

	typ     typeName // for a map, the type of its values
	keyType string   // "" unless the field is a map
	oneof   *oneof
	options []*option // including default and json_name
}

// typeName is the use of a type.
type typeName struct {
	name   string
	target *definition // nil for a scalar type, and for a name that is not found
}

type oneof struct {
	name    string
	options []*option
}

type extend struct {
	extendee typeName
	fields   []*field
}

// numberRange includes both ends.
type numberRange struct {
	first, last int32
	options     []*option
}

type service struct {
	name    string
	options []*option
	methods []*method
}

type method struct {
	name                        string
	input, output               typeName
	streamsInput, streamsOutput bool
	options                     []*option
}

const maxFieldNumber = int32(protowire.MaxValidNumber)

type fieldType = descriptorpb.FieldDescriptorProto_Type

// scalar describes a scalar type.
type scalar struct {
	number   fieldType
	wire     protowire.Type
	encoding string // types with the same encoding read each other's data
}

// scalarOf returns the scalar type with a name. Its number is 0 if there is none.
func scalarOf(name string) scalar {
	switch name {
	case "int32":
		return scalar{number: descriptorpb.FieldDescriptorProto_TYPE_INT32, wire: protowire.VarintType, encoding: "varint"}
	case "int64":
		return scalar{number: descriptorpb.FieldDescriptorProto_TYPE_INT64, wire: protowire.VarintType, encoding: "varint"}
	case "uint32":
		return scalar{number: descriptorpb.FieldDescriptorProto_TYPE_UINT32, wire: protowire.VarintType, encoding: "varint"}
	case "uint64":
		return scalar{number: descriptorpb.FieldDescriptorProto_TYPE_UINT64, wire: protowire.VarintType, encoding: "varint"}
	case "bool":
		return scalar{number: descriptorpb.FieldDescriptorProto_TYPE_BOOL, wire: protowire.VarintType, encoding: "varint"}
	case "sint32":
		return scalar{number: descriptorpb.FieldDescriptorProto_TYPE_SINT32, wire: protowire.VarintType, encoding: "zigzag"}
	case "sint64":
		return scalar{number: descriptorpb.FieldDescriptorProto_TYPE_SINT64, wire: protowire.VarintType, encoding: "zigzag"}
	case "fixed32":
		return scalar{number: descriptorpb.FieldDescriptorProto_TYPE_FIXED32, wire: protowire.Fixed32Type, encoding: "fixed32"}
	case "sfixed32":
		return scalar{number: descriptorpb.FieldDescriptorProto_TYPE_SFIXED32, wire: protowire.Fixed32Type, encoding: "fixed32"}
	case "float":
		return scalar{number: descriptorpb.FieldDescriptorProto_TYPE_FLOAT, wire: protowire.Fixed32Type, encoding: "float"}
	case "fixed64":
		return scalar{number: descriptorpb.FieldDescriptorProto_TYPE_FIXED64, wire: protowire.Fixed64Type, encoding: "fixed64"}
	case "sfixed64":
		return scalar{number: descriptorpb.FieldDescriptorProto_TYPE_SFIXED64, wire: protowire.Fixed64Type, encoding: "fixed64"}
	case "double":
		return scalar{number: descriptorpb.FieldDescriptorProto_TYPE_DOUBLE, wire: protowire.Fixed64Type, encoding: "double"}
	case "string":
		return scalar{number: descriptorpb.FieldDescriptorProto_TYPE_STRING, wire: protowire.BytesType, encoding: "bytes"}
	case "bytes":
		return scalar{number: descriptorpb.FieldDescriptorProto_TYPE_BYTES, wire: protowire.BytesType, encoding: "bytes"}
	}
	return scalar{}
}

// describe is like scalarOf, for any type. A type that is not found counts as a message.
func (t typeName) describe() scalar {
	if t.target != nil && t.target.kind == kindEnum {
		return scalar{number: descriptorpb.FieldDescriptorProto_TYPE_ENUM, wire: protowire.VarintType, encoding: "varint"}
	}
	if s := scalarOf(t.name); s.number != 0 {
		return s
	}
	return scalar{number: descriptorpb.FieldDescriptorProto_TYPE_MESSAGE, wire: protowire.BytesType, encoding: "message"}
}

func (t typeName) isMissing() bool { return t.target == nil && scalarOf(t.name).number == 0 }

func (f *field) isMap() bool { return f.keyType != "" }

func (f *field) isRepeated() bool { return f.label == repeated || f.isMap() }

func (f *field) isRequired() bool { return f.label == required || f.isLegacyRequired }

// applyFeatures notes on each field the features of an edition that matter for compatibility.
func (f *file) applyFeatures() {
	if f.syntax != editions {
		return
	}
	encoding := feature(f.body.options, "message_encoding")
	f.body.walk(func(d *definition) {
		for _, x := range d.fields {
			x.isLegacyRequired = feature(x.options, "field_presence") == "LEGACY_REQUIRED"
			x.isDelimited = !x.isMap() && cmp.Or(feature(x.options, "message_encoding"), encoding) == "DELIMITED"
		}
	})
}

// fieldWithNumber returns nil if there is none.
func (d *definition) fieldWithNumber(number int32) *field {
	if i, ok := d.searchNumber(number); ok {
		return d.byNumber[i]
	}
	return nil
}

// searchNumber returns the index in d.byNumber of the first field whose number is not lower.
func (d *definition) searchNumber(number int32) (index int, found bool) {
	return slices.BinarySearchFunc(d.byNumber, number, func(f *field, n int32) int { return cmp.Compare(f.number, n) })
}

func compareNumbers(a, b *field) int {
	if a.number != b.number {
		return cmp.Compare(a.number, b.number)
	}
	return strings.Compare(a.name, b.name)
}

// sorted returns a list in order. It copies the list only if it is not in order already.
func sorted[T any](list []T, compare func(a, b T) int) []T {
	if !slices.IsSortedFunc(list, compare) {
		list = slices.Clone(list)
		slices.SortStableFunc(list, compare)
	}
	return list
}

// walk calls visit for d and for all definitions in it, the outer ones first.
func (d *definition) walk(visit func(*definition)) {
	visit(d)
	for _, inner := range d.types {
		inner.walk(visit)
	}
}

// appendFullName appends the name with its package and a leading dot.
func (d *definition) appendFullName(dst []byte) []byte {
	switch {
	case d.kind != kindFile:
		return append(append(d.parent.appendFullName(dst), '.'), d.name...)
	case d.file.pkg != "":
		return append(append(dst, '.'), d.file.pkg...)
	}
	return dst
}

// fullName returns the name with its package, without a leading dot.
func (d *definition) fullName() string {
	return strings.TrimPrefix(string(d.appendFullName(nil)), ".")
}

// fullNameSize returns how many bytes appendFullName appends, at most.
func (d *definition) fullNameSize() int {
	if d.kind == kindFile {
		return 1 + len(d.file.pkg)
	}
	return d.parent.fullNameSize() + 1 + len(d.name)
}

// jsonName returns the default name of a field in JSON: without underscores, and with a capital after each.
func jsonName(name string) string {
	if !strings.Contains(name, "_") {
		return name
	}
	var b strings.Builder
	for i := range len(name) {
		switch c := name[i]; {
		case c == '_':
		case i > 0 && name[i-1] == '_' && 'a' <= c && c <= 'z':
			b.WriteByte(c - 'a' + 'A')
		default:
			b.WriteByte(c)
		}
	}
	return b.String()
}

// entryName returns the name of the message that protoc generates for the entries of a map field.
func entryName(fieldName string) string { return jsonName("_"+fieldName) + "Entry" }

// finish completes a message or an enum whose parts have all been read.
func (d *definition) finish() {
	d.byNumber = sorted(d.fields, compareNumbers)
	d.collapseMaps()
}

// collapseMaps turns each repeated field whose type is a map entry into a map field. Descriptors have maps in that form,
// and so have the texts that Confluent's Java serializer generates. The entry stays in d.types, because records name their
// message by its index there.
func (d *definition) collapseMaps() {
	var entries map[string]*definition
	for _, e := range d.types {
		if e.isMapEntry && e.hasOnlyKeyAndValue() {
			if entries == nil {
				entries = map[string]*definition{}
			}
			entries[strings.ToLower(e.name)] = e // Confluent's library for Java uses other capitals than protoc
		}
	}
	for _, f := range d.fields {
		if entries == nil || f.label != repeated || f.isGroup {
			continue
		}
		if e := entries[strings.ToLower(entryName(f.name))]; e != nil && e.entryOf == nil && e.hasName(f.typ.name) {
			f.label, f.keyType, f.typ = noLabel, e.byNumber[0].typ.name, e.byNumber[1].typ
			e.entryOf = f
		}
	}
}

func (d *definition) hasOnlyKeyAndValue() bool {
	return len(d.fields) == 2 && len(d.types) == 0 && d.byNumber[0].number == 1 && d.byNumber[1].number == 2 &&
		isKeyType(d.byNumber[0].typ.name) && !d.byNumber[1].isRepeated() && !d.byNumber[1].isGroup
}

func isKeyType(name string) bool {
	return scalarOf(name).number != 0 && name != "float" && name != "double" && name != "bytes"
}

// hasName reports whether name is the full name of d, or its last parts.
func (d *definition) hasName(name string) bool {
	for ; d.kind != kindFile; d = d.parent {
		rest, ok := strings.CutSuffix(name, d.name)
		if !ok || rest == "" {
			return ok
		}
		if name, ok = strings.CutSuffix(rest, "."); !ok {
			return false
		}
	}
	return strings.TrimPrefix(name, ".") == d.file.pkg || (name != "" && strings.HasSuffix(d.file.pkg, "."+name))
}

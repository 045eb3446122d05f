package protobuf

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/types/descriptorpb"
)

// descriptorWriter writes a linked file as a FileDescriptorProto in the binary format.
type descriptorWriter struct {
	symbols *symbols
	// forData writes only what the conversion of data needs, and avoids what the Protobuf library rejects although
	// Confluent's registry accepts it.
	forData bool

	file         *file
	data         []byte
	used         map[*definition]bool // the types of other files that the descriptor names
	fieldsByName map[*definition]map[string]*field
}

func newDescriptorWriter(f *file, t *symbols) *descriptorWriter {
	return &descriptorWriter{symbols: t, file: f, used: map[*definition]bool{}, fieldsByName: map[*definition]map[string]*field{}}
}

// begin starts a field with a length, and returns the argument for end.
func (w *descriptorWriter) begin(number protowire.Number) (start int) {
	if cap(w.data)-len(w.data) < 1024 { // append alone grows a large slice in small steps
		w.data = slices.Grow(w.data, len(w.data)+1024)
	}
	w.data = protowire.AppendTag(w.data, number, protowire.BytesType)
	return len(w.data)
}

func (w *descriptorWriter) end(start int) {
	var length [10]byte
	w.data = slices.Insert(w.data, start, protowire.AppendVarint(length[:0], uint64(len(w.data)-start))...)
}

func (w *descriptorWriter) writeString(number protowire.Number, text string) {
	w.data = protowire.AppendString(protowire.AppendTag(w.data, number, protowire.BytesType), text)
}

func (w *descriptorWriter) writeNumber(number protowire.Number, n int32) {
	w.data = protowire.AppendVarint(protowire.AppendTag(w.data, number, protowire.VarintType), uint64(n))
}

// wrappedEnum is the name of an enum within its wrapper. The values of an enum are names in the scope around it, where
// those of two enums may be equal. So for data each enum is put into a message of its own, which has the enum's name.
const wrappedEnum = "Enum_"

// isWrapped reports whether a type gets a wrapper. The JSON mapping knows google.protobuf.NullValue by its name.
func (w *descriptorWriter) isWrapped(d *definition) bool {
	return w.forData && d.kind == kindEnum && d.name != "NullValue"
}

func (w *descriptorWriter) appendTypeName(dst []byte, d *definition) []byte {
	dst = d.appendFullName(dst)
	if w.isWrapped(d) {
		dst = append(dst, "."+wrappedEnum...)
	}
	return dst
}

func (w *descriptorWriter) writeTypeName(number protowire.Number, t typeName) {
	if t.target == nil {
		w.writeString(number, t.name)
		return
	}
	if t.target.file != w.file {
		w.used[t.target] = true
	}
	start := w.begin(number)
	w.data = w.appendTypeName(w.data, t.target)
	w.end(start)
}

// usedFiles returns the files of w.used, sorted by name.
func (w *descriptorWriter) usedFiles() []*file {
	files := map[*file]bool{}
	for d := range w.used {
		files[d.file] = true
	}
	return slices.SortedFunc(maps.Keys(files), func(a, b *file) int { return strings.Compare(a.name, b.name) })
}

// writeOptions writes the options of a declaration in scope. message is the name of their type, such as FieldOptions.
func (w *descriptorWriter) writeOptions(number protowire.Number, message string, options []*option, scope *definition) {
	if len(options) == 0 {
		return
	}
	m := w.symbols.optionsMessage(message)
	if w.forData {
		m = builtInOptions(message)
		options = slices.DeleteFunc(slices.Clone(options), func(o *option) bool {
			return !o.is("packed") && !(o.is("features") && w.file.syntax == editions)
		})
	}
	if m == nil {
		return
	}
	before, start := len(w.data), w.begin(number)
	w.writeOptionFields(options, m, scope)
	if len(w.data) == start {
		w.data = w.data[:before]
	} else {
		w.end(start)
	}
}

// writeFlag writes options that consist of one boolean. A reader merges them with other options of the declaration.
func (w *descriptorWriter) writeFlag(number, flag protowire.Number) {
	start := w.begin(number)
	w.writeNumber(flag, 1)
	w.end(start)
}

// writeFile writes all but the name and the imports.
func (w *descriptorWriter) writeFile() {
	f := w.file
	if f.pkg != "" {
		w.writeString(tagFilePackage, f.pkg)
	}
	w.writeMembers(f.body, tagFileMessage, tagFileEnum, tagFileExtension)
	for _, s := range f.services {
		if !w.forData {
			w.writeService(s)
		}
	}
	w.writeOptions(tagFileOptions, "FileOptions", f.body.options, f.body)
	if f.syntax == proto3 || f.syntax == editions {
		w.writeString(tagFileSyntax, f.syntax)
	}
	if f.syntax == editions {
		w.writeNumber(tagFileEdition, int32(f.edition))
	}
}

// writeImports writes the imports that a client can load: those that are found, and the files whose types are used without
// an import. It must follow writeFile.
func (w *descriptorWriter) writeImports() {
	written, visible := map[string]bool{}, map[*file]bool{}
	for _, i := range w.file.imports {
		if w.symbols.files[i.path] == nil || written[i.path] {
			continue
		}
		if i.modifier == "option" {
			w.writeString(tagFileOptionDependency, i.path)
			continue
		}
		w.writeString(tagFileDependency, i.path)
		switch i.modifier {
		case "public":
			w.writeNumber(tagFilePublic, int32(len(written)))
		case "weak":
			w.writeNumber(tagFileWeak, int32(len(written)))
		}
		written[i.path] = true
	}
	w.symbols.addImports(visible, w.file, false)
	for _, f := range w.usedFiles() {
		if !visible[f] && !written[f.name] {
			w.writeString(tagFileDependency, f.name)
		}
	}
}

// writeMembers writes the types and extensions of a file or message. The messages that the text declares come first, because
// Confluent's serializers count only these for the index in a record.
func (w *descriptorWriter) writeMembers(in *definition, messageTag, enumTag, extensionTag protowire.Number) {
	hasEntry := map[*field]bool{}
	for _, d := range in.types {
		if d.entryOf != nil {
			hasEntry[d.entryOf] = true
			w.writeEntry(d.entryOf, in)
		} else if d.kind == kindMessage && !d.isGroup {
			w.writeMessage(messageTag, d)
		}
	}
	for _, f := range in.fields {
		if f.isMap() && !hasEntry[f] {
			w.writeEntry(f, in)
		}
	}
	for _, d := range in.types {
		switch {
		case d.isGroup:
			w.writeMessage(messageTag, d)
		case w.isWrapped(d):
			start := w.begin(messageTag)
			w.writeString(tagName, d.name)
			w.writeEnum(tagMessageEnum, d, wrappedEnum)
			w.end(start)
		case d.kind == kindEnum:
			w.writeEnum(enumTag, d, d.name)
		}
	}
	for _, e := range in.extends {
		if m := e.extendee.target; w.forData && (m == nil || m.file.pkg == "google.protobuf") {
			continue // custom options
		}
		for _, f := range e.fields {
			start := w.begin(extensionTag)
			w.writeTypeName(tagFieldExtendee, e.extendee)
			w.writeField(f, in)
			w.end(start)
		}
	}
}

// writeEntry writes the message for the entries of a map.
func (w *descriptorWriter) writeEntry(f *field, in *definition) {
	start := w.begin(tagMessageNested)
	w.writeString(tagName, entryName(f.name))
	for _, part := range [...]field{{name: "key", number: 1, typ: typeName{name: f.keyType}}, {name: "value", number: 2, typ: f.typ}} {
		start := w.begin(tagMessageField)
		w.writeField(&part, in)
		w.end(start)
	}
	w.writeFlag(tagMessageOptions, tagMapEntry)
	w.end(start)
}

func (w *descriptorWriter) writeMessage(number protowire.Number, m *definition) {
	defer w.end(w.begin(number))
	w.writeString(tagName, m.name)
	w.writeVisibility(tagMessageVisibility, m)
	w.writeFields(m)
	w.writeMembers(m, tagMessageNested, tagMessageEnum, tagMessageExtension)
	w.writeOptions(tagMessageOptions, "MessageOptions", m.options, m)
	if m.isMapEntry && !w.forData {
		w.writeFlag(tagMessageOptions, tagMapEntry)
	}
	for _, r := range m.extensionRanges {
		w.writeRange(tagMessageExtensionRange, r, 1, m)
	}
	w.writeReserved(m, tagMessageReserved, tagMessageReservedName, 1)
}

func (w *descriptorWriter) writeVisibility(number protowire.Number, d *definition) {
	if d.visibility != 0 && !w.forData {
		w.writeNumber(number, int32(d.visibility))
	}
}

// writeFields writes the fields and oneofs of a message. Like protoc, it puts each optional field of proto3 into a oneof of
// its own, after the other oneofs.
func (w *descriptorWriter) writeFields(m *definition) {
	indexes := map[*oneof]int32{}
	for _, f := range m.fields {
		if _, ok := indexes[f.oneof]; !ok && f.oneof != nil {
			indexes[f.oneof] = int32(len(indexes))
			start := w.begin(tagMessageOneof)
			w.writeString(tagName, f.oneof.name)
			w.writeOptions(tagOneofOptions, "OneofOptions", f.oneof.options, m)
			w.end(start)
		}
	}
	nextIndex, sharesJSONName := int32(len(indexes)), w.sharedJSONNames(m)
	for _, f := range m.fields {
		start := w.begin(tagMessageField)
		w.writeField(f, m)
		if sharesJSONName[f] {
			w.writeString(tagFieldJSONName, f.name)
		}
		if f.oneof != nil {
			w.writeNumber(tagFieldOneof, indexes[f.oneof])
		} else if w.isProto3Optional(f) {
			w.writeNumber(tagFieldOneof, nextIndex)
			nextIndex++
		}
		w.end(start)
	}
	for _, f := range m.fields {
		if w.isProto3Optional(f) {
			name := "_" + f.name
			if w.fieldNamed(m, name) != nil {
				name = "X" + name
			}
			start := w.begin(tagMessageOneof)
			w.writeString(tagName, name)
			w.end(start)
		}
	}
}

// sharedJSONNames returns, for data, the fields that have the JSON name of another field. They get their own names in JSON.
func (w *descriptorWriter) sharedJSONNames(m *definition) map[*field]bool {
	if !w.forData {
		return nil
	}
	first, shared := make(map[string]*field, len(m.fields)), map[*field]bool{}
	for _, f := range m.fields {
		own, _ := optionText(f.options, "json_name")
		name := cmp.Or(own, jsonName(f.name))
		if other := first[name]; other != nil {
			shared[f], shared[other] = true, true
		}
		first[name] = f
	}
	return shared
}

func (w *descriptorWriter) isProto3Optional(f *field) bool {
	return f.label == optional && w.file.syntax == proto3
}

// writeField writes the content of a FieldDescriptorProto, without its extendee and oneof.
func (w *descriptorWriter) writeField(f *field, in *definition) {
	w.writeString(tagName, f.name)
	w.writeNumber(tagFieldNumber, f.number)
	if f.isRepeated() {
		w.writeNumber(tagFieldLabel, int32(repeated))
	} else {
		w.writeNumber(tagFieldLabel, int32(cmp.Or(f.label, optional)))
	}
	switch {
	case f.isMap():
		w.writeNumber(tagFieldType, int32(descriptorpb.FieldDescriptorProto_TYPE_MESSAGE))
		start := w.begin(tagFieldTypeName)
		w.data = append(append(in.appendFullName(w.data), '.'), entryName(f.name)...)
		w.end(start)
	case f.isGroup:
		w.writeNumber(tagFieldType, int32(descriptorpb.FieldDescriptorProto_TYPE_GROUP))
	case !f.typ.isMissing():
		w.writeNumber(tagFieldType, int32(f.typ.describe().number))
	}
	if !f.isMap() && scalarOf(f.typ.name).number == 0 {
		w.writeTypeName(tagFieldTypeName, f.typ)
	}
	if text, ok := optionText(f.options, "default"); ok && !w.forData {
		if f.typ.name == "bytes" {
			text = string(appendEscaped(nil, text, false))
		}
		w.writeString(tagFieldDefault, text)
	}
	if name, ok := optionText(f.options, "json_name"); ok {
		w.writeString(tagFieldJSONName, name)
	}
	w.writeOptions(tagFieldOptions, "FieldOptions", f.options, in)
	if w.isProto3Optional(f) {
		w.writeNumber(tagFieldProto3Optional, 1)
	}
}

// writeRange writes a range. beyond is 1 if its end is exclusive, otherwise 0.
func (w *descriptorWriter) writeRange(number protowire.Number, r numberRange, beyond int32, in *definition) {
	start := w.begin(number)
	w.writeNumber(tagRangeStart, r.first)
	w.writeNumber(tagRangeEnd, r.last+beyond)
	w.writeOptions(tagRangeOptions, "ExtensionRangeOptions", r.options, in)
	w.end(start)
}

func (w *descriptorWriter) writeReserved(d *definition, rangeTag, nameTag protowire.Number, beyond int32) {
	if w.forData {
		return
	}
	for _, r := range d.reserved {
		w.writeRange(rangeTag, r, beyond, d)
	}
	for _, name := range d.reservedNames {
		w.writeString(nameTag, name)
	}
}

// enumValues returns the values of an enum in an order that the Protobuf libraries accept. In proto3 the first must be 0,
// but the normal form begins with the lowest. For data, an enum without 0 gets that value, because it is the default.
func (w *descriptorWriter) enumValues(e *definition) []*field {
	zero := slices.IndexFunc(e.fields, func(f *field) bool { return f.number == 0 })
	switch isClosed := w.file.syntax != proto3 && w.file.syntax != editions; {
	case zero == 0 || (isClosed && len(e.fields) > 0) || (zero < 0 && !w.forData):
		return e.fields
	case zero < 0:
		return append([]*field{{name: "_0"}}, e.fields...)
	}
	return slices.Concat(e.fields[zero:zero+1], e.fields[:zero], e.fields[zero+1:])
}

func (w *descriptorWriter) writeEnum(number protowire.Number, e *definition, name string) {
	defer w.end(w.begin(number))
	w.writeString(tagName, name)
	w.writeVisibility(tagEnumVisibility, e)
	for _, v := range w.enumValues(e) {
		start := w.begin(tagEnumValue)
		w.writeString(tagName, v.name)
		w.writeNumber(tagValueNumber, v.number)
		w.writeOptions(tagValueOptions, "EnumValueOptions", v.options, e)
		w.end(start)
	}
	w.writeOptions(tagEnumOptions, "EnumOptions", e.options, e)
	for i := 1; i < len(e.byNumber) && w.forData; i++ {
		if e.byNumber[i].number == e.byNumber[i-1].number {
			w.writeFlag(tagEnumOptions, tagAllowAlias)
			break
		}
	}
	w.writeReserved(e, tagEnumReserved, tagEnumReservedName, 0)
}

func (w *descriptorWriter) writeService(s *service) {
	defer w.end(w.begin(tagFileService))
	w.writeString(tagName, s.name)
	for _, m := range s.methods {
		start := w.begin(tagServiceMethod)
		w.writeString(tagName, m.name)
		w.writeTypeName(tagMethodInput, m.input)
		w.writeTypeName(tagMethodOutput, m.output)
		w.writeOptions(tagMethodOptions, "MethodOptions", m.options, w.file.body)
		if m.streamsInput {
			w.writeNumber(tagMethodStreamsInput, 1)
		}
		if m.streamsOutput {
			w.writeNumber(tagMethodStreamsOutput, 1)
		}
		w.end(start)
	}
	w.writeOptions(tagServiceOptions, "ServiceOptions", s.options, w.file.body)
}

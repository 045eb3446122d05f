package protobuf

import (
	"cmp"
	"math"
	"slices"
	"strconv"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

// encodedOptions are options in the binary format. Their names are known only when the file is linked.
type encodedOptions struct {
	list    *[]*option // where they belong
	message string     // such as FieldOptions
	data    []byte
}

// optionsMessage returns a message of descriptor.proto, such as FieldOptions; nil if a reference has replaced it by an enum.
func (t *symbols) optionsMessage(name string) *definition {
	pkg := t.packages[member{t.packages[member{t.root, "google"}], "protobuf"}]
	if d := t.types[member{pkg, name}]; d.kind == kindMessage {
		return d
	}
	return nil
}

// extendedField is a field number of a message. The message has its name here, because several files may declare it.
type extendedField struct {
	pkg, message string
	number       int32
}

func extendedFieldOf(m *definition, number int32) extendedField {
	return extendedField{pkg: m.file.pkg, message: m.name, number: number}
}

// entryOf returns the message for the entries of a map.
func entryOf(f *field, in *file) *definition {
	fields := []*field{{name: "key", number: 1, typ: typeName{name: f.keyType}}, {name: "value", number: 2, typ: f.typ}}
	return &definition{kind: kindMessage, isMapEntry: true, file: in, fields: fields, byNumber: fields}
}

// optionDecoder turns encodedOptions into options.
type optionDecoder struct {
	extensions map[extendedField]*extension
	budget     *document.Budget
	isPartial  bool // a field could not be decoded
	err        error
}

// decodeOptions decodes the options of the files that were sent as descriptors.
func decodeOptions(files []*file, t *symbols, budget *document.Budget) error {
	d := optionDecoder{extensions: map[extendedField]*extension{}, budget: budget}
	for _, e := range t.extensions {
		if m := e.extendee.target; m != nil {
			key := extendedFieldOf(m, e.number)
			if other := d.extensions[key]; other == nil || e.fullName < other.fullName { // the result must not depend on the map's order
				d.extensions[key] = e
			}
		}
	}
	for _, f := range files {
		d.isPartial = false
		for _, e := range f.encoded {
			m := t.optionsMessage(e.message)
			if m == nil {
				return errNoDescriptor
			}
			options := slices.DeleteFunc(d.decodeMessage(m, e.data, 1), func(o *option) bool { return o.is("map_entry") })
			if e.message == "FileOptions" || e.message == "FieldOptions" {
				sortAsDeclared(options, builtInOptions(e.message))
			}
			*e.list = append(*e.list, options...)
		}
		f.encoded, f.hasNoText = nil, f.hasNoText || d.isPartial
	}
	return d.err
}

// builtInOptions returns a message of the built-in descriptor.proto.
func builtInOptions(name string) *definition {
	files := builtInFiles()
	types := files[slices.IndexFunc(files, func(f *file) bool { return f.name == "google/protobuf/descriptor.proto" })].body.types
	return types[slices.IndexFunc(types, func(d *definition) bool { return d.name == name })]
}

// sortAsDeclared puts the standard options first, in the order of descriptor.proto. Confluent's serializer for Java writes
// them in that order, so a descriptor and its text have the same canonical form.
func sortAsDeclared(options []*option, m *definition) {
	index := func(o *option) uint {
		return uint(slices.IndexFunc(m.fields, func(f *field) bool { return o.is(f.name) })) // -1 becomes the highest
	}
	slices.SortStableFunc(options, func(a, b *option) int { return cmp.Compare(index(a), index(b)) })
}

// decodeMessage returns one option for each value in data.
func (d *optionDecoder) decodeMessage(m *definition, data []byte, depth int) (options []*option) {
	for number, v := range wireFields(data, func() { d.isPartial = true }) {
		var o option
		f := m.fieldWithNumber(int32(number))
		if f != nil {
			o.name = f.name
		} else if e := d.extensions[extendedFieldOf(m, int32(number))]; e != nil {
			f, o.name, o.isExtension = e.field, e.fullName, true
		}
		if f == nil || depth > maxNesting/2 {
			d.isPartial = true
			return options
		}
		wire := f.typ.describe().wire
		if v.wire != protowire.BytesType || wire == protowire.BytesType || f.isMap() {
			options = d.appendValue(options, o, f, m.file, v, depth)
			continue
		}
		for packed := v.bytes; len(packed) > 0; {
			v, size := consumeValue(wire, packed)
			if size < 0 {
				d.isPartial = true
				break
			}
			options, packed = d.appendValue(options, o, f, m.file, v, depth), packed[size:]
		}
	}
	return options
}

// appendValue gives o the value v of the field f, and appends it.
func (d *optionDecoder) appendValue(options []*option, o option, f *field, in *file, v wireValue, depth int) []*option {
	if d.err != nil {
		return options
	}
	switch typ, target := f.typ.describe(), f.typ.target; {
	case f.isMap():
		o.kind, o.items = valueMessage, mergeFields(d.decodeMessage(entryOf(f, in), v.bytes, depth+1))
	case v.wire != typ.wire || f.typ.isMissing():
		d.isPartial = true
	case target != nil && target.kind == kindMessage:
		o.kind, o.items = valueMessage, mergeFields(d.decodeMessage(target, v.bytes, depth+1))
		o.isSingular = !f.isRepeated()
	case target != nil && target.fieldWithNumber(int32(v.number)) != nil:
		o.text = target.fieldWithNumber(int32(v.number)).name
	case typ.wire == protowire.BytesType:
		o.kind, o.text = valueString, string(v.bytes)
	default:
		o.text = formatScalar(f.typ.name, v.number)
	}
	// Two bytes can stand for a long name.
	overBudget := d.budget.Spend(optionBytes + nameFactor*(len(o.name)+len(o.text)))
	d.err = cmp.Or(d.err, overBudget)
	return append(options, new(o))
}

func formatScalar(typ string, n uint64) string {
	switch typ {
	case "bool":
		return strconv.FormatBool(n != 0)
	case "float":
		return formatFloat(float64(math.Float32frombits(uint32(n))), 32)
	case "double":
		return formatFloat(math.Float64frombits(n), 64)
	case "uint32", "uint64", "fixed32", "fixed64":
		return strconv.FormatUint(n, 10)
	case "sint32", "sint64":
		return strconv.FormatInt(protowire.DecodeZigZag(n), 10)
	case "int64", "sfixed64":
		return strconv.FormatInt(int64(n), 10)
	}
	return strconv.Itoa(int(int32(n)))
}

// parseScalar is the reverse of formatScalar.
func parseScalar(typ, text string) (n uint64, ok bool) {
	switch typ {
	case "bool":
		b, err := strconv.ParseBool(text)
		return protowire.EncodeBool(b), err == nil
	case "float":
		x, err := strconv.ParseFloat(text, 32)
		return uint64(math.Float32bits(float32(x))), err == nil
	case "double":
		x, err := strconv.ParseFloat(text, 64)
		return math.Float64bits(x), err == nil
	case "uint32", "uint64", "fixed32", "fixed64":
		n, err := strconv.ParseUint(text, 10, 64)
		return n, err == nil
	}
	i, err := strconv.ParseInt(text, 10, 64)
	if typ == "sint32" || typ == "sint64" {
		return protowire.EncodeZigZag(i), err == nil
	}
	return uint64(i), err == nil
}

// fieldNamed returns the field of a message or the value of an enum; nil if there is none.
func (w *descriptorWriter) fieldNamed(d *definition, name string) *field {
	if len(d.fields) <= 32 {
		if i := slices.IndexFunc(d.fields, func(f *field) bool { return f.name == name }); i >= 0 {
			return d.fields[i]
		}
		return nil
	}
	if w.fieldsByName[d] == nil {
		w.fieldsByName[d] = make(map[string]*field, len(d.fields))
		for _, f := range d.fields {
			w.fieldsByName[d][f.name] = f
		}
	}
	return w.fieldsByName[d][name]
}

// writeOptionFields writes options as the fields of the message m. It leaves out those that are not declared or do not fit
// their declaration, because the binary format has no place for them.
func (w *descriptorWriter) writeOptionFields(options []*option, m, scope *definition) {
	for _, o := range options {
		var f *field
		if !o.isExtension {
			f = w.fieldNamed(m, o.name)
		} else if e := w.symbols.extensionOf(o, scope); e != nil && e.extendee.target != nil && extendedFieldOf(e.extendee.target, 0) == extendedFieldOf(m, 0) {
			f = e.field
		}
		if f == nil || f.isGroup || f.typ.isMissing() || f.number < 1 {
			continue
		}
		if o.kind != valueList {
			w.writeOptionValue(o, f, scope)
			continue
		}
		for _, item := range o.items {
			w.writeOptionValue(item, f, scope)
		}
	}
}

func (w *descriptorWriter) writeOptionValue(o *option, f *field, scope *definition) {
	number, typ, target := protowire.Number(f.number), f.typ.describe(), f.typ.target
	if f.isMap() {
		target = entryOf(f, scope.file)
	}
	switch isMessage := target != nil && target.kind == kindMessage; {
	case isMessage != (o.kind == valueMessage):
	case isMessage:
		start := w.begin(number)
		w.writeOptionFields(o.items, target, scope)
		w.end(start)
	case typ.wire == protowire.BytesType:
		w.writeString(number, o.text)
	case target != nil && w.fieldNamed(target, o.text) != nil:
		w.writeNumber(number, w.fieldNamed(target, o.text).number)
	default:
		n, ok := parseScalar(f.typ.name, o.text)
		if !ok {
			return
		}
		w.data = protowire.AppendTag(w.data, number, typ.wire)
		switch typ.wire {
		case protowire.Fixed32Type:
			w.data = protowire.AppendFixed32(w.data, uint32(n))
		case protowire.Fixed64Type:
			w.data = protowire.AppendFixed64(w.data, n)
		default:
			w.data = protowire.AppendVarint(w.data, n)
		}
	}
}

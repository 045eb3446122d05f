package protobuf

import (
	"cmp"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// printer writes a file as text, in the layout of Confluent's registry and without comments.
//
// Invariant: a printed text is printed as itself if it is parsed and printed again without normalize. Schema.CanonicalForm
// relies on that.
type printer struct {
	out     io.Writer // never fails
	symbols *symbols
	// normalize writes the full names of types and sorts what has no order. Messages keep their order, because records name
	// their message by its index.
	normalize        bool
	ignoreExtensions bool // leaves out extensions, and custom options other than Confluent's

	file  *file
	line  []byte
	depth int
}

// maxIndent limits the levels of indentation, and with that the size of the text.
const maxIndent = 8

func (p *printer) write(parts ...string) {
	if len(p.line) == 0 {
		p.line = append(p.line, "                "[:2*min(p.depth, maxIndent)]...)
	}
	for _, part := range parts {
		p.line = append(p.line, part...)
	}
}

func (p *printer) endLine(parts ...string) {
	if len(parts) > 0 {
		p.write(parts...)
	}
	p.line = append(p.line, '\n')
	_, _ = p.out.Write(p.line)
	p.line = p.line[:0]
}

func (p *printer) writeNumber(n int32) { p.line = strconv.AppendInt(p.line, int64(n), 10) }

func (p *printer) writeString(text string) {
	p.write(`"`)
	p.line = append(appendEscaped(p.line, text, utf8.ValidString(text)), '"')
}

func (p *printer) writeType(t typeName) {
	if !p.normalize || t.target == nil {
		p.write(t.name)
		return
	}
	p.write()
	p.line = t.target.appendFullName(p.line)
}

// section begins a group of declarations, if it has any. The first one in a block ends the line with the opening brace.
func (p *printer) section(count int) {
	if count > 0 {
		p.endLine()
	}
}

func (p *printer) openBlock(head ...string) {
	p.write(head...)
	p.write(" {")
	p.depth++
}

func (p *printer) closeBlock() {
	p.depth--
	p.endLine("}")
}

// ordered returns a list as it is, or sorted for the normal form.
func ordered[T any](p *printer, list []T, compare func(a, b T) int) []T {
	if !p.normalize {
		return list
	}
	return sorted(list, compare)
}

func (p *printer) printFile(f *file) {
	p.file = f
	if f.syntax == editions {
		p.endLine(`edition = "`, strings.TrimPrefix(f.edition.String(), "EDITION_"), `";`)
	} else {
		p.endLine(`syntax = "`, cmp.Or(f.syntax, proto2), `";`)
	}
	if f.pkg != "" {
		p.endLine("package ", f.pkg, ";")
	}
	imports := sorted(f.imports, func(a, b fileImport) int {
		if isOption := a.modifier == "option"; isOption != (b.modifier == "option") { // protoc wants these last
			if isOption {
				return 1
			}
			return -1
		}
		if a.modifier != b.modifier || !p.normalize {
			return strings.Compare(a.modifier, b.modifier)
		}
		return strings.Compare(a.path, b.path)
	})
	p.section(len(imports))
	for i, imported := range imports {
		if i > 0 && imported == imports[i-1] {
			continue
		}
		p.write("import ")
		if imported.modifier != "" {
			p.write(imported.modifier, " ")
		}
		p.writeString(imported.path)
		p.endLine(";")
	}
	p.printOptions(f.body.options, f.body)
	p.printTypes(f.body, nil)
	p.printExtends(f.body)
	p.section(len(f.services))
	for _, s := range f.services {
		p.printService(s)
	}
}

// explicitEntries returns the map fields of m that must be written as repeated fields, with their entries. These are the
// entries that come before another message, whose index would change without them. The normal form has none, and
// Confluent's serializer for Java counts without them when it normalizes.
func (p *printer) explicitEntries(m *definition) (explicit map[*field]*definition) {
	follows := false
	for _, d := range slices.Backward(m.types) {
		if d.entryOf == nil {
			follows = follows || (d.kind == kindMessage && !d.isGroup)
		} else if follows && !p.normalize {
			if explicit == nil {
				explicit = map[*field]*definition{}
			}
			explicit[d.entryOf] = d
		}
	}
	return explicit
}

func (p *printer) printTypes(in *definition, explicit map[*field]*definition) {
	isPrinted := func(d *definition) bool { return !d.isGroup && (d.entryOf == nil || explicit[d.entryOf] != nil) }
	if slices.ContainsFunc(in.types, isPrinted) {
		p.endLine()
	}
	for _, d := range in.types {
		if d.kind == kindMessage && isPrinted(d) {
			p.openBlock(d.visibility.prefix(), "message ", d.name)
			p.printMessageBody(d)
		}
	}
	for _, d := range in.types {
		if d.kind == kindEnum {
			p.printEnum(d)
		}
	}
}

func (p *printer) printMessageBody(m *definition) {
	p.printReserved(m, maxFieldNumber)
	p.printOptions(m.options, m)
	if m.isMapEntry {
		p.endLine()
		p.endLine("option map_entry = true;")
	}
	fields, explicit := m.fields, p.explicitEntries(m)
	if p.normalize {
		fields = m.byNumber
	}
	if slices.ContainsFunc(fields, func(f *field) bool { return f.oneof == nil }) {
		p.endLine()
	}
	var oneofs []*oneof
	choices := map[*oneof][]*field{}
	for _, f := range fields {
		if f.oneof == nil {
			p.printField(f, m, explicit[f])
			continue
		}
		if choices[f.oneof] == nil {
			oneofs = append(oneofs, f.oneof)
		}
		choices[f.oneof] = append(choices[f.oneof], f)
	}
	p.section(len(oneofs))
	for _, o := range oneofs {
		p.openBlock("oneof ", o.name)
		p.printOptions(o.options, m)
		p.endLine()
		for _, f := range choices[o] {
			p.printField(f, m, nil)
		}
		p.closeBlock()
	}
	p.printExtensionRanges(m)
	p.printExtends(m)
	p.printTypes(m, explicit)
	p.closeBlock()
}

// printField writes a map as a repeated field of the type entry, unless that is nil.
func (p *printer) printField(f *field, in, entry *definition) {
	if f.label != noLabel {
		p.write(labelNames[f.label], " ")
	}
	switch {
	case f.isGroup:
		p.write("group ", f.typ.name)
	case entry != nil:
		p.write("repeated ", entry.name, " ", f.name)
	case f.isMap():
		p.write("map<", f.keyType, ", ")
		p.writeType(f.typ)
		p.write("> ", f.name)
	default:
		p.writeType(f.typ)
		p.write(" ", f.name)
	}
	p.write(" = ")
	p.writeNumber(f.number)
	p.writeOptionList(f.options, in, f.name)
	if f.isGroup {
		p.openBlock()
		p.printMessageBody(f.typ.target)
	} else {
		p.endLine(";")
	}
}

func compareRanges(a, b numberRange) int {
	return cmp.Or(cmp.Compare(a.first, b.first), cmp.Compare(a.last, b.last))
}

func (p *printer) writeRange(r numberRange, highest int32) {
	p.writeNumber(r.first)
	switch r.last {
	case r.first:
	case highest:
		p.write(" to max")
	default:
		p.write(" to ")
		p.writeNumber(r.last)
	}
}

func (p *printer) printReserved(d *definition, highest int32) {
	p.section(len(d.reserved) + len(d.reservedNames))
	for _, r := range ordered(p, d.reserved, compareRanges) {
		p.write("reserved ")
		p.writeRange(r, highest)
		p.endLine(";")
	}
	for _, name := range ordered(p, d.reservedNames, strings.Compare) {
		p.write("reserved ")
		if p.file.syntax == editions && isIdentifier(name) {
			p.write(name)
		} else {
			p.writeString(name)
		}
		p.endLine(";")
	}
}

func (p *printer) printExtensionRanges(m *definition) {
	if p.ignoreExtensions {
		return
	}
	p.section(len(m.extensionRanges))
	for _, r := range ordered(p, m.extensionRanges, compareRanges) {
		p.write("extensions ")
		p.writeRange(r, maxFieldNumber)
		p.writeOptionList(r.options, m, "")
		p.endLine(";")
	}
}

// printExtends writes one block for each message that is extended.
func (p *printer) printExtends(in *definition) {
	if p.ignoreExtensions || len(in.extends) == 0 {
		return
	}
	var extendees []typeName
	fields := map[typeName][]*field{}
	for _, e := range in.extends {
		key := typeName{name: e.extendee.name}
		if p.normalize && e.extendee.target != nil {
			key = typeName{target: e.extendee.target}
		}
		if fields[key] == nil && len(e.fields) > 0 {
			extendees = append(extendees, key)
		}
		fields[key] = append(fields[key], e.fields...)
	}
	p.section(len(extendees))
	for _, extendee := range extendees {
		p.write("extend ")
		p.writeType(extendee)
		p.openBlock()
		p.endLine()
		for _, f := range ordered(p, fields[extendee], compareNumbers) {
			p.printField(f, in, nil)
		}
		p.closeBlock()
	}
}

func (p *printer) printEnum(e *definition) {
	p.openBlock(e.visibility.prefix(), "enum ", e.name)
	if len(e.reserved)+len(e.reservedNames) == 0 {
		p.endLine()
	}
	p.printReserved(e, math.MaxInt32)
	p.printOptionLines(p.selectOptions(e.options, e))
	for _, v := range ordered(p, e.fields, compareNumbers) {
		p.write(v.name, " = ")
		p.writeNumber(v.number)
		p.writeOptionList(v.options, e, "")
		p.endLine(";")
	}
	p.closeBlock()
}

func (p *printer) printService(s *service) {
	p.openBlock("service ", s.name)
	p.printOptions(s.options, p.file.body)
	p.section(len(s.methods))
	for _, m := range s.methods {
		p.write("rpc ", m.name)
		p.writeMethodType(m.input, m.streamsInput)
		p.write(" returns")
		p.writeMethodType(m.output, m.streamsOutput)
		if options := p.selectOptions(m.options, p.file.body); len(options) > 0 {
			p.openBlock()
			p.endLine()
			p.printOptionLines(options)
			p.depth--
			p.write("}")
		}
		p.endLine(";")
	}
	p.closeBlock()
}

func (p *printer) writeMethodType(t typeName, streams bool) {
	p.write(" (")
	if streams {
		p.write("stream ")
	}
	p.writeType(t)
	p.write(")")
}

// selectOptions returns the options that are printed, in their order.
func (p *printer) selectOptions(options []*option, scope *definition) []*option {
	if p.ignoreExtensions {
		options = slices.DeleteFunc(slices.Clone(options), func(o *option) bool {
			return o.isExtension && !strings.HasPrefix(strings.TrimPrefix(o.name, "."), "confluent.")
		})
	}
	if p.normalize {
		return p.symbols.normalizeOptions(options, scope)
	}
	return options
}

func (p *printer) printOptions(options []*option, scope *definition) {
	options = p.selectOptions(options, scope)
	p.section(len(options))
	p.printOptionLines(options)
}

func (p *printer) printOptionLines(options []*option) {
	for _, o := range options {
		p.write("option ")
		p.writeOption(o)
		p.endLine(";")
	}
}

// writeOptionList writes options in square brackets. It leaves out a json_name that is the default for fieldName, because
// only some generators write it.
func (p *printer) writeOptionList(options []*option, scope *definition, fieldName string) {
	rank := func(o *option) int { return slices.IndexFunc([]string{"default", "json_name"}, o.is) }
	options = sorted(p.selectOptions(options, scope), func(a, b *option) int { return rank(a) - rank(b) })
	if len(options) > 0 && fieldName != "" {
		name := jsonName(fieldName)
		for len(options) > 0 && options[len(options)-1].is("json_name") && options[len(options)-1].text == name {
			options = options[:len(options)-1]
		}
	}
	switch len(options) {
	case 0:
	case 1:
		p.write(" [")
		p.writeOption(options[0])
		p.write("]")
	default:
		p.writeItems(" [", options, p.writeOption, "]")
	}
}

func (p *printer) writeItems(opening string, items []*option, writeItem func(*option), closing string) {
	p.endLine(opening)
	p.depth++
	for i, item := range items {
		writeItem(item)
		if i < len(items)-1 {
			p.write(",")
		}
		p.endLine()
	}
	p.depth--
	p.write(closing)
}

func (p *printer) writeOption(o *option) {
	if o.isExtension {
		p.write("(", o.name, ")")
	} else {
		p.write(o.name)
	}
	if o.isPath {
		p.write(".")
		p.writeOption(o.items[0])
		return
	}
	p.write(" = ")
	p.writeValue(o)
}

func (p *printer) writeValue(o *option) {
	switch o.kind {
	case valueWord:
		p.write(o.text)
	case valueString:
		p.writeString(o.text)
	case valueList:
		p.writeItems("[", o.items, p.writeValue, "]")
	case valueMessage:
		p.writeItems("{", o.items, p.writeValueField, "}")
	}
}

func (p *printer) writeValueField(o *option) {
	if o.isExtension {
		p.write("[", strings.TrimPrefix(o.name, "."), "]: ")
	} else {
		p.write(o.name, ": ")
	}
	p.writeValue(o)
}

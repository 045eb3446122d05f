package protobuf

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

// parser reads the text of a .proto file. It checks only the grammar; checkFile has the other rules for new schemas.
type parser struct {
	lexer
	budget *document.Budget
	file   *file
	depth  int
}

func parseText(name, text string, budget *document.Budget) (*file, error) {
	p := parser{lexer: lexer{name: name, text: strings.TrimPrefix(text, "\ufeff")}, budget: budget, file: newFile(name)}
	for p.next(); p.kind != tokenEnd; {
		p.parseTopLevel()
	}
	if p.hidesLines {
		p.file.lineEndsErr = fmt.Errorf("%.200s: %w", name, errHiddenLines)
	}
	if p.err != nil {
		return p.file, cmp.Or(p.file.lineEndsErr, p.err)
	}
	return p.file, nil
}

func (p *parser) spend(bytes int) {
	if err := p.budget.Spend(bytes); err != nil {
		p.fail("%w", err)
	}
}

// enter begins a level of nesting. The caller ends it with leave.
func (p *parser) enter() {
	p.depth++
	if p.depth > 2*maxNesting {
		p.fail("brackets are nested more than %d levels deep", 2*maxNesting)
	}
}

func (p *parser) leave() { p.depth-- }

func (p *parser) parseTopLevel() {
	switch f := p.file; {
	case p.accept(";"):
	case p.token == "syntax" || p.token == "edition":
		p.parseSyntax()
	case p.accept("package"):
		if f.pkg != "" {
			p.fail("the file has two packages")
		}
		f.pkg = p.dottedName(p.word("the name of the package"))
		p.expect(";")
	case p.accept("import"):
		p.spend(rangeBytes)
		var i fileImport
		if p.token == "public" || p.token == "weak" || (p.token == "option" && p.isEdition2024()) {
			i.modifier = p.next()
		}
		i.path = p.stringValue()
		f.imports = append(f.imports, i)
		p.expect(";")
	case p.accept("service"):
		p.parseService()
	case !p.parseDeclaration(f.body):
		p.failExpected("a declaration")
	}
}

func (p *parser) parseSyntax() {
	if f := p.file; f.syntax != "" || f.pkg != "" || len(f.body.types) > 0 {
		p.fail("%s must be the first declaration", p.token)
	}
	keyword := p.next()
	p.expect("=")
	switch value := p.stringValue(); {
	case keyword == "syntax" && (value == proto2 || value == proto3):
		p.file.syntax = value
	case keyword == "edition" && knownEditions[value] != 0:
		p.file.syntax, p.file.edition = editions, knownEditions[value]
	default:
		p.fail("the %s %.100q is not supported", keyword, value)
	}
	p.expect(";")
}

func (p *parser) isEdition2024() bool { return p.file.edition >= descriptorpb.Edition_EDITION_2024 }

// parseDeclaration reads a declaration that both files and messages can have. It reports false if none begins here.
func (p *parser) parseDeclaration(in *definition) bool {
	if i := slices.Index(visibilityNames[:], p.token); i > 0 && p.isEdition2024() { // before that edition, the words can name types
		p.next()
		if p.token != "message" && p.token != "enum" {
			p.failExpected("message or enum")
			return true
		}
		index := len(in.types)
		p.parseDeclaration(in)
		in.types[index].visibility = visibility(i)
		return true
	}
	switch {
	case p.accept("option"):
		p.parseOptionStatement(&in.options)
	case p.accept("message"):
		p.parseMessageBody(p.addDefinition(in, kindMessage, p.declaredName("the name of the message")))
	case p.accept("enum"):
		p.parseEnumBody(p.addDefinition(in, kindEnum, p.declaredName("the name of the enum")))
	case p.accept("extend"):
		p.spend(rangeBytes)
		e := &extend{extendee: p.parseTypeName()}
		for p.expect("{"); p.until("}"); {
			if !p.accept(";") {
				e.fields = append(e.fields, p.parseField(in))
			}
		}
		in.extends = append(in.extends, e)
	default:
		return false
	}
	return true
}

func (p *parser) addDefinition(in *definition, kind definitionKind, name string) *definition {
	p.spend(definitionBytes)
	d := &definition{kind: kind, name: name, parent: in, file: p.file}
	in.types = append(in.types, d)
	return d
}

func (p *parser) parseMessageBody(m *definition) {
	p.enter()
	if p.depth > maxNesting {
		p.fail("messages are nested more than %d levels deep", maxNesting)
	}
	defer p.leave()
	for p.expect("{"); p.until("}"); {
		switch {
		case p.accept(";") || p.parseDeclaration(m):
		case p.accept("reserved"):
			p.parseReserved(m, maxFieldNumber)
		case p.accept("extensions"):
			p.parseExtensionRanges(m)
		case p.accept("oneof"):
			p.parseOneof(m)
		default:
			m.fields = append(m.fields, p.parseField(m))
		}
	}
	m.options = slices.DeleteFunc(m.options, func(o *option) bool {
		m.isMapEntry = m.isMapEntry || (o.is("map_entry") && o.text == "true")
		return o.is("map_entry")
	})
	m.finish()
}

func (p *parser) parseTypeName() typeName { return typeName{name: p.dottedName(p.word("a type"))} }

// parseField reads a field. The message of a group is added to the definition in.
func (p *parser) parseField(in *definition) *field {
	p.spend(fieldBytes)
	f := new(field)
	if i := slices.Index(labelNames[:], p.token); i > 0 {
		f.label = label(i)
		p.next()
	}
	if f.typ = p.parseTypeName(); f.typ.name == "map" && p.accept("<") {
		f.label, f.keyType = noLabel, p.word("the type of the keys")
		p.expect(",")
		f.typ = p.parseTypeName()
		p.expect(">")
	}
	f.name = p.declaredName("the name of the field")
	p.expect("=")
	f.number = p.integer()
	f.options = p.parseOptionList()
	if f.typ.name != "group" || f.isMap() || p.token != "{" {
		p.expect(";")
		return f
	}
	group := p.addDefinition(in, kindMessage, f.name)
	group.isGroup, f.isGroup = true, true
	f.name, f.typ = strings.ToLower(f.name), typeName{f.name, group}
	p.parseMessageBody(group)
	return f
}

func (p *parser) parseOneof(m *definition) {
	p.spend(rangeBytes)
	o := &oneof{name: p.declaredName("the name of the oneof")}
	for p.expect("{"); p.until("}"); {
		switch {
		case p.accept(";"):
		case p.accept("option"):
			p.parseOptionStatement(&o.options)
		default:
			f := p.parseField(m)
			f.oneof = o
			if f.label != noLabel || f.isMap() {
				p.fail("the field %.100s is in a oneof, so it cannot have a label or be a map", f.name)
			}
			m.fields = append(m.fields, f)
		}
	}
}

func (p *parser) parseEnumBody(e *definition) {
	for p.expect("{"); p.until("}"); {
		if p.accept(";") {
			continue
		}
		switch name := p.declaredName("the name of a value"); {
		case name == "option" && p.token != "=":
			p.parseOptionStatement(&e.options)
		case name == "reserved" && p.token != "=":
			p.parseReserved(e, math.MaxInt32)
		default:
			p.spend(fieldBytes)
			p.expect("=")
			e.fields = append(e.fields, &field{name: name, number: p.integer(), options: p.parseOptionList()})
			p.expect(";")
		}
	}
	e.finish()
}

// parseReserved reads the rest of a statement "reserved". highest is the number that max stands for.
func (p *parser) parseReserved(d *definition, highest int32) {
	for more := true; more; more = p.accept(",") {
		p.spend(rangeBytes)
		switch {
		case p.kind == tokenString:
			d.reservedNames = append(d.reservedNames, p.stringValue())
		case isIdentifier(p.token):
			d.reservedNames = append(d.reservedNames, p.next())
		default:
			d.reserved = append(d.reserved, p.parseRange(highest))
		}
	}
	p.expect(";")
}

func (p *parser) parseRange(highest int32) numberRange {
	r := numberRange{first: p.integer()}
	switch {
	case !p.accept("to"):
		r.last = r.first
	case p.accept("max"):
		r.last = highest
	default:
		r.last = p.integer()
	}
	return r
}

func (p *parser) parseExtensionRanges(m *definition) {
	first := len(m.extensionRanges)
	for more := true; more; more = p.accept(",") {
		p.spend(rangeBytes)
		m.extensionRanges = append(m.extensionRanges, p.parseRange(maxFieldNumber))
	}
	start := p.pos
	options := p.parseOptionList()
	size := p.pos - start
	for i := first; i < len(m.extensionRanges) && options != nil; i++ {
		p.spend(size * optionBytes / 4) // each range is printed with all the options
		m.extensionRanges[i].options = options
	}
	p.expect(";")
}

func (p *parser) parseService() {
	p.spend(rangeBytes)
	s := &service{name: p.declaredName("the name of the service")}
	for p.expect("{"); p.until("}"); {
		switch {
		case p.accept(";"):
		case p.accept("option"):
			p.parseOptionStatement(&s.options)
		default:
			p.expect("rpc")
			s.methods = append(s.methods, p.parseMethod())
		}
	}
	p.file.services = append(p.file.services, s)
}

func (p *parser) parseMethod() *method {
	p.spend(rangeBytes)
	m := &method{name: p.declaredName("the name of the method")}
	m.input, m.streamsInput = p.parseMethodType()
	p.expect("returns")
	m.output, m.streamsOutput = p.parseMethodType()
	if p.accept(";") {
		return m
	}
	for p.expect("{"); p.until("}"); {
		if !p.accept(";") {
			p.expect("option")
			p.parseOptionStatement(&m.options)
		}
	}
	return m
}

func (p *parser) parseMethodType() (t typeName, streams bool) {
	p.expect("(")
	streams = p.accept("stream")
	t = p.parseTypeName()
	p.expect(")")
	return t, streams
}

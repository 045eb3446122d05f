package protobuf

import (
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
)

// AsText returns a schema as the text of a .proto file, which all clients can read. A base64 FileDescriptorProto is returned
// unchanged if it uses features that the printer does not support: custom options, groups or editions. AsText does not
// validate the result; Parse does.
func AsText(schema string) string {
	file, _, err := new(tokenBudget).decodeBase64Descriptor(fileName, schema)
	if err != nil || file == nil || checkNames(file) != nil {
		return schema
	}
	var p printer
	if p.printFile(file); p.failed {
		return schema
	}
	return p.String()
}

// printer writes a descriptor as a text that is parsed to the same descriptor.
type printer struct {
	strings.Builder
	depth    int
	isProto3 bool
	failed   bool
}

func (p *printer) printLine(format string, args ...any) {
	p.WriteString(strings.Repeat("  ", p.depth))
	fmt.Fprintf(p, format+"\n", args...)
}

func (p *printer) printBlock(head string, options proto.Message, body func()) {
	p.printLine("%s {", head)
	p.depth++
	p.optionLines(options)
	body()
	p.depth--
	p.printLine("}")
}

func quoted(text string) string {
	var b strings.Builder
	for _, c := range []byte(text) {
		if c < ' ' || c > '~' || c == '"' || c == '\\' {
			fmt.Fprintf(&b, `\%03o`, c)
		} else {
			b.WriteByte(c)
		}
	}
	return `"` + b.String() + `"`
}

// options returns each option as "name = value", sorted. options may be a nil pointer.
func (p *printer) options(options proto.Message) (list []string) {
	if options == nil {
		return nil
	}
	m := options.ProtoReflect()
	p.failed = p.failed || len(m.GetUnknown()) > 0
	m.Range(func(fd protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case fd.IsList() || fd.IsExtension() || fd.Message() != nil:
			p.failed = true
		case fd.Kind() == protoreflect.StringKind:
			list = append(list, fmt.Sprint(fd.Name(), " = ", quoted(v.String())))
		case fd.Enum() != nil && fd.Enum().Values().ByNumber(v.Enum()) != nil:
			list = append(list, fmt.Sprint(fd.Name(), " = ", fd.Enum().Values().ByNumber(v.Enum()).Name()))
		default:
			list = append(list, fmt.Sprint(fd.Name(), " = ", v.Interface()))
		}
		return true
	})
	slices.Sort(list)
	return list
}

func (p *printer) optionLines(options proto.Message) {
	for _, option := range p.options(options) {
		p.printLine("option %s;", option)
	}
}

func bracketed(options []string) string {
	if len(options) == 0 {
		return ""
	}
	return " [" + strings.Join(options, ", ") + "]"
}

func (p *printer) printFile(f *descriptorpb.FileDescriptorProto) {
	p.isProto3 = f.GetSyntax() == "proto3"
	if p.failed = !p.isProto3 && f.GetSyntax() != "" && f.GetSyntax() != "proto2" || len(f.WeakDependency) > 0 || len(f.PublicDependency) > 100; p.failed {
		return
	}
	if p.isProto3 {
		p.printLine(`syntax = "proto3";`)
	} else {
		p.printLine(`syntax = "proto2";`)
	}
	if f.GetPackage() != "" {
		p.printLine("package %s;", f.GetPackage())
	}
	for i, path := range f.Dependency {
		if slices.Contains(f.PublicDependency, int32(i)) {
			p.printLine("import public %s;", quoted(path))
		} else {
			p.printLine("import %s;", quoted(path))
		}
	}
	p.optionLines(f.Options)
	for _, m := range f.MessageType {
		p.printMessage(m)
	}
	p.printEnums(f.EnumType)
	p.printExtensions(f.Extension)
	for _, s := range f.Service {
		p.printBlock("service "+s.GetName(), s.Options, func() {
			stream := map[bool]string{true: "stream "}
			for _, m := range s.Method {
				p.printBlock(fmt.Sprintf("rpc %s(%s%s) returns (%s%s)", m.GetName(), stream[m.GetClientStreaming()], m.GetInputType(),
					stream[m.GetServerStreaming()], m.GetOutputType()), m.Options, func() {})
			}
		})
	}
}

// printMessage writes a message. Nested messages must keep their order, because serialized data refers to them by index. A map
// field implicitly defines a nested message too.
func (p *printer) printMessage(m *message) {
	entries := map[string]int{}
	for i, inner := range m.NestedType {
		if inner.GetOptions().GetMapEntry() && len(inner.Field) == 2 {
			entries[inner.GetName()] = i
		}
	}
	p.printBlock("message "+m.GetName(), m.Options, func() {
		next := 0 // index of the first nested message that has not been written yet
		nestedBefore := func(end int) {
			for ; next < end; next++ {
				p.failed = p.failed || m.NestedType[next].GetOptions().GetMapEntry()
				p.printMessage(m.NestedType[next])
			}
		}
		for rest := m.Field; len(rest) > 0; {
			f, typeName := rest[0], rest[0].GetTypeName()
			outer, local := typeName[:max(0, strings.LastIndexByte(typeName, '.'))], typeName[strings.LastIndexByte(typeName, '.')+1:]
			if i, isMap := entries[local]; isMap && i >= next && strings.HasSuffix(outer, "."+m.GetName()) {
				nestedBefore(i)
				p.printField(f, fmt.Sprintf("map<%s, %s>", p.typeOf(m.NestedType[i].Field[0]), p.typeOf(m.NestedType[i].Field[1])))
				next, rest = i+1, rest[1:]
			} else if isInRealOneof(f) {
				rest = p.printOneof(m, rest)
			} else {
				p.printField(f, p.labelOf(f)+p.typeOf(f))
				rest = rest[1:]
			}
		}
		nestedBefore(len(m.NestedType))
		p.printEnums(m.EnumType)
		p.printExtensions(m.Extension)
		for _, r := range m.ExtensionRange {
			p.printLine("extensions %d to %d%s;", r.GetStart(), r.GetEnd()-1, bracketed(p.options(r.Options)))
		}
		for _, r := range m.ReservedRange {
			p.printLine("reserved %d to %d;", r.GetStart(), r.GetEnd()-1)
		}
		p.reservedNames(m.ReservedName)
	})
}

// printOneof writes the oneof that fields[0] belongs to, and returns the remaining fields.
func (p *printer) printOneof(m *message, fields []*field) []*field {
	i := fields[0].GetOneofIndex()
	if i < 0 || int(i) >= len(m.OneofDecl) {
		p.failed = true
		return nil
	}
	p.printBlock("oneof "+m.OneofDecl[i].GetName(), m.OneofDecl[i].Options, func() {
		for ; len(fields) > 0 && isInRealOneof(fields[0]) && fields[0].GetOneofIndex() == i; fields = fields[1:] {
			p.printField(fields[0], p.typeOf(fields[0]))
		}
	})
	// If the fields of a oneof are not adjacent, its name is repeated for each run of them, so the output needs a limit.
	if p.Len() > maxFullNames {
		p.failed = true
		return nil
	}
	return fields
}

func (p *printer) labelOf(f *field) string {
	if p.isProto3 && f.GetLabel() == descriptorpb.FieldDescriptorProto_LABEL_OPTIONAL && !f.GetProto3Optional() {
		return ""
	}
	return strings.ToLower(strings.TrimPrefix(f.GetLabel().String(), "LABEL_")) + " "
}

func (p *printer) typeOf(f *field) string {
	p.failed = p.failed || f.GetType() == descriptorpb.FieldDescriptorProto_TYPE_GROUP
	if f.GetTypeName() != "" {
		return f.GetTypeName()
	}
	return strings.ToLower(strings.TrimPrefix(f.GetType().String(), "TYPE_"))
}

func (p *printer) printField(f *field, kind string) {
	options := p.options(f.Options)
	if f.JsonName != nil && f.GetJsonName() != jsonName(f.GetName()) {
		options = append(options, "json_name = "+quoted(f.GetJsonName()))
	}
	if f.DefaultValue != nil {
		value := f.GetDefaultValue()
		switch f.GetType() {
		case descriptorpb.FieldDescriptorProto_TYPE_STRING:
			value = quoted(value)
		case descriptorpb.FieldDescriptorProto_TYPE_BYTES: // already escaped in the descriptor
			value = `"` + value + `"`
		}
		options = append(options, "default = "+value)
	}
	p.printLine("%s %s = %d%s;", kind, f.GetName(), f.GetNumber(), bracketed(options))
}

func (p *printer) printExtensions(fields []*field) {
	for _, f := range fields {
		p.printBlock("extend "+f.GetExtendee(), nil, func() { p.printField(f, p.labelOf(f)+p.typeOf(f)) })
	}
}

func (p *printer) printEnums(enums []*descriptorpb.EnumDescriptorProto) {
	for _, e := range enums {
		p.printBlock("enum "+e.GetName(), e.Options, func() {
			for _, v := range e.Value {
				p.printLine("%s = %d%s;", v.GetName(), v.GetNumber(), bracketed(p.options(v.Options)))
			}
			for _, r := range e.ReservedRange {
				p.printLine("reserved %d to %d;", r.GetStart(), r.GetEnd())
			}
			p.reservedNames(e.ReservedName)
		})
	}
}

func (p *printer) reservedNames(names []string) {
	for _, name := range names {
		p.printLine("reserved %s;", quoted(name))
	}
}

//go:build peers

package schemas

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/barnabas-broker/barnabas/internal/schema/protobuf"
)

// protoModel is a generated schema of three files. Each file imports the later ones.
type protoModel struct {
	isProto2 bool
	packages [3]string
	types    []protoType
}

var protoPaths = [3]string{"main.proto", "near.proto", "far.proto"}

type protoType struct {
	name   string
	file   int
	isEnum bool
	fields []protoField
}

type protoField struct {
	number int
	label  string
	scalar string // "" for the type with the index named
	named  int
	key    string // of a map
	oneof  string
}

var protoScalars = strings.Fields("int32 int64 uint32 uint64 bool sint32 sint64 fixed32 sfixed32 float fixed64 sfixed64 double string bytes string")

func (g *generator) oneOf(choices ...string) string { return choices[g.IntN(len(choices))] }

func (g *generator) protoField(m *protoModel, in, number int) protoField {
	f := protoField{number: number, scalar: g.oneOf(protoScalars...), label: g.oneOf("", "", "optional", "repeated"), oneof: g.oneOf("", "", "", "a", "b")}
	if g.IntN(3) == 0 {
		f.scalar, f.named = "", in+g.IntN(len(m.types)-in)
	}
	if g.IntN(8) == 0 {
		f.key = g.oneOf("string", "int32", "int64", "sint32")
	}
	return f
}

func (g *generator) protoModel() *protoModel {
	m := &protoModel{isProto2: g.IntN(4) == 0, packages: [3]string{"p", "p", "q"}, types: make([]protoType, 4)}
	for i := range m.types {
		m.types[i] = protoType{name: g.name("T"), file: []int{0, g.IntN(2), 1, 2}[i], isEnum: i > 0 && g.IntN(5) == 0}
		for number := range 1 + g.IntN(4) {
			m.types[i].fields = append(m.types[i].fields, g.protoField(m, i, number+1))
		}
	}
	return m
}

func (g *generator) changeProto(m *protoModel) {
	in := g.IntN(len(m.types))
	typ := &m.types[in]
	i := g.IntN(len(typ.fields))
	f := &typ.fields[i]
	switch g.IntN(14) {
	case 0:
		*f = g.protoField(m, in, f.number)
	case 1, 2:
		f.scalar = protoScalars[(slices.Index(protoScalars, f.scalar)+1)%len(protoScalars)]
	case 3, 4:
		f.label = g.oneOf("", "optional", "repeated", "required")
	case 5, 6, 7:
		f.oneof = g.oneOf("", "a", "b", "c")
	case 8:
		typ.fields = append(typ.fields, g.protoField(m, in, 10+len(typ.fields)))
	case 9:
		f.number += 20
	case 10:
		typ.file = g.IntN(3)
	case 11:
		m.packages[g.IntN(3)] = "r"
	case 12:
		typ.name = g.name("T")
	default:
		typ.isEnum = !typ.isEnum
	}
}

func (m *protoModel) clone() *protoModel {
	c := *m
	c.types = slices.Clone(m.types)
	for i := range c.types {
		c.types[i].fields = slices.Clone(c.types[i].fields)
	}
	return &c
}

func (m *protoModel) fieldText(f protoField) string {
	typ := cmp.Or(f.scalar, m.packages[m.types[f.named].file]+"."+m.types[f.named].name)
	switch {
	case f.oneof != "":
	case f.key != "":
		typ = fmt.Sprintf("map<%s, %s>", f.key, typ)
	case f.label == "required" && (!m.isProto2 || f.scalar == ""), f.label == "" && m.isProto2:
		typ = "optional " + typ
	default:
		typ = f.label + " " + typ
	}
	return fmt.Sprintf(" %s f%d = %[2]d;", typ, f.number)
}

func (m *protoModel) files() protoFiles {
	files := protoFiles{}
	for i, path := range protoPaths {
		text := fmt.Sprintf(`syntax = "%s"; package %s;`, map[bool]string{false: "proto3", true: "proto2"}[m.isProto2], m.packages[i])
		for _, later := range protoPaths[i+1:] {
			text += fmt.Sprintf("\nimport %q;", later)
		}
		files[path] = text
	}
	for _, typ := range m.types {
		text := fmt.Sprintf("\nenum %s { %[1]s_0 = 0; %[1]s_1 = 1; }", typ.name)
		if !typ.isEnum {
			groups := map[string]string{}
			for _, f := range typ.fields {
				groups[f.oneof] += m.fieldText(f)
			}
			text = "\nmessage " + typ.name + " {" + groups[""]
			for _, name := range []string{"a", "b", "c"} {
				if groups[name] != "" {
					text += " oneof " + name + " {" + groups[name] + " }"
				}
			}
			text += " }"
		}
		files[protoPaths[typ.file]] += text
	}
	return files
}

// protoVersion is one file as our parser and as the compiler have read it.
type protoVersion struct {
	files    protoFiles
	ours     *protobuf.Schema
	compiled protoreflect.FileDescriptor
}

// readProtoVersion reports false if the compiler rejects the file.
func readProtoVersion(t *testing.T, files protoFiles, path string) (v protoVersion, ok bool) {
	compiled, err := files.compile(t, path)
	if err != nil {
		return v, false
	}
	ours, err := protobuf.Parse(files[path], files.allImports(path, files.directImports)...)
	if err != nil {
		t.Fatalf("%s: %v", files[path], err)
	}
	return protoVersion{files: files, ours: ours, compiled: compiled[0]}, true
}

// protoPair returns a schema and a changed one, in any order.
func (g *generator) protoPair(t *testing.T) (reader, writer protoVersion) {
	for {
		before := g.protoModel()
		after := before.clone()
		for range 1 + g.IntN(3) {
			g.changeProto(after)
		}
		if g.IntN(2) == 0 {
			before, after = after, before
		}
		reader, ok := readProtoVersion(t, after.files(), protoPaths[0])
		if !ok {
			continue
		}
		if writer, ok := readProtoVersion(t, before.files(), protoPaths[0]); ok {
			return reader, writer
		}
	}
}

// No change that the check accepts loses a value. There is one exception, which Confluent's check accepts too: an optional
// string becomes required.
func TestGeneratedProtobufPairs(t *testing.T) { checkProtobufPairs(t, 300) }

func checkProtobufPairs(t *testing.T, count int) {
	seed := cmp.Or(*pairSeed, rand.Uint64())
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 0))}
	var accepted, required, rejectedWithLoss int
	for range count {
		reader, writer := g.protoPair(t)
		problems, err := reader.ours.Reads(writer.ours)
		check(t, err)
		switch loss := findLoss(g.Rand, reader.compiled.Messages(), writer.compiled.Messages()); {
		case len(problems) > 0:
			if loss != "" {
				rejectedWithLoss++
			}
		case loss == "":
			accepted++
		case reader.lacksRequiredText(loss):
			required++
		default:
			t.Fatalf("seed %d: the change is accepted, but %s\nwriter: %v\nreader: %v", seed, loss, writer.files, reader.files)
		}
	}
	t.Logf("seed %d: of %d pairs %d are accepted without a loss, and %d with a string that becomes required; of the rejected ones %d lose data",
		seed, count, accepted, required, rejectedWithLoss)
	if accepted == 0 || rejectedWithLoss == 0 {
		t.Error("the pairs show nothing")
	}
}

// lacksRequiredText reports whether a loss is the library's error for a required string or bytes field that is not set.
func (v protoVersion) lacksRequiredText(loss string) bool {
	_, rest, ok := strings.Cut(loss, "required field ")
	name := protoreflect.FullName(strings.TrimSuffix(rest, " not set"))
	for _, text := range v.files {
		for line := range strings.Lines(text) {
			if ok && strings.HasPrefix(line, fmt.Sprintf("message %s ", name.Parent().Name())) {
				return strings.Contains(line, fmt.Sprintf("required string %s ", name.Name())) || strings.Contains(line, fmt.Sprintf("required bytes %s ", name.Name()))
			}
		}
	}
	return false
}

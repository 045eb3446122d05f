//go:build peers

package schemas

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"testing"

	"github.com/bufbuild/protocompile"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

// protoFiles are the texts of .proto files by their paths. Tests judge them with a compiler and with the Protobuf library,
// which share no code with our parser and our check.
type protoFiles map[string]string

func (files protoFiles) compile(t *testing.T, paths ...string) ([]protoreflect.FileDescriptor, error) {
	resolver := &protocompile.SourceResolver{Accessor: protocompile.SourceAccessorFromMap(files)}
	c := protocompile.Compiler{MaxParallelism: 1, Resolver: protocompile.WithStandardImports(resolver)}
	compiled, err := c.Compile(t.Context(), paths...)
	var list []protoreflect.FileDescriptor
	for _, f := range compiled {
		list = append(list, f)
	}
	return list, err
}

var importStatement = regexp.MustCompile(`\nimport\s+(?:public\s+|weak\s+)?"([^"]+)"`)

// directImports returns the imports of a file that are among the files.
func (files protoFiles) directImports(path string) (paths []string) {
	for _, match := range importStatement.FindAllStringSubmatch(files[path], -1) {
		if _, ok := files[match[1]]; ok {
			paths = append(paths, match[1])
		}
	}
	return paths
}

// allImports returns what a file imports, directly or indirectly. Each file comes after those that it imports.
func (files protoFiles) allImports(path string, directImports func(string) []string) (imports []document.Import) {
	seen := map[string]bool{}
	var add func(path string)
	add = func(path string) {
		for _, imported := range directImports(path) {
			if !seen[imported] {
				seen[imported] = true
				add(imported)
				imports = append(imports, document.Import{Name: imported, Text: files[imported]})
			}
		}
	}
	add(path)
	return imports
}

// fillMessage sets most fields. Each number is 1, which every type with the same encoding can hold.
func fillMessage(r *rand.Rand, m protoreflect.Message, depth int) {
	fields := m.Descriptor().Fields()
	for _, i := range r.Perm(fields.Len()) {
		switch fd := fields.Get(i); {
		case fd.Cardinality() != protoreflect.Required && (r.IntN(5) == 0 || (fd.Message() != nil && depth == 0)):
		case fd.IsMap():
			entries := m.Mutable(fd).Map()
			entries.Set(sampleValue(r, fd.MapKey(), nil, 0).MapKey(), sampleValue(r, fd.MapValue(), entries.NewValue, depth))
		case fd.IsList():
			list := m.Mutable(fd).List()
			list.Append(sampleValue(r, fd, list.NewElement, depth))
		default:
			m.Set(fd, sampleValue(r, fd, func() protoreflect.Value { return m.NewField(fd) }, depth))
		}
	}
}

func sampleValue(r *rand.Rand, fd protoreflect.FieldDescriptor, newMessage func() protoreflect.Value, depth int) protoreflect.Value {
	switch fd.Kind() {
	case protoreflect.MessageKind, protoreflect.GroupKind:
		v := newMessage()
		fillMessage(r, v.Message(), max(depth-1, 0))
		return v
	case protoreflect.EnumKind:
		return protoreflect.ValueOfEnum(1)
	case protoreflect.BoolKind:
		return protoreflect.ValueOfBool(true)
	case protoreflect.StringKind:
		return protoreflect.ValueOfString("1")
	case protoreflect.BytesKind:
		return protoreflect.ValueOfBytes([]byte("1"))
	case protoreflect.FloatKind:
		return protoreflect.ValueOfFloat32(1)
	case protoreflect.DoubleKind:
		return protoreflect.ValueOfFloat64(1)
	case protoreflect.Uint32Kind, protoreflect.Fixed32Kind:
		return protoreflect.ValueOfUint32(1)
	case protoreflect.Uint64Kind, protoreflect.Fixed64Kind:
		return protoreflect.ValueOfUint64(1)
	case protoreflect.Int32Kind, protoreflect.Sint32Kind, protoreflect.Sfixed32Kind:
		return protoreflect.ValueOfInt32(1)
	}
	return protoreflect.ValueOfInt64(1)
}

// findLoss writes records of each message of the writer, and reads them with the reader's message of that name. It returns
// the first value that is lost or changed although the reader has a field with its number, or "".
func findLoss(r *rand.Rand, reader, writer protoreflect.MessageDescriptors) string {
	for i := range writer.Len() {
		w := writer.Get(i)
		if w.IsMapEntry() {
			continue
		}
		same := reader.ByName(w.Name())
		if same == nil {
			return fmt.Sprintf("the reader has no message %s", w.FullName())
		}
		for range 4 {
			written, read := dynamicpb.NewMessage(w), dynamicpb.NewMessage(same)
			fillMessage(r, written, 3)
			data, err := proto.Marshal(written)
			if err == nil {
				err = proto.Unmarshal(data, read)
			}
			if err != nil {
				return err.Error()
			}
			if loss := lossInMessage(read, written); loss != "" {
				return loss
			}
		}
		if loss := findLoss(r, same.Messages(), w.Messages()); loss != "" {
			return loss
		}
	}
	return ""
}

func lossInMessage(read, written protoreflect.Message) (loss string) {
	written.Range(func(fd protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		same := read.Descriptor().Fields().ByNumber(fd.Number())
		if same == nil {
			return true
		}
		var got []any
		if read.Has(same) {
			got = flatten(read.Get(same))
		}
		want := flatten(v)
		if len(got) != len(want) {
			loss = fmt.Sprintf("%s is lost", fd.FullName())
		}
		for i := 0; i < len(want) && loss == ""; i++ {
			wantMessage, isMessage := want[i].(protoreflect.Message)
			if gotMessage, ok := got[i].(protoreflect.Message); ok && isMessage {
				loss = lossInMessage(gotMessage, wantMessage)
			} else if ok || isMessage || got[i] != want[i] {
				loss = fmt.Sprintf("%s is read as %v", fd.FullName(), got[i])
			}
		}
		return loss == ""
	})
	return loss
}

// flatten returns the messages and scalars in a value. A scalar is a string that is equal for equal values of any type.
func flatten(v protoreflect.Value) (parts []any) {
	switch x := v.Interface().(type) {
	case protoreflect.Message:
		return []any{x}
	case protoreflect.List:
		for i := range x.Len() {
			parts = append(parts, flatten(x.Get(i))...)
		}
		return parts
	case protoreflect.Map:
		x.Range(func(key protoreflect.MapKey, value protoreflect.Value) bool {
			parts = append(append(parts, flatten(key.Value())...), flatten(value)...)
			return true
		})
		return parts
	case []byte:
		return []any{string(x)}
	case bool:
		return []any{map[bool]string{false: "0", true: "1"}[x]}
	}
	return []any{v.String()}
}

package protobuf

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

// dataTypes is a schema in the form that the Protobuf library needs to convert data. It takes several times the memory of
// the schema, so it is built for the first record.
type dataTypes struct {
	file  protoreflect.FileDescriptor
	types *protoregistry.Types // for extensions, and for the content of an Any

	layouts sync.Map // a *layout for each protoreflect.MessageDescriptor that data has used
}

// What the Protobuf library allocates for a type and for a field, in bytes.
const (
	libraryTypeBytes  = 2500
	libraryFieldBytes = 1300
)

var errCycle = errors.New("the files of the schema use each other's types")

type dataTypesBuilder struct {
	symbols *symbols
	budget  *document.Budget
	built   map[*file]*builtFile
	order   []*builtFile // each after the files that it uses
}

type builtFile struct {
	descriptor protoreflect.FileDescriptor
	index      protoregistry.Files // has only this file, because two files may declare the same name
	err        error
}

func (s *Schema) buildDataTypes() (*dataTypes, error) {
	budget := document.Options{MaxBytes: max(s.size, document.DefaultMaxBytes)}.NewBudget()
	b := dataTypesBuilder{symbols: s.symbols, budget: budget, built: map[*file]*builtFile{}}
	own := b.build(s.file)
	if own.err != nil {
		return nil, fmt.Errorf("data cannot be converted with this schema: %w", own.err)
	}
	for _, f := range s.files { // an Any may contain a type that no field has; a file that fails matters only then
		b.build(f)
		for _, i := range f.imports {
			if imported := s.symbols.files[i.path]; imported != nil && imported.isBuiltIn {
				b.build(imported)
			}
		}
	}
	types := new(protoregistry.Types)
	registerTypes(types, own.descriptor.Messages(), own.descriptor.Extensions())
	for _, f := range slices.Backward(b.order) {
		if f != own {
			registerTypes(types, f.descriptor.Messages(), f.descriptor.Extensions())
		}
	}
	return &dataTypes{file: own.descriptor, types: types}, nil
}

// registerTypes ignores conflicts: the first type with a name has it.
func registerTypes(types *protoregistry.Types, messages protoreflect.MessageDescriptors, extensions protoreflect.ExtensionDescriptors) {
	for i := range extensions.Len() {
		_ = types.RegisterExtension(dynamicpb.NewExtensionType(extensions.Get(i)))
	}
	for i := range messages.Len() {
		if md := messages.Get(i); isRecordType(md) {
			_ = types.RegisterMessage(dynamicpb.NewMessageType(md))
			registerTypes(types, md.Messages(), md.Extensions())
		}
	}
}

// isRecordType reports whether a message can be the type of a record. Entries of maps and wrappers of enums cannot.
func isRecordType(md protoreflect.MessageDescriptor) bool {
	return !md.IsMapEntry() && (md.Enums().Len() != 1 || md.Enums().Get(0).Name() != wrappedEnum)
}

func (b *dataTypesBuilder) build(f *file) *builtFile {
	if known := b.built[f]; known != nil {
		return known
	}
	result := &builtFile{err: errCycle}
	b.built[f] = result
	if result.descriptor, result.err = b.newDescriptor(f, strconv.Itoa(len(b.built))); result.err == nil {
		result.err = result.index.RegisterFile(result.descriptor)
	}
	if result.err == nil {
		b.order = append(b.order, result)
	}
	return result
}

// newDescriptor builds a file under a unique path, after the files whose types it uses.
func (b *dataTypesBuilder) newDescriptor(f *file, path string) (protoreflect.FileDescriptor, error) {
	if err := b.budget.Spend(libraryBytes(f)); err != nil {
		return nil, err
	}
	w := newDescriptorWriter(f, b.symbols)
	w.forData = true
	w.writeFile()
	message := &descriptorpb.FileDescriptorProto{}
	if err := proto.Unmarshal(w.data, message); err != nil {
		return nil, err
	}
	message.Name = &path
	used := usedTypes{map[string]*builtFile{}, map[protoreflect.FullName]*builtFile{}}
	for _, other := range w.usedFiles() {
		built := b.build(other)
		if built.err != nil {
			return nil, built.err
		}
		used.byPath[built.descriptor.Path()] = built
		message.Dependency = append(message.Dependency, built.descriptor.Path())
	}
	for d := range w.used {
		used.byName[protoreflect.FullName(w.appendTypeName(nil, d)[1:])] = b.built[d.file]
	}
	fd, err := protodesc.NewFile(message, used)
	if err != nil {
		return nil, fmt.Errorf("%.200s: %.500s", f.name, err)
	}
	return fd, nil
}

// libraryBytes estimates what the Protobuf library allocates for a file. It keeps the full name of each field.
func libraryBytes(f *file) (size int) {
	f.body.walk(func(d *definition) {
		fields, types := len(d.fields)+len(d.extensionRanges), 1
		for _, e := range d.extends {
			fields += len(e.fields)
		}
		for _, x := range d.fields {
			if x.isMap() {
				fields, types = fields+2, types+1
			} else if x.oneof != nil || x.label == optional || len(x.options) > 0 {
				size += libraryFieldBytes / 2
			}
		}
		size += types*libraryTypeBytes + fields*libraryFieldBytes + (types+fields)*nameFactor*d.fullNameSize()
	})
	f.eachTypeName(func(name *typeName, _ *definition) {
		if name.target != nil {
			size += nameFactor * name.target.fullNameSize()
		}
	})
	return size
}

// usedTypes gives the Protobuf library the types that the linker has chosen for one file.
type usedTypes struct {
	byPath map[string]*builtFile
	byName map[protoreflect.FullName]*builtFile
}

// FindFileByPath implements protodesc.Resolver.
func (u usedTypes) FindFileByPath(path string) (protoreflect.FileDescriptor, error) {
	if f := u.byPath[path]; f != nil {
		return f.descriptor, nil
	}
	return nil, protoregistry.NotFound
}

// FindDescriptorByName implements protodesc.Resolver.
func (u usedTypes) FindDescriptorByName(name protoreflect.FullName) (protoreflect.Descriptor, error) {
	if f := u.byName[name]; f != nil {
		return f.index.FindDescriptorByName(name)
	}
	return nil, protoregistry.NotFound
}

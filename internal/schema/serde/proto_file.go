package serde

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/barnabas-broker/barnabas/internal/base/textfile"
	"github.com/barnabas-broker/barnabas/internal/schema/document"
	"github.com/barnabas-broker/barnabas/internal/schema/protobuf"
	"github.com/barnabas-broker/barnabas/protocol/fault"
)

// ProtoFile converts Protobuf data with a local .proto file in place of a registry. It is safe for concurrent use.
type ProtoFile struct {
	schema *protobuf.Schema
	path   []byte // the path to the message's type, as a serializer writes it before the data
}

// ReadProtoFile reads a file, and its imports from the file's directory or one above. message names the type; "" stands for the first.
func ReadProtoFile(name, message string) (_ *ProtoFile, err error) {
	defer fault.Recover(&err)
	text, err := textfile.Read(name, textfile.MaxBytes, textfile.AsIs)
	if err != nil {
		return nil, err
	}
	imports, err := ReadImports(filepath.Dir(name), string(text), map[string]bool{})
	if err != nil {
		return nil, err
	}
	f := &ProtoFile{}
	if f.schema, err = protobuf.ParseWith(document.Stored(), string(text), imports...); err != nil {
		return nil, err
	}
	f.path, err = f.schema.MessagePath(message)
	return f, err
}

// ReadImports returns the files that a .proto text imports, each after its own imports. They are in dir or in a directory above it. The
// names in seen are left out, and the others are added to it.
func ReadImports(dir, text string, seen map[string]bool) (all []document.Import, _ error) {
	names, err := protobuf.Imports(text)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if seen[name] {
			continue
		}
		seen[name] = true
		imported, err := readImport(dir, name)
		if err != nil {
			return nil, err
		}
		more, err := ReadImports(dir, string(imported), seen)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		all = append(append(all, more...), document.Import{Name: name, Text: string(imported)})
	}
	return all, nil
}

func readImport(dir, name string) ([]byte, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	for root := dir; ; root = filepath.Dir(root) {
		text, err := textfile.Read(filepath.Join(root, name), textfile.MaxBytes, textfile.AsIs)
		if _, cannotOpen := errors.AsType[*fs.PathError](err); !cannotOpen {
			return text, err
		}
		if root == filepath.Dir(root) {
			return nil, fmt.Errorf("the import %s is neither in %s nor in a directory above it", name, dir)
		}
	}
}

// Decode returns a message as JSON. If the record names a schema, the file is taken for that schema.
func (f *ProtoFile) Decode(part Part, maxBytes int) (_ json.RawMessage, err error) {
	defer fault.Recover(&err)
	return f.schema.Decode(f.body(part), maxBytes)
}

// Replace is like [Codec.Replace]. For the zero Part, it returns a message without the id of a schema.
func (f *ProtoFile) Replace(part Part, text []byte) (_ []byte, err error) {
	defer fault.Recover(&err)
	return replaceMessage(f.schema, part, f.body(part), text)
}

// HidesFields is like [Codec.HidesFields].
func (f *ProtoFile) HidesFields(part Part) bool { return f.schema.HasUnknownFields(f.body(part)) }

// BinaryFields is like [Codec.BinaryFields].
func (f *ProtoFile) BinaryFields(part Part, each func([]byte)) error {
	return f.schema.BinaryFields(f.body(part), each)
}

// TypeOf is like [Codec.TypeOf].
func (f *ProtoFile) TypeOf(part Part) document.Type { return f.schema.TypeOf(f.body(part)) }

func (f *ProtoFile) body(part Part) []byte {
	if part.HasSchema() {
		return part.body(true)
	}
	return slices.Concat(f.path, part.Data)
}

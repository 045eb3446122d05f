package protobuf

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/bufbuild/protocompile"
	"github.com/bufbuild/protocompile/linker"
	"github.com/bufbuild/protocompile/parser"
	"github.com/bufbuild/protocompile/reporter"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

// Schema is a parsed .proto file.
type Schema struct {
	text string
	file *descriptorpb.FileDescriptorProto // with the full names of all types

	linked linker.File
	form   string
}

// fileName is the file name given to the schema itself, which appears in error messages. No import has this name.
const fileName = "(schema)"

// compileTime is the time limit for linking a schema. The other limits keep the actual time far shorter.
const compileTime = 5 * time.Second

// Parse is ParseWith for a new schema under the default limit.
func Parse(text string, imports ...document.Import) (*Schema, error) {
	return ParseWith(document.Options{}, text, imports...)
}

// ParseWith reads a schema. The name of each import is the path that import statements use for it. The standard files
// (google/protobuf/…) can always be imported.
func ParseWith(options document.Options, text string, imports ...document.Import) (*Schema, error) {
	if err := options.CheckSize(text, imports); err != nil {
		return nil, err
	}
	files := map[string]protocompile.SearchResult{}
	var b tokenBudget
	for _, i := range append(imports, document.Import{Name: fileName, Text: text}) {
		found, err := b.parseFile(i.Name, i.Text)
		if err != nil {
			return nil, err
		}
		files[i.Name] = found
	}
	form, err := marshalDescriptor(files[fileName]) // must run before linking, which modifies the descriptor
	if err != nil {
		return nil, err
	}
	c := protocompile.Compiler{MaxParallelism: 1, Resolver: protocompile.WithStandardImports(protocompile.ResolverFunc(func(path string) (protocompile.SearchResult, error) {
		if found, ok := files[path]; ok {
			return found, nil
		}
		return protocompile.SearchResult{}, fmt.Errorf("%.200q is not in the references", path)
	}))}
	ctx, cancel := context.WithTimeout(context.Background(), compileTime)
	defer cancel()
	linked, err := c.Compile(ctx, fileName)
	if err != nil {
		return nil, err
	}
	result, ok := linked[0].(linker.Result)
	if !ok {
		return nil, errors.New("the schema is not linked")
	}
	return &Schema{strings.TrimSpace(text), result.FileDescriptorProto(), result, form}, nil
}

// parseFile parses one file, without resolving its imports.
func (b *tokenBudget) parseFile(name, text string) (found protocompile.SearchResult, err error) {
	file, serialized, err := b.decodeBase64Descriptor(name, text)
	if err != nil {
		return found, err
	}
	if file == nil {
		if err := b.checkText(text); err != nil {
			return found, fmt.Errorf("%.200s: %w", name, err)
		}
		handler := reporter.NewHandler(nil)
		tree, err := parser.Parse(name, strings.NewReader(text), handler)
		if err != nil {
			return found, err
		}
		if found.ParseResult, err = parser.ResultFromAST(tree, true, handler); err != nil {
			return found, err
		}
		file = found.ParseResult.FileDescriptorProto()
	}
	if err := checkNames(file); err != nil {
		return found, fmt.Errorf("%.200s: %w", name, err)
	}
	if serialized {
		found.Proto = file
	}
	return found, nil
}

// decodeBase64Descriptor decodes a base64 FileDescriptorProto. It returns nil for the text of a .proto file, which always contains a
// character that is not valid in base64.
func (b *tokenBudget) decodeBase64Descriptor(name, text string) (file *descriptorpb.FileDescriptorProto, serialized bool, err error) {
	if len(text) > document.HighestMaxBytes {
		return nil, false, fmt.Errorf("the schema has %d bytes, more than %d", len(text), document.HighestMaxBytes)
	}
	data, err := base64.StdEncoding.DecodeString(strings.TrimSpace(text))
	if err != nil || len(data) == 0 {
		return nil, false, nil
	}
	if err := b.spend(len(data) / descriptorBytes); err != nil {
		return nil, true, err
	}
	file = new(descriptorpb.FileDescriptorProto)
	if err := (proto.UnmarshalOptions{RecursionLimit: maxDepth}).Unmarshal(data, file); err != nil {
		return nil, true, errors.New("the schema is neither the text of a .proto file nor a FileDescriptorProto in base64")
	}
	file.Name, file.SourceCodeInfo = &name, nil
	addJSONNames(file.MessageType)
	return file, true, nil
}

// addJSONNames gives the fields the names that they have in JSON. The compiler adds them when it parses a text, and needs
// them, but clients leave them out.
func addJSONNames(messages []*descriptorpb.DescriptorProto) {
	for _, m := range messages {
		for _, f := range m.Field {
			if f.GetJsonName() == "" {
				f.JsonName = proto.String(jsonName(f.GetName()))
			}
		}
		addJSONNames(m.NestedType)
	}
}

// jsonName returns the default name of a field in JSON: without underscores, and with a capital after each.
func jsonName(name string) string {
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

// Text returns the text as it was given, without white space around it. Comments are part of it.
func (s *Schema) Text(bool) string { return s.text }

// Serialized returns the schema as a FileDescriptorProto in base64.
func (s *Schema) Serialized() (string, error) {
	data, err := proto.MarshalOptions{Deterministic: true}.Marshal(s.file)
	return base64.StdEncoding.EncodeToString(data), err
}

// CanonicalForm returns a canonical form of a schema. Schemas that differ only in white space and comments have the same form. It
// does not need the imports.
func CanonicalForm(text string) (string, error) {
	found, err := new(tokenBudget).parseFile(fileName, text)
	if err != nil {
		return "", err
	}
	return marshalDescriptor(found)
}

// CanonicalForm returns what the function CanonicalForm returns for the schema's text.
func (s *Schema) CanonicalForm() string { return s.form }

func marshalDescriptor(found protocompile.SearchResult) (string, error) {
	file := found.Proto
	if file == nil {
		file = found.ParseResult.FileDescriptorProto()
	}
	data, err := proto.MarshalOptions{Deterministic: true}.Marshal(file)
	return string(data), err
}

package cli

import (
	"context"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/barnabas-broker/barnabas/internal/base/textfile"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/schema/document"
	"github.com/barnabas-broker/barnabas/internal/schema/protobuf"
	"github.com/barnabas-broker/barnabas/internal/schema/serde"
)

// schemaFile is a schema that `schema check` or `schema register` reads, with those that it refers to.
type schemaFile struct {
	// These come from the flags.
	kind  string
	named [][2]string // each name, with its SUBJECT[:VERSION]

	schema  sr.Schema
	imports []document.Import // the imported .proto files that no flag names, each after its own imports
}

func (s *schemaFile) addFlags(f *cmdline.FlagSet) {
	f.String(&s.kind, "type", 0, "avro|json|protobuf", "schema type (default: protobuf for a .proto file, otherwise avro)")
	f.Add("reference", 0, "NAME=SUBJECT[:VERSION]", "the registered schema of a type, $ref or import; may be repeated", func(text string) error {
		i := strings.LastIndexByte(text, '=') // the name may be a URL with a query
		if i <= 0 || i == len(text)-1 {
			return fmt.Errorf("%q is not NAME=SUBJECT or NAME=SUBJECT:VERSION", text)
		}
		if slices.ContainsFunc(s.named, func(named [2]string) bool { return named[0] == text[:i] }) {
			return fmt.Errorf("%q has two references", text[:i])
		}
		s.named = append(s.named, [2]string{text[:i], text[i+1:]})
		return nil
	})
	f.AllowRepeats()
}

// read reads a file, or the standard input for "-".
func (s *schemaFile) read(e *env, path string) error {
	text, err := textfile.ReadArgument(path, e.Stdin, textfile.MaxBytes)
	if err == nil && strings.TrimSpace(string(text)) == "" { // a registry would respond with the latest version
		err = fmt.Errorf("%s is empty", path)
	}
	if err != nil {
		return &session.Failure{What: "cannot read the schema", Cause: err}
	}
	if s.kind == "" && strings.EqualFold(filepath.Ext(path), ".proto") {
		s.kind = "protobuf"
	}
	types := map[string]sr.SchemaType{"": sr.TypeAvro, "avro": sr.TypeAvro, "json": sr.TypeJSON, "protobuf": sr.TypeProtobuf}
	t, ok := types[strings.ToLower(s.kind)]
	if !ok {
		return cmdline.Usagef("--type must be avro, json or protobuf, not %q", s.kind)
	}
	s.schema = sr.Schema{Schema: string(text), Type: t}
	if err := ops.CheckSchemaText(path, s.schema.Schema); err != nil || len(importsOf(s.schema)) == 0 {
		return err
	}
	return s.readImports(filepath.Dir(path))
}

// importsOf returns none for a text that cannot be parsed: the registry then says why. It also takes descriptors in base64.
func importsOf(s sr.Schema) (names []string) {
	if s.Type == sr.TypeProtobuf {
		names, _ = protobuf.Imports(s.Schema)
	}
	return names
}

func (s *schemaFile) readImports(dir string) (err error) {
	isNamed := map[string]bool{}
	for _, named := range s.named {
		isNamed[named[0]] = true
	}
	if s.imports, err = serde.ReadImports(dir, s.schema.Schema, isNamed); err != nil {
		return &session.Failure{What: "cannot read the schema", Cause: err, Advice: "--reference names an import that is in the registry."}
	}
	for _, i := range s.imports {
		if err := ops.CheckSchemaText(i.Name, i.Text); err != nil {
			return err
		}
	}
	// The imports are registered first, and would stay if the schema were then rejected. With a flag, only the registry has all parts.
	if len(s.named) == 0 {
		if _, err := protobuf.ParseWith(document.Options{MaxBytes: document.HighestMaxBytes}, s.schema.Schema, s.imports...); err != nil {
			return &session.Failure{What: "the schema is not valid", Cause: err}
		}
	}
	return nil
}

// withReferences returns the schema with its references. As Confluent's serializers do, it takes the path of an imported file for the
// subject of that file. If the subject lacks the file's text, missing returns the version that has it.
func (s *schemaFile) withReferences(ctx context.Context, registry *sr.Client,
	missing func(subject string, schema sr.Schema) (version int, _ error)) (sr.Schema, error) {
	known := map[string]sr.SchemaReference{}
	var all []string
	for _, named := range s.named {
		subject, version := splitSubjectVersion(named[1])
		found, err := registry.SchemaByVersion(ctx, subject, version)
		if err != nil {
			return sr.Schema{}, session.WrapFailure(err, "cannot read the schema of %s", named[1])
		}
		known[named[0]], all = sr.SchemaReference{Name: named[0], Subject: subject, Version: found.Version}, append(all, named[0])
	}
	refer := func(schema sr.Schema, names []string) sr.Schema {
		for _, name := range names {
			if reference, ok := known[name]; ok { // in a cycle of imports one is missing, and the registry rejects that
				schema.References = append(schema.References, reference)
			}
		}
		return schema
	}
	for _, i := range s.imports {
		schema := sr.Schema{Schema: i.Text, Type: sr.TypeProtobuf}
		schema = refer(schema, importsOf(schema))
		found, err := registry.LookupSchema(ctx, i.Name, schema)
		if ops.RegistryStatus(err) == http.StatusNotFound {
			found.Version, err = missing(i.Name, schema)
		} else {
			err = session.WrapFailure(err, "cannot look up the import %s", i.Name)
		}
		if err != nil {
			return sr.Schema{}, err
		}
		known[i.Name] = sr.SchemaReference{Name: i.Name, Subject: i.Name, Version: found.Version}
	}
	if imported := importsOf(s.schema); len(imported) > 0 {
		all = imported // a flag may be for the import of an import
	}
	return refer(s.schema, all), nil
}

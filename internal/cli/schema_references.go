package cli

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/barnabas-broker/barnabas/internal/base/textfile"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/apply"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/node/web/registry"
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
func (s *schemaFile) withReferences(ctx context.Context, client *sr.Client,
	missing func(subject string, schema sr.Schema) (version int, _ error)) (sr.Schema, error) {
	known := map[string]sr.SchemaReference{}
	var all []string
	for _, named := range s.named {
		subject, version := splitSubjectVersion(named[1])
		found, err := client.SchemaByVersion(ctx, subject, version)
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
	isNew := map[string]bool{} // a file that imports a new version is new too, and the registry may not know that version yet
	for _, i := range s.imports {
		schema := sr.Schema{Schema: i.Text, Type: sr.TypeProtobuf}
		schema = refer(schema, importsOf(schema))
		var found sr.SubjectSchema
		var err error
		isNew[i.Name] = slices.ContainsFunc(schema.References, func(r sr.SchemaReference) bool { return isNew[r.Name] })
		if !isNew[i.Name] {
			found, err = client.LookupSchema(ctx, i.Name, schema)
			isNew[i.Name] = ops.RegistryStatus(err) == http.StatusNotFound
		}
		if isNew[i.Name] {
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

// importCheck is the result of [schemaFile.checkNewImports].
type importCheck struct {
	schema        sr.Schema // with its references
	hasNewImports bool      // if it is false, nothing has been compared, because the registry can do that itself
	reasons       []string  // why the schema or one of its imports is not compatible
}

// checkNewImports compares the imports that the registry lacks with their subjects, and then the schema with the given subject.
// It registers nothing.
func (s *schemaFile) checkNewImports(ctx context.Context, client *sr.Client, subject string) (c importCheck, err error) {
	forecast := (&apply.Cluster{Registry: client, CheckSchema: registry.CheckInAdvance}).NewSchemaForecast()
	add := func(subject string, schema sr.Schema, prefix string) (int, error) {
		version, reasons, err := forecast.Add(ctx, subject, schema)
		if err != nil {
			return 0, &session.Failure{What: "cannot compare the schema with the versions of " + subject, Cause: err}
		}
		for _, reason := range reasons {
			c.reasons = append(c.reasons, prefix+reason)
		}
		return version, nil
	}
	c.schema, err = s.withReferences(ctx, client, func(name string, imported sr.Schema) (int, error) {
		c.hasNewImports = true
		return add(name, imported, "the import "+name+": ")
	})
	if err == nil && c.hasNewImports {
		_, err = add(subject, c.schema, "")
	}
	return c, err
}

// check returns why the registry would not take the schema for a subject. It registers nothing.
func (s *schemaFile) check(ctx context.Context, client *sr.Client, subject string) (sr.CheckCompatibilityResult, error) {
	c, err := s.checkNewImports(ctx, client, subject)
	if err != nil || c.hasNewImports {
		return sr.CheckCompatibilityResult{Is: len(c.reasons) == 0, Messages: c.reasons}, err
	}
	const asRegistration = -2 // all versions that the subject's level covers; -1 would compare only the latest
	resp, err := client.CheckCompatibility(sr.WithParams(ctx, sr.Verbose), subject, asRegistration, c.schema)
	if ops.RegistryStatus(err) == http.StatusNotFound { // some registries respond so for a new subject
		resp, err = client.CheckCompatibility(sr.WithParams(ctx, sr.Verbose), subject, -1, c.schema)
	}
	return resp, session.WrapFailure(err, "cannot check the schema")
}

// rejectBeforeImports fails if the registry would reject the schema only after it has taken new imports, which would then stay.
// If that cannot be foreseen, as for a subject in a context, the registry decides.
func (s *schemaFile) rejectBeforeImports(ctx context.Context, client *sr.Client, subject string) error {
	if len(s.imports) == 0 {
		return nil
	}
	c, err := s.checkNewImports(ctx, client, subject)
	switch {
	case len(c.reasons) > 0:
		return &session.Failure{What: "nothing was registered, because the schema is not compatible", Why: strings.Join(c.reasons, "; ")}
	case errors.Is(err, apply.ErrNoForecast):
		return nil
	}
	return err
}

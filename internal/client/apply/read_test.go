package apply

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	schemadoc "github.com/barnabas-broker/barnabas/internal/schema/document"
	"github.com/barnabas-broker/barnabas/internal/schema/jsonschema"
	"go.yaml.in/yaml/v3"
)

var update = flag.Bool("update", false, "write docs/reference/apply.schema.json")

func noVariables(string) string { return "" }

func readText(text string) (*Declaration, error) {
	return Read(Sources{Paths: []string{"-"}, Stdin: strings.NewReader(cmp.Or(text, "{}")), Getenv: noVariables})
}

// summary lists the entries of a declaration.
func summary(d *Declaration) string {
	var lines []string
	for _, t := range d.Topics {
		line := fmt.Sprintf("topic %s %d %d", t.Name, t.Partitions, t.Replicas)
		for _, key := range slices.Sorted(maps.Keys(t.Config)) {
			line += " " + key + "=" + t.Config[key].Text
		}
		lines = append(lines, line)
	}
	for _, c := range d.Credentials {
		lines = append(lines, c.Login.String()+" "+filepath.ToSlash(c.Password.secret))
	}
	for _, a := range d.ACLs {
		lines = append(lines, ops.FormatACL(&a.Binding))
	}
	for _, q := range d.Quotas {
		lines = append(lines, q.QuotaKey.String()+" "+formatQuota(q.Value))
	}
	for _, w := range d.Warnings {
		lines = append(lines, w.Text)
	}
	return strings.Join(lines, "; ")
}

// wrongFiles are rejected. Each secret in them contains "s3cret". The JSON Schema rejects those whose shape is wrong.
var wrongFiles = []struct {
	text, want   string
	isWrongShape bool
}{
	{"topics:\n- name: a\n  partitons: 3", "stdin:3: an entry of topics has no field partitons; did you mean partitions?", true},
	{"topic: []", "stdin:1: the file has no field topic", true},
	{"topics:\n- partitions: 3", "stdin:2: an entry of topics needs name", true},
	{"topics:\n- name: a\n  partitions: 0", "stdin:3: partitions must be a number from 1", true},
	{"topics:\n- {name: a, replicas: 40000}", "from 1 to 32767", true},
	{"topics:\n- {name: a, partitions: '3'}", "must be a number", true},
	{"topics:\n- {name: 12}", "must be a text", true},
	{"topics: {name: a}", "topics must be a list", true},
	{"topics:\n- {name: a, config: {retention.ms: }}", "needs a text", true},
	{"topics:\n- {name: a, config: {retention.ms: 1us}}", "whole number of milliseconds", false},
	{"topics:\n- {name: a, config: {retention.ms: 14 days}}", "stdin:2: retention.ms must be a number of milliseconds, or a duration such as", false},
	{"cluster: {log.segment.bytes: 100 megs}", "or a size such as", false},
	{"topics:\n\t- name: a", "spaces instead of tabs", false},
	{"topics:\n  - name: a\n  partitions: 3", "check the indentation", false},
	{"topics:\n  - name: a\n      partitions: 3", "check the indentation", false},
	{"acls:\n- topics: [*]", "put a * in quotes", false},
	{"users:\n- {name: a, password: {env: $s3cret}}", "without $", false},
	{"users:\n- {name: 'User:a', password: {env: A}}", "write the name without it", false},
	{"quotas:\n- {user: 'User:a', limits: {producer_byte_rate: 1}}", "write the name without it", false},
	{"quotas:\n- {user: '*', limits: {producer_byte_rate: 1}}", "defaultUser: true", false},
	{"acls:\n- {principal: 'user:a', operations: [Read], topics: [a], deny: true}", "capital U", false},
	{"acls:\n- {principal: 'User: a', operations: [Read], topics: [a]}", "no space", false},
	{"acls:\n- {principal: 'User:a', operations: [Read], topics: ['*.pii'], deny: true}", "only be at the end", false},
	{"acls:\n- {principal: 'User:a', operations: [Read], topics: [a], hosts: [app.example]}", "IP addresses or networks", false},
	{`acls: [{principal: 'User:a', operations: [Read], deny: true, topics: ['^pii\..*']}]`, "no regular expression", false},
	{`acls: [{principal: 'User:a', operations: [Read], topics: ['pii.[ab]']}]`, "no regular expression", false},
	{`acls: [{principal: 'User:a', operations: [Read], deny: true, literal: true, topics: ['pii.*']}]`, "matches no topic", false},
	{`acls: [{principal: 'User:a', operations: [Read], deny: true, topics: ['**']}]`, "matches no topic", false},
	{`acls: [{principal: 'User:a', operations: [Read], deny: true, groups: ['*-pii']}]`, "no regular expression", false},
	{`acls: [{principal: 'User:shop.*', operations: [Read], deny: true, topics: [a]}]`, "no wildcard", false},
	{`acls: [{principal: 'User:a', operations: [Read], deny: true, topics: [a], hosts: ['[::1]']}]`, "IP addresses or networks", false},
	{`acls: [{principal: 'User:a', operations: [Write], deny: true, groups: [a]}]`, "denies nothing", false},
	{"topics:\n- {name: a/b}", "stdin:2: the name of the topic is invalid", false},
	{"topics:\n- {name: __consumer_offsets}", "belongs to the brokers", false},
	{"topics:\n- {name: a}\n---\ntopics:\n- {name: a}", "stdin:5: topic a is also declared at stdin:2", false},
	{"topics:\n- {name: a.b}\n- {name: a_b}", "only in . and _", false},
	{"topics: []\ntopics: []", "stdin:2: the file has this key twice", false},
	{"topics:\n- name: a\n\tpartitions: 1", "not valid YAML", false},
	{"users:\n- name: a\n  password: s3cret", "stdin:3: password must be {env: VARIABLE} or {file: PATH}", true},
	{"users:\n- {name: a, password: {s3cret}}", "password must be", true},
	{"users:\n- {name: a, password:s3cret}", "an unknown field", true},
	{"users:\n- {name: a, password: *s3cret}", "put it in quotes", false},
	{"users:\n- {name: a, password: !s3cret x}", "password must be", false},
	{"users:\n- {name: a, password: {}}", "either env or file", false},
	{"users:\n- {name: a, password: {env: A}, mechanisms: [PLAIN]}", "must be one of", true},
	{"cluster: {ssl.key.password: s3cret}", "is a secret", false},
	{"topics: [{name: a, config: {ssl.key.password: s3cret}}]", "is a secret", false},
	{"cluster: {log.retention.mss: 1}", "no setting log.retention.mss", false},
	{"cluster: {barnabas.apply.used: x}", "cannot be declared", false},
	{"acls:\n- {principal: alice, operations: [Read], topics: [a]}", "as in User:alice", false},
	{"acls:\n- {principal: 'User:a', operations: [Read]}", "needs a resource", false},
	{"acls:\n- {principal: 'User:a', topics: [a]}", "either preset or operations", false},
	{"acls:\n- {principal: 'User:a', operations: [Read], topics: [a], hosts: []}", "hosts must not be empty", true},
	{"acls:\n- {principal: 'User:a', operations: [Read], topics: [a], hosts: }", "hosts must be a list", true},
	{"acls:\n- {principal: 'User:a', operations: [Read], topics: [a], deny: 'yes'}", "true or false", true},
	{"acls:\n- {principal: 'User:a', preset: consumer, topics: [a]}", "needs topics and groups", false},
	{"acls:\n- {principal: 'User:a', preset: producer, topics: [a], deny: true}", "not a preset", false},
	{"acls:\n- {principal: 'User:a', preset: streams, topics: [a], applicationId: '*'}", "without *", false},
	{"quotas:\n- {user: a, ip: 10.0.0.1, limits: {producer_byte_rate: 1}}", "a quota is for", false},
	{"quotas:\n- {user: a, limits: {producer_byte_rate: fast}}", "must be a number", false},
	{"schemas:\n- {subject: a, versions: [{file: missing.avsc}]}", "stdin:2: cannot read missing.avsc", false},
	{"cluster: &a {<<: *a}", "aliases make this file too large", false},
	{"cluster: &a {<<: [*a, *a, *a, *a, *a, *a, *a, *a]}", "aliases make this file too large", false},
	{`cluster: {"a\e[2J\nb": 1}`, "no setting a [2J b", false},
}

func TestWrongFileIsRejectedWithItsLineAndWithoutSecrets(t *testing.T) {
	for _, tt := range wrongFiles {
		d, err := readText(tt.text)
		if d != nil || err == nil || !strings.Contains(err.Error(), tt.want) || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("%s\ngives %.500v\nwant  %s", tt.text, err, tt.want)
		}
	}
}

func TestSmallFileCannotStandForALargeOne(t *testing.T) {
	list := func(item string, n int) string { return "[" + strings.Repeat(item+",", n) + "]" }
	long := strings.Repeat("x", 100_000)
	for want, text := range map[string]string{
		"aliases make this file too large": "topics: [{name: a, config: {a: &a " + long + ", b: " + list("*a", 1000) + "}}]",
		"more than 1000000 ACLs": "acls: [{principal: 'User:a', operations: " + list("Read", 101) +
			", topics: " + list("a", 100) + ", hosts: " + list("10.0.0.1", 100) + "}]",
		"name must have at most": "users: [{name: " + long + ", password: {env: A}}]",
	} {
		if _, err := readText(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %.200v, want %s", err, want)
		}
	}
	if _, err := readText("schemas: [{subject: a, versions: [{text: " + long + "}]}]"); err != nil {
		t.Errorf("a long schema is rejected: %v", err)
	}
}

func FuzzRead(f *testing.F) {
	for _, tt := range wrongFiles {
		f.Add(tt.text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if d, err := readText(text); (d == nil) == (err == nil) {
			t.Errorf("got %v and %v", d, err)
		}
	})
}

// A mounted ConfigMap has each file twice: as a link, and below a directory whose name begins with dots.
func TestDirectoryIsReadWithoutHiddenFiles(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{"..data/a.yaml": "topics: [{name: a}]", "team/b.yml": "topics: [{name: b}]", "notes.txt": "?"} {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink("..data/a.yaml", filepath.Join(dir, "a.yaml")); err != nil {
		t.Fatal(err)
	}
	d, err := Read(Sources{Paths: []string{dir, filepath.Join(dir, "a.yaml")}, Getenv: noVariables})
	if err != nil || summary(d) != "topic a 0 0; topic b 0 0" {
		t.Fatalf("%+v, %v", d, err)
	}
	if err := os.Symlink("team", filepath.Join(dir, "linked")); err != nil {
		t.Fatal(err)
	}
	if _, err := Read(Sources{Paths: []string{dir}, Getenv: noVariables}); err == nil {
		t.Error("a link to a directory is left out silently")
	}
}

// schemaOf returns the JSON Schema of what the decoder accepts for a type.
func schemaOf(t reflect.Type, tag reflect.StructTag) map[string]any {
	switch t.Kind() {
	case reflect.Struct:
		properties, required := map[string]any{}, []string{}
		for name, f := range fieldsOf(t) {
			s := schemaOf(f.Type, f.Tag)
			s["description"] = f.Tag.Get("doc")
			if mayBeNull(f) {
				s["type"] = []any{s["type"], "null"}
			}
			properties[name] = s
			if f.Tag.Get("required") != "" {
				required = append(required, name)
			}
		}
		slices.Sort(required)
		return map[string]any{"type": "object", "properties": properties, "required": required, "additionalProperties": false}
	case reflect.Map:
		scalar := []string{"string", "number", "boolean"}
		return map[string]any{"type": "object", "additionalProperties": map[string]any{"type": append(scalar, "array"), "items": map[string]any{"type": scalar}}}
	case reflect.Slice:
		s := map[string]any{"type": "array", "items": schemaOf(t.Elem(), tag)}
		if tag.Get("min") != "" {
			s["minItems"] = 1
		}
		return s
	case reflect.String:
		if tag.Get("enum") != "" {
			return map[string]any{"type": "string", "enum": strings.Split(tag.Get("enum"), "|")}
		}
		return map[string]any{"type": "string", "minLength": 1}
	case reflect.Bool:
		return map[string]any{"type": "boolean"}
	}
	least, most := intRange(t, tag)
	return map[string]any{"type": "integer", "minimum": least, "maximum": most}
}

func TestPublishedSchemaIsWhatIsRead(t *testing.T) {
	const path = "../../../docs/reference/apply.schema.json"
	schema := schemaOf(reflect.TypeFor[document](), "")
	schema["$schema"], schema["title"] = "http://json-schema.org/draft-07/schema#", "A file for barnabas apply"
	want, err := json.MarshalIndent(schema, "", "  ")
	want = append(want, '\n')
	if err == nil && *update {
		err = os.WriteFile(path, want, 0o644)
	}
	if published, _ := os.ReadFile(path); err != nil || string(published) != string(want) {
		t.Fatalf("%s is out of date (%v): run go test ./internal/client/apply -run PublishedSchema -update", path, err)
	}
	validator, err := jsonschema.NewValidator(string(want))
	if err != nil {
		t.Fatal(err)
	}
	validate := func(text []byte) error {
		var tree any
		if err := yaml.Unmarshal(text, &tree); err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		data, _ := json.Marshal(tree)
		value, err := schemadoc.ParseData(data)
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		return validator.Validate(&value)
	}
	if all, _ := os.ReadFile("testdata/all.yaml"); validate(all) != nil {
		t.Errorf("the schema rejects a valid file: %v", validate(all))
	}
	for _, tt := range wrongFiles {
		if tt.isWrongShape && validate([]byte(tt.text)) == nil {
			t.Errorf("the schema accepts %s", tt.text)
		}
	}
}

func TestFormatHasEveryOperation(t *testing.T) {
	var names []string
	for op := acl.All; acl.ParseOperation(op.Name()) == op; op++ {
		names = append(names, op.Name())
	}
	if got := fieldsOf(reflect.TypeFor[aclEntry]())["operations"].Tag.Get("enum"); got != strings.Join(names, "|") {
		t.Errorf("the format has %s, and brokers have %v", got, names)
	}
}

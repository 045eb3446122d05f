package protobuf

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

func mustParse(t testing.TB, text string, imports ...document.Import) *Schema {
	t.Helper()
	s, err := Parse(text, imports...)
	if err != nil {
		t.Fatalf("%.300s: %v", text, err)
	}
	return s
}

// The verdicts are those that Confluent documents for its registry.
func TestCompatibilityIsConfluents(t *testing.T) {
	data, err := os.ReadFile("testdata/compatibility.json")
	if err != nil {
		t.Fatal(err)
	}
	var cases []struct {
		Name, Old, New    string
		Backward, Forward bool
	}
	if err := json.Unmarshal(data, &cases); err != nil {
		t.Fatal(err)
	}
	if len(cases) < 44 {
		t.Fatalf("%d cases", len(cases))
	}
	for _, tt := range cases {
		older, newer := mustParse(t, tt.Old), mustParse(t, tt.New)
		for _, d := range []struct {
			name           string
			reader, writer *Schema
			want           bool
		}{{"backward", newer, older, tt.Backward}, {"forward", older, newer, tt.Forward}} {
			problems, err := d.reader.Reads(d.writer)
			if err != nil || (len(problems) == 0) != d.want {
				t.Errorf("%s, %s: got %v, %v, want compatible: %v", tt.Name, d.name, problems, err, d.want)
			}
		}
	}
}

const order = `syntax = "proto3";
package shop; // a comment
import "google/protobuf/timestamp.proto";
import "price.proto";
option java_multiple_files = true;
message Order { google.protobuf.Timestamp at = 1; Price price = 2; map<string, Price> others = 3; }`

var price = document.Import{Name: "price.proto", Text: `syntax = "proto3"; package shop; message Price { int64 cents = 1; }`}

const head = `syntax = "proto3"; package shop; `

func serialized(t *testing.T, s *Schema) string {
	t.Helper()
	text, err := s.Serialized()
	if err != nil {
		t.Fatal(err)
	}
	return text
}

func problemsOf(t *testing.T, reader, writer *Schema) string {
	t.Helper()
	problems, err := reader.Reads(writer)
	if err != nil {
		t.Fatal(err)
	}
	return strings.Join(problems, "; ")
}

func TestComparisonFollowsImports(t *testing.T) {
	const uses = head + `import "money.proto"; message Order { Money total = 1; }`
	with := func(text string, files ...string) *Schema {
		var imports []document.Import
		for i, f := range slices.Backward(files) {
			imports = append(imports, document.Import{Name: []string{"money.proto", "unit.proto"}[i], Text: f})
		}
		return mustParse(t, text, imports...)
	}
	const cents, text = head + `message Money { int64 cents = 1; }`, head + `message Money { string cents = 1; }`
	const inner = head + `import "unit.proto"; message Money { map<string, Unit> units = 1; Money more = 2; }`
	for _, tt := range []struct {
		name           string
		writer, reader *Schema
		problem        string
	}{
		{"the same import", with(uses, cents), with(uses, cents), ""},
		{"a field of another type", with(uses, cents), with(uses, text),
			"FIELD_SCALAR_KIND_CHANGED: the reader expects string, the writer has int64 (at /money.proto/Money/cents)"},
		{"a message that no field uses", with(uses, cents+`message Other { int32 a = 1; }`), with(uses, cents), ""},
		{"an import of the import", with(uses, inner, head+`message Unit { int32 a = 1; }`),
			with(uses, inner, head+`message Unit { float a = 1; }`), "/unit.proto/Unit/a"},
		{"a message that moves into the file", with(uses, cents), with(text + `message Order { Money total = 1; }`), "FIELD_SCALAR_KIND_CHANGED"},
		{"a message that becomes an enum", with(uses, cents), with(uses, head+`enum Money { NONE = 0; }`), "FIELD_KIND_CHANGED"},
		{"another package", with(uses, cents), with(head+`message Order { bank.Money total = 1; }`, `package bank; message Money { optional int64 cents = 1; }`), ""},
		{"another package and type", with(uses, cents),
			with(head+`message Order { bank.Money total = 1; }`, `package bank; message Money { optional bytes cents = 1; }`), "FIELD_SCALAR_KIND_CHANGED"},
		{"two built-in types", with(head + `message M { google.type.Decimal d = 1; }`), with(head + `message M { confluent.type.Decimal d = 1; }`), ""},
		{"a built-in type", with(uses, cents), with(head + `message Order { google.type.Money total = 1; }`), "FIELD_SCALAR_KIND_CHANGED"},
	} {
		if got := problemsOf(t, tt.reader, tt.writer); !strings.Contains(got, tt.problem) || (got == "") != (tt.problem == "") {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.problem)
		}
	}
}

func TestChangesOfOneofsAndLabels(t *testing.T) {
	for _, tt := range []struct{ writer, reader, problem string }{
		{`oneof pay { string card = 1; } oneof ship { string street = 2; }`, `oneof pay { string card = 1; string street = 2; }`, "FIELD_MOVED_TO_EXISTING_ONEOF"},
		{`oneof a { string x = 1; string y = 2; } oneof b { string z = 3; }`,
			`oneof a { string x = 1; } oneof b { string y = 2; string z = 3; }`, "FIELD_MOVED_TO_EXISTING_ONEOF"},
		{`oneof a { string x = 1; string y = 2; }`, `oneof a { string x = 1; } oneof b { string y = 2; }`, ""},
		{`oneof a { string x = 1; }`, `oneof a { string y = 2; }`, "ONEOF_FIELD_REMOVED"},
		{`optional string x = 1;`, `oneof a { int32 x = 1; }`, "FIELD_SCALAR_KIND_CHANGED"},
		{`oneof a { string x = 1; }`, `required string x = 1;`, "REQUIRED_FIELD_ADDED"},
		{`optional int32 x = 1;`, `required int32 x = 1;`, "FIELD_NUMERIC_LABEL_CHANGED"},
		{`repeated int32 x = 1;`, `oneof a { int32 x = 1; }`, "FIELD_NUMERIC_LABEL_CHANGED"},
		{`map<int32, M> x = 1;`, `map<string, M> x = 1;`, "FIELD_SCALAR_KIND_CHANGED"},
		{`map<int32, M> x = 1;`, `repeated XEntry x = 1; message XEntry { option map_entry = true; optional int64 key = 1; optional M value = 2; }`, ""},
		{`map<int32, M> x = 1;`, `repeated xEntry x = 1; message xEntry { option map_entry = true; optional int32 key = 1; optional M value = 2; }`, ""},
		{`optional E x = 1; message E { option map_entry = true; optional int32 key = 1; }`,
			`optional E x = 1; message E { optional string key = 1; }`, "FIELD_SCALAR_KIND_CHANGED"},
		{`optional group G = 1 {}`, `optional G g = 1; message G {}`, "FIELD_KIND_CHANGED"},
	} {
		got := problemsOf(t, mustParse(t, "message M {"+tt.reader+"}"), mustParse(t, "message M {"+tt.writer+"}"))
		if !strings.HasPrefix(got, tt.problem) || (got == "") != (tt.problem == "") {
			t.Errorf("%s, then %s: got %q, want %q", tt.writer, tt.reader, got, tt.problem)
		}
	}
}

func TestFeaturesOfAnEditionAreCompared(t *testing.T) {
	of := func(text string) *Schema { return mustParse(t, `edition = "2023"; `+text) }
	plain := of(`message M { M m = 1; }`)
	for text, problem := range map[string]string{
		`option features.message_encoding = DELIMITED; message M { M m = 1; }`:            "FIELD_KIND_CHANGED",
		`message M { M m = 1; int32 n = 2 [features.field_presence = LEGACY_REQUIRED]; }`: "REQUIRED_FIELD_ADDED",
	} {
		if got := problemsOf(t, of(text), plain); !strings.HasPrefix(got, problem) {
			t.Errorf("%s: got %q, want %q", text, got, problem)
		}
	}
}

// Each schema is accepted, converts a record, and has a text and a descriptor that are accepted too.
func TestSchemasOfConfluentsTools(t *testing.T) {
	for _, tt := range []struct{ name, text, record string }{
		{"a type of Google's APIs", `import "google/type/date.proto"; message M { google.type.Date day = 1; }`, `{"day":{"year":2026,"month":1,"day":2}}`},
		{"a decimal", `import "confluent/type/decimal.proto"; message M { confluent.type.Decimal d = 1; }`, `{"d":{"value":"AQ==","precision":3,"scale":2}}`},
		{"the path in Python", `import "confluent/types/decimal.proto"; message M { confluent.type.Decimal d = 1; }`, `{}`},
		{"no import of a built-in file", `message M { google.protobuf.Timestamp at = 1; google.type.Month m = 2; }`, `{"at":"2026-01-02T03:04:05Z","m":"MAY"}`},
		{"any JSON", `import "google/protobuf/struct.proto"; message M { google.protobuf.Struct s = 1; }`, `{"s":{"a":[null,1]}}`},
		{"tags", `import "confluent/meta.proto"; message M { string a = 1 [(confluent.field_meta).tags = "PII"]; }`, `{"a":"x"}`},
		{"an option without its import", `message M { int32 a = 1 [(confluent.field_meta) = { params: [ { key: "connect.type", value: "int16" } ] }]; }`, `{"a":1}`},
		{"an option that is not declared", `message M { int32 a = 1 [(acme.unit) = "kg", unknown = 1]; }`, `{"a":1}`},
		{"an import without a reference", `import "validate/validate.proto"; message M { string a = 1 [(validate.rules).string.min_len = 1]; }`, `{"a":"x"}`},
		{"a reference with another name", `import "shop/v1/price.proto"; message M { Price p = 1; }`, `{"p":{"cents":"5"}}`},
		{"equal names in two enums", `message M { A a = 1; B b = 2; } enum A { NONE = 0; X = 1; } enum B { NONE = 0; X = 2; }`, `{"a":"NONE","b":"X"}`},
		{"a first value that is not 0", `message M { E e = 1; } enum E { LOW = -1; NONE = 0; }`, `{"e":"NONE"}`},
		{"no value 0", `message M { E e = 1; } enum E { ONE = 1; UNO = 1; }`, `{"e":"ONE"}`},
		{"equal JSON names", `message M { int32 a_b = 1; int32 aB = 2; }`, `{"a_b":1,"aB":2}`},
		{"an entry in lower case",
			`message M { repeated idsEntry ids = 1; message idsEntry { option map_entry = true; string key = 1; int32 value = 2; } }`, `{"ids":{"a":1}}`},
		{"the entry of a map", `message M { repeated .shop.M.ByIdEntry by_id = 1; message ByIdEntry { option map_entry = true; int32 key = 1; M value = 2; } }`,
			`{"byId":{"1":{"byId":{}}}}`},
	} {
		s := mustParse(t, head+tt.text, price)
		for _, text := range []string{s.Text(false), s.Text(true), serialized(t, s), s.TextWithoutExtensions()} {
			again := mustParse(t, text, price)
			data, err := again.Encode(nil, []byte(tt.record), "")
			if err != nil {
				t.Fatalf("%s: %v", tt.name, err)
			}
			if got, err := s.Decode(data, 1000); err != nil || string(got) != tt.record {
				t.Errorf("%s: got %s, %v, want %s", tt.name, got, err, tt.record)
			}
			if problems := problemsOf(t, again, s) + problemsOf(t, s, again); problems != "" {
				t.Errorf("%s: %s", tt.name, problems)
			}
		}
	}
}

func TestImportedTypeComesBeforeOtherReferences(t *testing.T) {
	s := mustParse(t, `package a.b; import "outer.proto"; message M { optional T t = 1; }`,
		document.Import{Name: "inner.proto", Text: `package a.b; message T {}`},
		document.Import{Name: "outer.proto", Text: `package a; import "inner.proto"; message T {}`})
	if text := s.Text(true); !strings.Contains(text, " .a.T t") {
		t.Error(text)
	}
}

// Confluent's serializers count the messages that the text declares, so a map counts only if its entry is written out.
func TestIndexOfANestedMessage(t *testing.T) {
	const inner = `message Inner { int32 a = 1; }`
	const entry = `repeated MEntry m = 1; message MEntry { option map_entry = true; int32 key = 1; int32 value = 2; }`
	explicit := mustParse(t, head+`message M { `+entry+inner+` }`)
	for _, tt := range []struct {
		text  string
		index byte
	}{
		{head + `message M { map<int32, int32> m = 1; ` + inner + ` }`, 0},
		{explicit.Text(false), 1},
		{mustParse(t, serialized(t, explicit)).Text(false), 1},
		{explicit.Text(true), 0},
	} {
		data, err := mustParse(t, tt.text).Encode(nil, []byte(`{}`), "M.Inner")
		if want := []byte{4, 0, 2 * tt.index}; err != nil || !slices.Equal(data, want) {
			t.Errorf("%s: got %v, %v, want %v", tt.text, data, err, want)
		}
	}
}

func TestInvalidSchemasAreRejected(t *testing.T) {
	for _, text := range []string{
		`syntax`, `syntax = "proto4";`, `edition = "2099";`, `message M { string a = 1 }`, `message M {`, `/* a`, `option a = "b`, `option = 1;`,
		`bad-message M {}`, `message M { oneof o { repeated int32 a = 1; } }`, `abcd`, "AAAA",
	} {
		if _, err := ParseWith(document.Stored(), text); err == nil {
			t.Errorf("%s is accepted", text)
		}
	}
	const want = `(schema):2:15: expected "=", found "1"`
	if _, err := Parse("message M {\n     string a 1; }"); err == nil || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
}

func TestStoredSchemasAreReadMoreLenientlyThanNewOnes(t *testing.T) {
	for text, rejection := range map[string]string{
		`message M { N a = 1; }`:                       "shop.M: the type N is not in the schema or in its references",
		`service S { rpc Call(N) returns (N); }`:       "the type N",
		`message M { string a = 1; string b = 1; }`:    "the same number",
		`message M { string a = 1; string a = 2; }`:    "used twice",
		`message M { string a = 0; }`:                  "not between",
		`message M { string a-b = 1; }`:                "not a valid name",
		`message M { reserved 1 to 3; string a = 2; }`: "reserved number",
		`message M { required string a = 1; }`:         "proto3",
		`message M { map<float, string> a = 1; }`:      "keys",
		`enum E {}`: "no value",
		`message M { string a = 1; } enum M { A = 0; }`: "two types",
	} {
		if _, err := Parse(head + text); err == nil || !strings.Contains(err.Error(), rejection) {
			t.Errorf("%s: got %v, want %q", text, err, rejection)
		}
		stored, err := ParseWith(document.Stored(), head+text)
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		checkTexts(t, stored)
	}
	stored, err := ParseWith(document.Stored(), head+`message M { Price a = 1; }`)
	if err != nil {
		t.Fatal(err)
	}
	if problems := problemsOf(t, mustParse(t, head+`message M { .shop.Price a = 1; }`, price), stored); problems != "" {
		t.Errorf("the schema with the missing reference cannot follow: %s", problems)
	}
}

func numbered(format string, count int) string {
	var b strings.Builder
	for i := range count {
		fmt.Fprintf(&b, format, 20_000+i)
	}
	return b.String()
}

func TestSchemasOfAMegabyteAreAccepted(t *testing.T) {
	for name, text := range map[string]string{
		"fields":   head + "message M {" + numbered("bool f%[1]d=%[1]d;", 58_000) + "}",
		"options":  head + "message M {" + numbered(`optional string column_%[1]d = %[1]d [deprecated = true, json_name = "c%[1]d"];`, 13_000) + "}",
		"messages": head + numbered("message M%[1]d{M%[1]d m=1;}", 38_000),
	} {
		if len(text) < 1_000_000 {
			t.Errorf("%s: only %d bytes", name, len(text))
		}
		s := mustParse(t, text)
		if problems := problemsOf(t, s, s); problems != "" {
			t.Errorf("%s: %s", name, problems)
		}
	}
}

func TestWorkIsBounded(t *testing.T) {
	long := strings.Repeat("a", 1000)
	for name, text := range map[string]string{
		"messages":     strings.Repeat("message M {", maxNesting+1) + strings.Repeat("}", maxNesting+1),
		"values":       "option a = " + strings.Repeat("{a:", 100) + "1" + strings.Repeat("}", 100) + ";",
		"option name":  "option " + strings.Repeat("a.", 100) + "a = 1;",
		"package":      "package " + strings.Repeat("a.", 100) + "a;",
		"name":         "message M" + long + long + " {}",
		"items":        "option a = [" + strings.Repeat("1,", 400_000) + "];",
		"type names":   "package " + long + "; message M {" + numbered("optional M f%[1]d = %[1]d;", 10_000) + "}",
		"option names": "package " + long + "; message M {} extend M { optional int32 x = 1; }" + strings.Repeat("option (x) = 1;", 10_000),
		"ranges":       "message M { extensions " + numbered("%d,", 1000) + `1 [a = "` + long + `"]; }`,
	} {
		if _, err := Parse(text); err == nil {
			t.Errorf("%s: there is no bound", name)
		} else if len(err.Error()) > 1000 {
			t.Errorf("%s: a message of %d bytes", name, len(err.Error()))
		}
	}
	wide := mustParse(t, head+"message M {"+numbered("bool f%[1]d=%[1]d;", 58_000)+"}")
	if _, err := wide.Encode(nil, []byte("{}"), ""); !errors.Is(err, document.ErrTooDense) {
		t.Errorf("the library gets a schema of any size: %v", err)
	}
}

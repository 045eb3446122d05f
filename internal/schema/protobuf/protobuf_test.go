package protobuf

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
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

// Python's clients send schemas in the serialized form, and ask for it.
func TestSerializedFormIsTheSameSchema(t *testing.T) {
	s := mustParse(t, order, price)
	serialized, err := s.Serialized()
	if err != nil {
		t.Fatal(err)
	}
	again := mustParse(t, serialized, price)
	if text, err := again.Serialized(); err != nil || text != serialized || again.Text(false) != serialized {
		t.Errorf("%v: %s became %s", err, serialized, text)
	}
	for _, pair := range [][2]*Schema{{s, again}, {again, s}} {
		if problems, err := pair[0].Reads(pair[1]); err != nil || len(problems) > 0 {
			t.Errorf("%v, %v", problems, err)
		}
	}
	for _, m := range again.file.MessageType { // as Python's library serializes it
		for _, f := range m.Field {
			f.JsonName = nil
		}
	}
	if shorter, err := again.Serialized(); err != nil || shorter == serialized {
		t.Error(err)
	} else if text, err := mustParse(t, shorter, price).Serialized(); err != nil || text != serialized {
		t.Errorf("%v: without JSON names %s became %s", err, serialized, text)
	}
	form, err := CanonicalForm(order)
	if form != mustParse(t, order, price).CanonicalForm() {
		t.Error("a schema has another form than its text")
	}
	if other, err2 := CanonicalForm(strings.ReplaceAll(order, "// a comment", "/* another */ ")); err != nil || err2 != nil || form == "" || form != other {
		t.Errorf("%q, %v and %q, %v", form, err, other, err2)
	}
}

func TestInvalidSchemasAreRefused(t *testing.T) {
	for _, text := range []string{
		`syntax`, `message M { string a = 1 }`, `syntax = "proto3"; message M { N a = 1; }`, `syntax = "proto3"; message M { string a = 1; string b = 1; }`,
		`syntax = "proto3"; import "missing.proto";`, `syntax = "proto3"; import "/etc/hostname";`, `syntax = "proto3"; import "(schema)";`, `abcd`, "AAAA",
	} {
		if _, err := Parse(text); err == nil {
			t.Errorf("%s is accepted", text)
		}
	}
}

func TestWorkIsBounded(t *testing.T) {
	fields := func(count int) string {
		var b strings.Builder
		for i := range count {
			fmt.Fprintf(&b, "bool f%d = %d;", i, i+1)
		}
		return b.String()
	}
	long := strings.Repeat("a", 2000)
	for name, text := range map[string]string{
		"depth":      strings.Repeat("message M {", maxDepth+1) + strings.Repeat("}", maxDepth+1),
		"fields":     `syntax = "proto3"; message M {` + fields(maxStatements+1) + `}`,
		"statements": strings.Repeat(";", 4*maxStatements+1),
		"names":      `syntax = "proto3"; package ` + long + long + `; message M {` + fields(1250) + `}`,
	} {
		if _, err := Parse(text); err == nil {
			t.Errorf("%s: there is no bound", name)
		} else if len(err.Error()) > 1000 {
			t.Errorf("%s: a message of %d bytes", name, len(err.Error()))
		}
	}
	half := `syntax = "proto3"; message M {` + fields(maxTokens/9) + `}`
	if mustParse(t, half).CanonicalForm() == "" {
		t.Error("a schema has no form")
	}
	if _, err := Parse(half, document.Import{Name: "other.proto", Text: half}); !errors.Is(err, errTooLong) {
		t.Errorf("imports do not count: %v", err)
	}
	if b := new(tokenBudget); b.checkText(`/*/ a b c */ d`) != nil || b.tokens != 1 {
		t.Errorf("%d tokens after a comment that begins with a slash", b.tokens)
	}
	if err := new(tokenBudget).checkText(`message M { string a = 1 [(b) = "{{{", (c) = '\'{{' ]; } /* {{{ */ // {{{`); err != nil {
		t.Error(err)
	}
}

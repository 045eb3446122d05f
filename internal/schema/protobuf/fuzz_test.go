package protobuf

import (
	"encoding/json"
	"os"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
	"github.com/barnabas-broker/barnabas/internal/testkit/fuzzcost"
)

// FuzzParse checks that a schema's text is the same schema, which reads its own data.
func FuzzParse(f *testing.F) {
	data, err := os.ReadFile("testdata/compatibility.json")
	if err != nil {
		f.Fatal(err)
	}
	var cases []struct{ Old, New string }
	if err := json.Unmarshal(data, &cases); err != nil {
		f.Fatal(err)
	}
	for _, tt := range cases {
		f.Add(tt.Old)
		f.Add(tt.New)
	}
	f.Add(`syntax = "proto2"; package a.b; message M { optional group G = 1 { required M m = 2; ` +
		`} extensions 100 to 200; } extend M { optional int32 x = 100 [deprecated = true]; }`)
	f.Add(`syntax = "proto3"; import "google/protobuf/any.proto"; message M { map<int32, google.protobuf.Any> a = 1; ` +
		`optional bytes b = 2; oneof o { E c = 3; } enum E { Z = 0; reserved 3; } }`)
	for _, text := range compilable {
		f.Add(text)
		f.Add(compile(f, text))
	}
	builtInFiles() // not part of the cost of the first input
	f.Fuzz(func(t *testing.T, text string) {
		defer fuzzcost.Bound(t, len(text), 4096)()
		if s, err := Parse(text); err == nil { // the input may be invalid
			checkTexts(t, s)
			s.Decode([]byte{0}, 1000)
		}
	})
}

// checkTexts checks that each text of a schema without references has the form that the schema reports, and reads its data.
func checkTexts(t *testing.T, s *Schema) {
	t.Helper()
	for _, normalize := range []bool{false, true} {
		text := s.Text(normalize)
		if form, err := CanonicalForm(text); err != nil || form != s.CanonicalForm(normalize) {
			t.Fatalf("%q is stored as %q, which has another form: %v", s.text, text, err)
		}
		again, err := ParseWith(document.Stored(), text)
		if err != nil {
			t.Fatalf("%q is stored as %q: %v", s.text, text, err)
		}
		if problems, err := s.Reads(again); err == nil && len(problems) > 0 && checkFile(s.file, s.symbols) == nil {
			t.Fatalf("%q cannot read its own data: %v", s.text, problems)
		}
	}
	s.Serialized()
}

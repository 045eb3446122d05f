package protobuf

import (
	"encoding/json"
	"os"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/fuzzcost"
)

// FuzzParse checks that a schema's text is the same schema, which reads its own data, also in the serialized form.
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
	f.Add(`syntax = "proto2"; package a.b; message M { optional group G = 1 { required M m = 2; } extensions 100 to 200; } extend M { optional int32 x = 100 [deprecated = true]; }`)
	f.Add(`syntax = "proto3"; import "google/protobuf/any.proto"; message M { map<int32, google.protobuf.Any> a = 1; optional bytes b = 2; oneof o { E c = 3; } enum E { Z = 0; reserved 3; } }`)
	f.Fuzz(func(t *testing.T, text string) {
		defer fuzzcost.Bound(t, len(text), 4096)()
		s, err := Parse(text)
		if err != nil {
			return // refusing is a fine answer
		}
		if _, err := CanonicalForm(text); err != nil {
			t.Fatalf("%q has no form: %v", text, err)
		}
		serialized, err := s.Serialized()
		if err != nil {
			t.Fatal(err)
		}
		for _, stored := range []string{s.Text(false), serialized} {
			again, err := Parse(stored)
			if err != nil {
				t.Fatalf("%q is stored as %q: %v", text, stored, err)
			}
			if problems, err := s.Reads(again); err == nil && len(problems) > 0 {
				t.Fatalf("%q cannot read its own data: %v", text, problems)
			}
		}
	})
}

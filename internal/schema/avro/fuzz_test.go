package avro

import (
	"encoding/json"
	"os"
	"testing"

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
	f.Add(`{"type":"record","name":"a.N","aliases":["M",".x"],"fields":[{"name":"f","type":["null","N"],"default":null,` +
		`"order":"ignore"},{"name":"e","type":{"type":"enum","name":"b.E","symbols":["A"],"default":"A"}}]}`)
	f.Fuzz(func(t *testing.T, text string) {
		defer fuzzcost.Bound(t, len(text), 4096)()
		s, err := Parse(text)
		if err != nil {
			return // the input may be invalid
		}
		for _, normalize := range []bool{false, true} {
			stored := s.Text(normalize)
			again, err := Parse(stored)
			if err != nil || again.Text(normalize) != stored {
				t.Fatalf("%q is stored as %q: %v", text, stored, err)
			}
			if problems, err := s.Reads(again); err == nil && len(problems) > 0 {
				t.Fatalf("%q cannot read its own data: %v", text, problems)
			}
		}
	})
}

package avro

import (
	"encoding/json"
	"fmt"
	"os"
	"runtime"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

// The verdicts are those of Avro's own check, which Confluent's registry asks.
func TestCompatibilityIsAvros(t *testing.T) {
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
	if len(cases) < 51 {
		t.Fatalf("%d cases", len(cases))
	}
	for _, tt := range cases {
		before, after := mustParse(t, tt.Old), mustParse(t, tt.New)
		for _, d := range []struct {
			name           string
			reader, writer *Schema
			want           bool
		}{{"backward", after, before, tt.Backward}, {"forward", before, after, tt.Forward}} {
			problems, err := d.reader.Reads(d.writer)
			if err != nil || (len(problems) == 0) != d.want {
				t.Errorf("%s, %s: got %v, %v, want compatible: %v", tt.Name, d.name, problems, err, d.want)
			}
		}
	}
}

func mustParse(t *testing.T, text string) *Schema {
	t.Helper()
	s, err := Parse(text)
	if err != nil {
		t.Fatalf("%.300s: %v", text, err)
	}
	return s
}

func TestTextIsOneForAllSpellings(t *testing.T) {
	for _, tt := range []struct{ text, want string }{
		{` "int" `, `"int"`},
		{`{"type":"int"}`, `"int"`},
		{`{"type":"long","a":1,"type":"int","b":2,"a":3}`, `{"type":"int","a":3,"b":2}`},
		{"/* a \" */ {\"type\": // b\n\"int\",\"a\":\"/* \\\" // */\"} // c", `{"type":"int","a":"/* \" // */"}`},
		{`{"type":{"type":"string"}}`, `"string"`},
		{`{"logicalType":"date","type":"int"}`, `{"type":"int","logicalType":"date"}`},
		{`{"fields":[{"type":"int","name":"a","default":1}],"name":"x.y.N","doc":"d","type":"record"}`,
			`{"type":"record","name":"N","namespace":"x.y","doc":"d","fields":[{"name":"a","type":"int","default":1}]}`},
		{`{"type":"record","name":"N","namespace":"x","fields":[{"name":"next","type":["null","x.N"]},{"name":"e",` +
			`"type":{"type":"enum","namespace":"x","name":"E","symbols":["A","B"],"default":"A"}},{"name":"f","type":"E","order":"ascending"}]}`,
			`{"type":"record","name":"N","namespace":"x","fields":[{"name":"next","type":["null","N"]},{"name":"e",` +
				`"type":{"type":"enum","name":"E","symbols":["A","B"],"default":"A"}},{"name":"f","type":"E"}]}`},
		{`{"type":"fixed","size":3,"name":"F","aliases":["G"],"z":1,"a":{"b":[true,null,1.50,"<"]}}`,
			`{"type":"fixed","name":"F","size":3,"z":1,"a":{"b":[true,null,1.50,"<"]},"aliases":["G"]}`},
	} {
		got := mustParse(t, tt.text).Text(false)
		if got != tt.want {
			t.Errorf("%s:\n got %s\nwant %s", tt.text, got, tt.want)
		}
		if again := mustParse(t, got).Text(false); again != got {
			t.Errorf("%s becomes %s", got, again)
		}
	}
	for text, want := range map[string]string{
		`{"type":"int","z":1,"a":{"c":2,"b":3}}`: `{"type":"int","a":{"b":3,"c":2},"z":1}`,
		`{"type":"record","name":"R","doc":"","aliases":["T","S","T"],"fields":[{"name":"f","type":"double","default":1,` +
			`"aliases":["h","g"]}]}`: `{"type":"record","name":"R","fields":[{"name":"f","type":"double","default":1.0,"aliases":["g","h"]}],"aliases":["S","T"]}`,
	} {
		if got := mustParse(t, text).Text(true); got != want {
			t.Errorf("normalized: %s, want %s", got, want)
		}
	}
}

func TestFloatDefaultMayBeInQuotes(t *testing.T) {
	for given, want := range map[string]string{`"NaN"`: `"NaN"`, `"-Infinity"`: `"-Infinity"`, `"2"`: `2.0`, `"many"`: ""} {
		s, err := Parse(`{"type":"record","name":"R","fields":[{"name":"f","type":"double","default":` + given + `}]}`)
		if (err != nil) != (want == "") || (err == nil && !strings.HasSuffix(s.Text(false), `"default":`+want+`}]}`)) {
			t.Errorf("%s: %v", given, err)
		}
	}
}

// Confluent's registry has accepted these. Each has the data 02, and can be imported by a new schema.
func TestStoredSchemasAreReadLeniently(t *testing.T) {
	for text, want := range map[string]string{
		`{"type":"record","name":"R","fields":[{"name":"a","type":"int","default":null}]}`:       `{"a":1}`,
		`{"type":"record","name":"R","namespace":"db-1.x","fields":[{"name":"a","type":"int"}]}`: `{"a":1}`,
		`{"type":"record","name":"R","fields":[{"name":"a \"b","type":"int"}]}`:                  `{"a \"b":1}`,
		`{"type":"enum","name":"E","symbols":["1","a-\\b"]}`:                                     `"a-\\b"`,
		`{"type":"enum","name":"E","symbols":["A","B"],"default":"C"}`:                           `"B"`,
	} {
		stored, err := ParseWith(document.Stored(), text)
		if _, rejection := Parse(text); rejection == nil || err != nil {
			t.Errorf("%s: new: %v; stored: %v", text, rejection, err)
			continue
		}
		if got, err := stored.Decode([]byte{2}, 100); string(got) != want || stored.Text(false) != text {
			t.Errorf("%s has the text %s and the data %s, %v", text, stored.Text(false), got, err)
		}
		if _, err := Parse(`"int"`, document.Import{Name: "old", Text: text}); err != nil {
			t.Errorf("%s as an import: %v", text, err)
		}
	}
}

func TestImportedTypeMayBeDefinedAgain(t *testing.T) {
	money := document.Import{Name: "Money", Text: `{"type":"record","name":"Money","fields":[{"name":"a","type":["null","int"]}]}`}
	if _, err := Parse(`["null",`+money.Text+`]`, money, money); err != nil {
		t.Error(err)
	}
	if _, err := Parse(strings.Replace(money.Text, "int", "long", 1), money); err == nil {
		t.Error("another definition is accepted")
	}
}

func TestInvalidSchemasAreRejected(t *testing.T) {
	record := func(fields string) string { return `{"type":"record","name":"N","fields":[` + fields + `]}` }
	for _, text := range []string{
		``, `{`, `"int" "int"`, `"nothing"`, `1`, `{}`, `{"type":"record","fields":[]}`, `{"type":"record","name":"1N","fields":[]}`,
		`{"type":"record","name":"int","fields":[]}`, `{"type":"array"}`, `{"type":"enum","name":"E","symbols":["A","A"]}`,
		`{"type":"enum","name":"E","symbols":["A"],"default":"B"}`, `{"type":"fixed","name":"F","size":-1}`, `["int","int"]`, `["int",["string"]]`,
		record(`{"name":"a"}`), record(`{"type":"int"}`), record(`{"name":"a","type":"int"},{"name":"a","type":"int"}`),
		record(`{"name":"a","type":"int","default":"1"}`), record(`{"name":"a","type":"int","default":3000000000}`),
		record(`{"name":"a","type":{"type":"record","name":"N","fields":[]}}`), `"int" /*`,
	} {
		if s, err := Parse(text); err == nil {
			t.Errorf("%s is taken for %s", text, s.Text(false))
		}
	}
}

func TestWorkIsBounded(t *testing.T) {
	var fields strings.Builder
	for i := range 2000 {
		fmt.Fprintf(&fields, `,{"name":"f%d","type":"int","default":0}`, i)
	}
	deep := strings.Repeat(`{"type":"array","items":`, document.MaxDepth+1) + `"int"` + strings.Repeat("}", document.MaxDepth+1)
	for name, text := range map[string]string{
		"aliases": `{"type":"record","name":"R","namespace":"` + strings.Repeat("a", maxNameBytes) + `","aliases":["int"` +
			strings.Repeat(`,"int"`, document.DefaultMaxBytes/maxNameBytes) + `],"fields":[]}`,
		"defaults": `{"type":"record","name":"R","fields":[{"name":"a","type":{"type":"array","items":{"type":"record","name":"S","fields":[` +
			fields.String()[1:] + `]}},"default":[{}` + strings.Repeat(`,{}`, 6000) + `]}]}`,
		"depth": deep, "size": `"` + strings.Repeat("a", document.DefaultMaxBytes) + `"`,
		"values": `{"type":"fixed","name":"F","size":1,"aliases":[` + strings.Repeat(`"",`, 345_000) + `""]}`,
	} {
		if _, err := Parse(text); err == nil {
			t.Errorf("%s: there is no bound", name)
		}
	}
	// Each of the reader's branches is compared with each of the writer's.
	union := func(prefix string) *Schema {
		var b strings.Builder
		for i := range 3000 {
			fmt.Fprintf(&b, `,{"type":"fixed","name":"%s%d","size":1}`, prefix, i)
		}
		return mustParse(t, "["+b.String()[1:]+"]")
	}
	if _, err := union("a").Reads(union("b")); err != document.ErrTooComplex {
		t.Errorf("nine million comparisons: %v", err)
	}
}

// bytesOf returns how many bytes of memory f allocates.
func bytesOf(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

// Everything inside a type inherits its namespace, and messages name the place in the schema.
func TestLongNamesAreNotCopied(t *testing.T) {
	const count = 500
	schemas := func(length int) (reader, writer string) {
		long := strings.Repeat("a", length)
		var fields, aliases strings.Builder
		for i := range count {
			fmt.Fprintf(&fields, `,{"name":"f%d","type":{"type":"record","name":"T%d","fields":[{"name":"x","type":"int"}]}}`, i, i)
			fmt.Fprintf(&aliases, `,"a%d"`, i)
		}
		text := `{"type":"record","name":"R","namespace":"` + long + `","aliases":[` + aliases.String()[1:] +
			`],"fields":[{"name":"` + long + `","type":{"type":"record","name":"S","fields":[` + fields.String()[1:] + `]}}]}`
		return text, strings.ReplaceAll(text, `"int"`, `"string"`)
	}
	measure := func(length int) uint64 {
		reader, writer := schemas(length)
		return bytesOf(func() {
			r, w := mustParse(t, reader), mustParse(t, writer)
			if problems, err := r.Reads(w); err != nil || len(problems) == 0 || len(strings.Join(problems, "")) > 20_000 {
				t.Errorf("%d problems, %v", len(problems), err)
			}
		})
	}
	short, long := measure(1), measure(maxNameBytes)
	if more := long - short; long > short && more > count*maxNameBytes/4 {
		t.Errorf("names of %d bytes take %d bytes more in %d types", maxNameBytes, more, count)
	}
	if _, err := Parse(`{"type":"fixed","size":1,"name":"` + strings.Repeat("a", maxNameBytes+1) + `"}`); err == nil {
		t.Error("names have no bound")
	}
}

// Two types are compared once, however many fields have them.
func TestEqualFieldsAreComparedOnce(t *testing.T) {
	var symbols, fields strings.Builder
	for i := range 1000 {
		fmt.Fprintf(&symbols, `,"s%d"`, i)
		fmt.Fprintf(&fields, `,{"name":"g%d","type":"E"}`, i)
	}
	text := `{"type":"record","name":"R","fields":[{"name":"f","type":{"type":"enum","name":"E","symbols":[` +
		symbols.String()[1:] + `]}}` + fields.String() + `]}`
	var r compatibilityCheck
	if !r.canRead(mustParse(t, text).root, mustParse(t, text).root, nil) || r.Steps() > 10_000 {
		t.Errorf("%d steps for 1000 fields and 1000 symbols", r.Steps())
	}
}

// B can be read only if A can. While A is compared, B seems to be compatible.
func TestAssumptionEndsWithItsMismatch(t *testing.T) {
	text := func(last string) string {
		return `["null",{"type":"record","name":"A","fields":[{"name":"b","type":["null",{"type":"record",` +
			`"name":"B","fields":[{"name":"a","type":"A"}]}]},{"name":"x","type":"` + last + `"}]},"B"]`
	}
	if _, err := Parse(text("int")); err != nil {
		t.Fatal(err)
	}
	reader, writer := mustParse(t, text("int")), mustParse(t, text("string"))
	var r compatibilityCheck
	a, b := 1, 2
	if r.canRead(reader.root.branches[a], writer.root.branches[a], nil) || r.canRead(reader.root.branches[b], writer.root.branches[b], nil) {
		t.Error("a record is compatible though it contains one that is not")
	}
}

func TestWholeNumberWithAPointIsAnIntegerUnlessAFloatFits(t *testing.T) {
	for schema, want := range map[string]string{`"int"`: "\x02", `["null","long"]`: "\x02\x02", `["long","float"]`: "\x02\x00\x00\x80\x3f"} {
		s, err := ParseWith(document.Options{}, schema)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := s.Encode(nil, &document.Value{Kind: document.Number, Text: "1.0"}); err != nil || string(got) != want {
			t.Errorf("%s: got %q and %v, want %q", schema, got, err, want)
		}
	}
}

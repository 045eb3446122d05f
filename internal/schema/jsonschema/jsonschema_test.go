package jsonschema

import (
	"encoding/json"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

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
	if len(cases) < 41 {
		t.Fatalf("%d cases", len(cases))
	}
	for _, tt := range cases {
		check(t, tt.Name, tt.Old, tt.New, tt.Backward, tt.Forward)
	}
}

func check(t *testing.T, name, before, after string, backward, forward bool) {
	t.Helper()
	older, newer := mustParse(t, before), mustParse(t, after)
	for _, d := range []struct {
		name           string
		reader, writer *Schema
		want           bool
	}{{"backward", newer, older, backward}, {"forward", older, newer, forward}} {
		problems, err := d.reader.Reads(d.writer)
		if err != nil || (len(problems) == 0) != d.want {
			t.Errorf("%s, %s: got %v, %v, want compatible: %v", name, d.name, problems, err, d.want)
		}
	}
}

func mustParse(t testing.TB, text string, imports ...document.Import) *Schema {
	t.Helper()
	s, err := Parse(text, imports...)
	if err != nil {
		t.Fatalf("%.300s: %v", text, err)
	}
	return s
}

func TestCompatibilityOfOtherKeywords(t *testing.T) {
	const draft2020 = `"$schema":"https://json-schema.org/draft/2020-12/schema",`
	for _, tt := range []struct {
		name, before, after string
		backward, forward   bool
	}{
		{"a recursive schema gets a property in a closed object", `{"properties":{"next":{"$ref":"#"}},"additionalProperties":false}`,
			`{"properties":{"next":{"$ref":"#"},"a":{}},"additionalProperties":false}`, true, false},
		{"a recursive schema changes inside",
			`{"$ref":"#/definitions/n","definitions":{"n":{"properties":{"next":{"$ref":"#/definitions/n"},"a":{"type":"string"}}}}}`,
			`{"$ref":"#/definitions/n","definitions":{"n":{"properties":{"next":{"$ref":"#/definitions/n"},"a":{"type":"integer"}}}}}`, false, false},
		{"a schema that is only itself", `{"$ref":"#"}`, `{"allOf":[{"$ref":"#"}]}`, true, true},
		{"exclusive maximum", `{"maximum":4}`, `{"exclusiveMaximum":5}`, true, false},
		{"exclusive maximum of draft 4", `{"maximum":5,"exclusiveMaximum":true}`, `{"maximum":5}`, true, false},
		{"multiples", `{"multipleOf":10}`, `{"multipleOf":5}`, true, false},
		{"values of an enum get a type", `{"enum":["a",1]}`, `{"type":["string","integer"]}`, true, false},
		{"a value and a list without it", `{"const":"a"}`, `{"const":"a","enum":["b"]}`, false, true},
		{"conditions of another type", `{"type":"string"}`, `{"type":["string","object"],"required":["a"],"minItems":3}`, true, false},
		{"tuples", draftOf(`"items":[{"type":"string"}]`), `{` + draft2020 + `"prefixItems":[{"type":"string"},{"type":"string"}]}`, false, true},
		{"a list becomes an open tuple", draftOf(`"items":{"type":"null"}`), draftOf(`"items":[{"type":"null"}]`), false, false},
		{"names get a pattern that matches all", `{}`, `{"propertyNames":{"type":"string","pattern":"x*"}}`, true, true},
		{"names get a pattern with anchors", `{}`, `{"propertyNames":{"pattern":"^x*$"}}`, false, true},
		{"names get a pattern that needs a letter", `{}`, `{"propertyNames":{"pattern":"x+"}}`, false, true},
		{"closed tuples", draftOf(`"items":[{}],"additionalItems":false`), `{` + draft2020 + `"prefixItems":[{},{"type":"string"}],"items":false}`, true, false},
		{"properties by pattern", `{"patternProperties":{"^a":{"type":"integer"}}}`, `{"patternProperties":{"^a":{"type":"number"}}}`, true, false},
		{"not", `{"not":{"type":"string"}}`, `{"not":{"type":"string","maxLength":3}}`, true, false},
		{"a condition that stays", `{"if":{"type":"string"},"then":{"maxLength":3}}`, `{"then":{"maxLength":3},"if":{"type":"string"},"title":"x"}`, true, true},
		{"a condition that changes", `{"if":{"type":"string"},"then":{"maxLength":3}}`, `{"if":{"type":"string"},"then":{"maxLength":4}}`, true, false},
		{"a condition changes behind a reference", `{"if":{"type":"string"},"then":{"$ref":"#/$defs/a"},"$defs":{"a":{"maxLength":4}}}`,
			`{"if":{"type":"string"},"then":{"$ref":"#/$defs/a"},"$defs":{"a":{"maxLength":3}}}`, false, true},
		{"a tiny multiple", `{"multipleOf":1e-10}`, `{"multipleOf":1}`, false, true},
		{"a list of types becomes anyOf", `{"type":["string","null"]}`, `{"anyOf":[{"type":"null"},{"type":"string"}]}`, true, true},
		{"two branches of oneOf become one that overlaps with a third",
			`{"oneOf":[{"const":1},{"const":2},{"const":3}]}`, `{"oneOf":[{"type":"integer"},{"const":3}]}`, false, false},
		{"a new branch of oneOf contains the old schema", `{"type":"string"}`, `{"oneOf":[{"type":"string"},{}]}`, false, false},
		{"a new branch of oneOf may overlap", `{"required":["a"]}`, `{"oneOf":[{"required":["a"]},{"required":["b"]}]}`, true, false},
		{"a pattern takes a property over", `{"properties":{"n_1":{"type":"integer"}},"additionalProperties":false}`,
			`{"patternProperties":{"^n_":{"type":"number"}},"additionalProperties":false}`, true, false},
		{"a new pattern limits a property", `{"properties":{"n":{}},"additionalProperties":false}`,
			`{"properties":{"n":{}},"patternProperties":{"^n":{"type":"number"}},"additionalProperties":false}`, false, false},
		{"a new property was under a pattern", `{"patternProperties":{"^n":{}},"additionalProperties":false}`,
			`{"properties":{"n":{"type":"null"}},"patternProperties":{"^n":{}},"additionalProperties":false}`, false, true},
		{"a new pattern apart from the old", `{"patternProperties":{"^a":{}},"additionalProperties":false}`,
			`{"patternProperties":{"^a":{},"^b":{"type":"null"}},"additionalProperties":false}`, true, false},
		{"a new pattern that overlaps", `{"patternProperties":{"^a":{}},"additionalProperties":false}`,
			`{"patternProperties":{"^a":{},"^b?":{"type":"null"}},"additionalProperties":false}`, false, false},
		{"a pattern that is not RE2", `{"properties":{"a":{}},"patternProperties":{"^(?!a)":{"type":"integer"}}}`,
			`{"properties":{"a":{}},"patternProperties":{"^(?!a)":{"type":"number"}}}`, true, false},
		{"a dependency is removed", `{"dependencies":{"a":{"required":["b"]},"c":["d"]}}`, `{"dependencies":{"a":["b"]}}`, true, false},
		{"a lower minContains", `{"contains":{"type":"string"},"minContains":3}`, `{"contains":{"type":"string"},"minContains":2}`, true, false},
		{"minContains 0 is removed", `{"contains":{"type":"string"},"minContains":0}`, `{"contains":{"type":"string"}}`, false, true},
		{"more items count for maxContains", `{"contains":{"type":"integer"},"maxContains":1}`, `{"contains":{"type":"number"},"maxContains":1}`, false, false},
		{"unevaluatedProperties closes an object", `{` + draft2020 + `"allOf":[{"properties":{"a":{"type":"null"}}}],"unevaluatedProperties":false}`,
			`{` + draft2020 + `"allOf":[{"properties":{"a":{"type":"null"},"b":{"type":"null"}}}],"unevaluatedProperties":false}`, true, false},
		{"it closes branches", `{` + draft2020 + `"anyOf":[{"properties":{"a":{}}}],"unevaluatedProperties":false}`,
			`{` + draft2020 + `"anyOf":[{"properties":{"a":{},"b":{}}}],"unevaluatedProperties":false}`, true, false},
		{"unevaluatedItems closes a tuple", `{` + draft2020 + `"prefixItems":[{}],"unevaluatedItems":false}`,
			`{` + draft2020 + `"prefixItems":[{},{"type":"null"}],"unevaluatedItems":false}`, true, false},
		{"keywords beside a reference count since draft 2019-09",
			`{` + draft2020 + `"$ref":"#/$defs/a","maxLength":3,"$defs":{"a":{"type":"string"}}}`, `{"type":"string","maxLength":3}`, true, true},
		{"before, they do not", `{"$ref":"#/$defs/a","maxLength":3,"$defs":{"a":{"type":"string"}}}`, `{"type":"string","maxLength":3}`, false, true},
	} {
		check(t, tt.name, tt.before, tt.after, tt.backward, tt.forward)
	}
}

func draftOf(keywords string) string {
	return `{"$schema":"http://json-schema.org/draft-07/schema#",` + keywords + `}`
}

func TestReferencesAreResolved(t *testing.T) {
	text := document.Import{Name: "text.json", Text: `{"definitions":{"short":{"type":"string","maxLength":3}}}`}
	named := document.Import{Name: "https://example.com/types/named.json",
		Text: `{"type":"object","properties":{"name":{"$ref":"#name"}},"definitions":{"n":{"$id":"#name","type":"string","maxLength":3}}}`}
	relative := document.Import{Name: "https://example.com/types/more.json", Text: `{"properties":{"in":{"$ref":"named.json"}}}`}
	want := mustParse(t, `{"type":"string","maxLength":3}`)
	for _, schema := range []string{
		`{"$ref":"text.json#/definitions/short"}`,
		`{"$ref":"https://example.com/types/named.json#name"}`,
		`{"$ref":"https://example.com/types/named.json#/properties/name"}`,
		`{"$id":"https://example.com/types/this.json","$ref":"named.json#/properties/name"}`,
		`{"$ref":"https://example.com/types/more.json#/properties/in/definitions/n"}`,
		`{"$ref":"#/definitions/a~1b%20c/0","definitions":{"a/b c":{"type":"string","maxLength":3}}}`,
		`{"allOf":[{"$ref":"x.json"}],"definitions":{"x":{"$id":"x.json","type":"string","maxLength":3}}}`,
	} {
		s, err := Parse(schema, text, named, relative)
		if strings.Contains(schema, "/in/definitions") || strings.HasSuffix(schema, `/0"}`) || strings.Contains(schema, `c/0`) {
			if err == nil {
				t.Errorf("%s refers to nothing", schema)
			}
			continue
		}
		if err != nil {
			t.Errorf("%s: %v", schema, err)
			continue
		}
		for _, pair := range [][2]*Schema{{s, want}, {want, s}} {
			if problems, err := pair[0].Reads(pair[1]); err != nil || len(problems) > 0 {
				t.Errorf("%s: %v, %v", schema, problems, err)
			}
		}
	}
	if _, err := Parse(`{"$ref":"http://json-schema.org/draft-07/schema#"}`); err != nil {
		t.Errorf("the schema of schemas: %v", err)
	}
}

func TestInvalidSchemasAreRejected(t *testing.T) {
	for _, text := range []string{
		``, `1`, `"string"`, `{"type":"text"}`, `{"type":1}`, `{"properties":[]}`, `{"properties":{"a":1}}`, `{"required":"a"}`, `{"anyOf":[]}`,
		`{"maxLength":"3"}`, `{"$ref":"#/definitions/a"}`, `{"$ref":"file:///etc/hostname"}`,
		`{"$ref":"https://example.com/schema.json"}`, `{"definitions":{"a":{"type":"text"}}}`,
		`{"$id":"` + strings.Repeat("a", maxURIBytes+1) + `"}`,
	} {
		if _, err := Parse(text); err == nil {
			t.Errorf("%.100s is accepted", text)
		}
	}
}

// Other registries have accepted these, some by loading an address.
func TestStoredSchemasAreReadLeniently(t *testing.T) {
	for _, keywords := range []string{
		`"anyOf":[]`, `"type":"any"`, `"type":[{"type":"object"}]`, `"maximum":"Infinity"`,
		`"definitions":{"a":{"type":"text"},"b":1}`, `"examples":[{"$id":"%zz"}]`, `"required":"a"`,
		`"properties":{"a":{"$ref":"https://example.com/a.json"}}`,
	} {
		text := `{"minProperties":1,` + keywords + `}`
		stored, err := ParseWith(document.Stored(), text)
		if _, rejection := Parse(text); rejection == nil || err != nil {
			t.Errorf("%s: new: %v; stored: %v", text, rejection, err)
			continue
		}
		for reader, want := range map[*Schema]bool{stored: true, mustParse(t, `{"minProperties":1}`): true, mustParse(t, `{"minProperties":2}`): false} {
			if problems, err := reader.Reads(stored); err != nil || (len(problems) == 0) != want {
				t.Errorf("%s after %s: %v, %v", reader.Text(false), text, problems, err)
			}
		}
		if _, err := NewValidator(text); (err != nil) != strings.Contains(text, "$ref") {
			t.Errorf("%s: a validator: %v", text, err)
		}
	}
}

func TestTextKeepsTheOrderOfKeys(t *testing.T) {
	s := mustParse(t, ` { "type" : "object" , "properties": {"b": {"enum": ["<", 1.0]}, "a": true} } `)
	if got := s.Text(false); got != `{"type":"object","properties":{"b":{"enum":["<",1.0]},"a":true}}` {
		t.Error(got)
	}
	if got := s.Text(true); got != `{"properties":{"a":true,"b":{"enum":["<",1.0]}},"type":"object"}` {
		t.Errorf("normalized: %s", got)
	}
}

// A branch that cannot fit is left at the first mismatch.
func TestBranchIsLeftAtFirstMismatch(t *testing.T) {
	branches := make([]string, 50)
	for i := range branches {
		var properties strings.Builder
		for j := range 100 {
			fmt.Fprintf(&properties, `,"p%d":{"maxLength":%d}`, j, i)
		}
		branches[i] = fmt.Sprintf(`{"required":["kind"],"properties":{"kind":{"const":"k%d"}%s}}`, i, properties.String())
		branches[i] = fmt.Sprintf(`{"const":%d,"allOf":[%s]}`, i, branches[i])
	}
	s := mustParse(t, `{"anyOf":[`+strings.Join(branches, ",")+`]}`)
	var c comparison
	if !c.canRead(s.root, mustParse(t, s.Text(false)).root, nil) || c.Steps() > 10_000*stepsPerPair {
		t.Errorf("%d steps for 5000 properties", c.Steps())
	}
}

// Each of the writer's branches is the last that the reader tries.
func TestWorkIsBounded(t *testing.T) {
	branches := make([]string, 3000)
	for i := range branches {
		branches[i] = fmt.Sprintf(`{"const":%d}`, i)
	}
	reader := mustParse(t, `{"anyOf":[`+strings.Join(branches, ",")+`]}`)
	slices.Reverse(branches)
	if _, err := reader.Reads(mustParse(t, `{"anyOf":[`+strings.Join(branches, ",")+`]}`)); err != document.ErrTooComplex {
		t.Errorf("four million comparisons: %v", err)
	}
	// Each part of the value of const is a schema with a const of its own.
	nested, path, references := `"`+strings.Repeat("a", 100_000)+`"`, "#", ""
	for range 50 {
		nested, path = `{"const":`+nested+`}`, path+"/const"
		references += `,{"$ref":"` + path + `"}`
	}
	if _, err := Parse(nested[:len(nested)-1] + `,"allOf":[{}` + references[:strings.LastIndexByte(references, ',')] + `]}`); err == nil {
		t.Error("the values of const have no bound")
	}
}

// Most of the writer's branches fail at the first of the reader's properties.
func TestPropertiesAreNotListedForEachBranch(t *testing.T) {
	var properties, branches strings.Builder
	for i := range 2000 {
		fmt.Fprintf(&properties, `,"p%d":false`, i)
		fmt.Fprintf(&branches, `{"type":"object","maxProperties":%d},`, i+1)
	}
	reader := mustParse(t, `{"anyOf":[{"type":"object","properties":{`+properties.String()[1:]+`}},{"type":"object"},{"type":"string"}]}`)
	writer := mustParse(t, `{"anyOf":[`+branches.String()+`{"type":"string"}]}`)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	problems, err := reader.Reads(writer)
	runtime.ReadMemStats(&after)
	if allocated := after.TotalAlloc - before.TotalAlloc; err != nil || len(problems) > 0 || allocated > 16<<20 {
		t.Errorf("%d bytes allocated, %v, %v", allocated, problems, err)
	}
}

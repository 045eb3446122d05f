package jsonschema

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

func TestValidatorKeepsOnlySmallPatterns(t *testing.T) {
	v, err := document.ParseData([]byte(`"a"`))
	if err != nil {
		t.Fatal(err)
	}
	for expression, kept := range map[string]int{"^[a-z]{1,64}$": 1, "a|b{1000}c{1000}d{1000}": 0} {
		c, err := NewValidator(`{"pattern":"` + expression + `"}`)
		if err != nil {
			t.Fatal(err)
		}
		for range 2 {
			if err := c.Validate(&v); err != nil || len(c.patterns) != kept {
				t.Errorf("%s: %d patterns are kept, %v", expression, len(c.patterns), err)
			}
		}
	}
}

const modern = `"$schema":"https://json-schema.org/draft/2020-12/schema",`

func mustCompile(t *testing.T, schema string, imports ...document.Import) *Validator {
	t.Helper()
	c, err := NewValidator(schema, imports...)
	if err != nil {
		t.Fatalf("%.300s: %v", schema, err)
	}
	return c
}

func validate(t *testing.T, c *Validator, data string) error {
	t.Helper()
	v, err := document.ParseData([]byte(data))
	if err != nil {
		t.Fatal(err)
	}
	return c.Validate(&v)
}

// series joins count copies of a text with commas. In it, $N is the number of the copy and $M the next one.
func series(count int, text string) string {
	parts := make([]string, count)
	for i := range parts {
		parts[i] = strings.ReplaceAll(strings.ReplaceAll(text, "$N", strconv.Itoa(i)), "$M", strconv.Itoa(i+1))
	}
	return strings.Join(parts, ",")
}

func TestVerdictsAndMessages(t *testing.T) {
	imports := []document.Import{
		{Name: "a text", Text: `{"definitions":{"short":{"maxLength":1}}}`},
		{Name: "tree", Text: `{"$dynamicAnchor":"node","items":{"$dynamicRef":"#node"}}`},
		{Name: "old-tree", Text: `{"$recursiveAnchor":true,"items":{"$recursiveRef":"#"}}`},
	}
	long := strings.Repeat("a", maxPointerBytes)
	for _, tt := range []struct{ keywords, valid, invalid, want string }{
		{keywords: modern + `"type":"array","uniqueItems":true`, valid: `[20,21]`, invalid: `[20,20.0]`, want: `"uniqueItems" (at /)`},
		{keywords: modern + `"const":{"rate":19}`, valid: `{"rate":19.0}`, invalid: `{"rate":19.5}`, want: `"const"`},
		{keywords: `"items":{"enum":[1,"a"]}`, valid: `[1,1.0,"a"]`, invalid: `[1,1,"1",1,1,1,1,1,1,1,2]`, want: `"enum" (at /2)`},
		{keywords: `"maximum":9007199254740992`, valid: `9007199254740992`, invalid: `9007199254740993`, want: `"maximum"`},
		{keywords: `"maximum":5,"exclusiveMaximum":true`, valid: `4`, invalid: `5`, want: `"exclusiveMaximum"`},
		{keywords: `"multipleOf":0.01`, valid: `19.99`, invalid: `19.999`, want: `"multipleOf"`},
		{keywords: `"format":"email","not":{"const":""}`, valid: `"a"`, invalid: `""`, want: `"not"`},
		{keywords: `"required":["b","a","b"],"type":"any"`, valid: `{"a":1,"b":1}`, invalid: `{}`, want: `"b" is missing`},
		{keywords: `"additionalProperties":false`, valid: `{}`, invalid: `{"b":1,"a":1}`, want: `no value here (at /a)`},
		{keywords: `"items":{"propertyNames":{"$ref":"#"}},"maxLength":1`, valid: `[{"a":1}]`, invalid: `[{"ab":1},{}]`, want: `(at /0/ab)`},
		{keywords: `"properties":{"` + long + `":false}`, valid: `{}`, invalid: `{"` + long + `":1}`, want: `no value here`},
		{keywords: `"$ref":"https://json-schema.org/draft/2020-12/schema"`, valid: `{"not":{}}`, invalid: `{"not":{"title":1}}`, want: `/not/title`},
		{keywords: `"$ref":"a text#/definitions/short"`, valid: `"a"`, invalid: `"ab"`, want: `"maxLength"`},
		{keywords: `"$ref":"https://json-schema.org/draft/2019-09/schema"`, valid: `{"not":{}}`, invalid: `{"not":{"title":1}}`, want: `/not/title`},
		{keywords: modern + `"$dynamicAnchor":"node","$ref":"tree","maxItems":1`, valid: `[[1]]`, invalid: `[[1,2]]`, want: `"maxItems" (at /0)`},
		{keywords: modern + `"$recursiveAnchor":true,"$ref":"old-tree","maxItems":1`, valid: `[[1]]`, invalid: `[[1,2]]`, want: `"maxItems" (at /0)`},
		{keywords: modern + `"anyOf":[{"properties":{"a":{"const":1}}},{}],"unevaluatedProperties":false`, valid: `{"a":1}`, invalid: `{"a":2}`, want: `/a`},
	} {
		c := mustCompile(t, "{"+tt.keywords+"}", imports...)
		if err := validate(t, c, tt.valid); err != nil {
			t.Errorf("%s: %s: %v", tt.keywords, tt.valid, err)
		}
		if err := validate(t, c, tt.invalid); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: %s: got %v, want %s", tt.keywords, tt.invalid, err, tt.want)
		}
	}
}

func TestValidatorReadsNoFiles(t *testing.T) {
	path := filepath.Join(t.TempDir(), "schema.json")
	if err := os.WriteFile(path, []byte(`{}`), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, keyword := range []string{"$ref", "$dynamicRef", "$recursiveRef"} {
		if _, err := NewValidator(fmt.Sprintf(`{%s%q:%q}`, modern, keyword, "file://"+filepath.ToSlash(path))); err == nil {
			t.Errorf("%s has read a file", keyword)
		}
	}
}

func TestLimitsOfCompilation(t *testing.T) {
	for schema, want := range map[string]error{
		`{"allOf":[` + series(maxSubschemas, `{}`) + `]}`:                            errTooManySubschemas,
		`{"definitions":{` + series(maxSubschemas, `"$N":{}`) + `}}`:                 nil,
		`{"enum":[` + series(maxSubschemas*subschemaBytes/constantBytes, `1`) + `]}`: errTooManySubschemas,
		`{"maximum":1e995}`:  nil,
		`{"maximum":1e996}`:  errLongNumber,
		`{"const":[1e-995]}`: errLongNumber,
	} {
		if _, err := NewValidator(schema); !errors.Is(err, want) {
			t.Errorf("%.50s: got %v, want %v", schema, err, want)
		}
	}
}

func TestLimitsOfValidation(t *testing.T) {
	for name, tt := range map[string]struct{ keywords, data string }{
		"digits":        {keywords: `"minimum":0`, data: `1e996`},
		"cycle":         {keywords: `"items":{"not":{"$ref":"#/items"}}`, data: `[1]`},
		"dynamic cycle": {keywords: `"items":{"$dynamicAnchor":"a","not":{"$dynamicRef":"#a"}}`, data: `[1]`},
		"depth":         {keywords: `"items":{"$ref":"#/$defs/0"},"$defs":{` + series(1000, `"$N":{"$ref":"#/$defs/$M"}`) + `,"1000":{}}`, data: `[1]`},
		"steps":         {keywords: `"items":{"allOf":[` + series(500, `true`) + `]}`, data: `[` + series(1000, `null`) + `]`},
		"enum":          {keywords: `"items":{"enum":[` + series(2000, `"$N"`) + `]}`, data: `[` + series(2000, `""`) + `]`},
		"uniqueItems":   {keywords: `"uniqueItems":true`, data: `[` + series(9000, `$Me900`) + `]`},
		"pattern":       {keywords: `"pattern":"a{100}b"`, data: `"` + strings.Repeat("a", 40_000) + `"`},
		"errors":        {keywords: `"items":{"$ref":"#"},"type":"array"`, data: strings.Repeat("[", 100) + series(9000, `1`) + strings.Repeat("]", 100)},
	} {
		t.Run(name, func(t *testing.T) {
			c := mustCompile(t, "{"+modern+tt.keywords+"}")
			if err := validate(t, c, tt.data); !errors.Is(err, document.ErrDataTooLarge) {
				t.Errorf("got %.100v with %d steps left", err, c.steps)
			}
			if err := validate(t, c, `[]`); err != nil {
				t.Errorf("the next record: %v", err)
			}
		})
	}
}

func TestLargeRecordsFitTheBudget(t *testing.T) {
	for schema, data := range map[string]string{
		`{"uniqueItems":true,"items":{"type":"integer","minimum":0}}`: series(document.MaxDataValues-1, `$N`),
		`{"items":{"enum":[` + series(5000, `"$N"`) + `]}}`:           series(5000, `"$N"`),
		`{"items":{"oneOf":[` + series(5, `{"properties":{"op":{"const":$N},"args":{"$ref":"#"}}}`) + `]}}`: strings.Repeat(`{"op":4,"args":[`, 7) +
			strings.Repeat(`]}`, 7),
	} {
		if err := validate(t, mustCompile(t, schema), "["+data+"]"); err != nil {
			t.Errorf("%.50s: %v", schema, err)
		}
	}
}

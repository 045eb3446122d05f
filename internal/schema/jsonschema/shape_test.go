package jsonschema

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

func fitsShape(t *testing.T, c *Validator, data string) (*document.Value, bool) {
	t.Helper()
	v, err := document.ParseData([]byte(data))
	if err != nil {
		t.Fatal(err)
	}
	steps := maxShapeSteps
	return &v, c.shape.fits(&v, 0, &steps)
}

func TestOrdinaryDocumentFitsItsShape(t *testing.T) {
	c := mustCompile(t, `{"$schema":"http://json-schema.org/draft-07/schema#","title":"Order","type":"object","required":["id"],"additionalProperties":false,
		"properties":{"id":{"type":"integer","minimum":0},"at":{"type":"string","format":"date-time"},"state":{"enum":["NEW","PAID"]},
		"note":{"anyOf":[{"type":"null"},{"type":"string","maxLength":3}]},"items":{"type":"array","items":{"$ref":"#/definitions/item"}}},
		"definitions":{"item":{"properties":{"price":{"type":"number"}}}}}`)
	if _, fits := fitsShape(t, c, `{"id":0,"at":"x","state":"PAID","note":"äöü","items":[{"price":1.5,"more":[{}]}]}`); !fits {
		t.Error("the document needs the library")
	}
}

func TestShapeAcceptsOnlyWhatTheLibraryDoes(t *testing.T) {
	seed := rand.Uint64()
	t.Log("seed", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	// expand chooses a form, and replaces each @ in it with another one. The first flat forms have no @.
	var expand func(forms []string, flat, depth int) string
	expand = func(forms []string, flat, depth int) string {
		text := forms[random.IntN(flat)]
		if depth > 0 && random.IntN(2) == 0 {
			text = forms[flat+random.IntN(len(forms)-flat)]
		}
		parts := strings.Split(text, "@")
		for i := range len(parts) - 1 {
			parts[i] += expand(forms, flat, depth-1)
		}
		return strings.Join(parts, "")
	}
	keywords := []string{`"type":"integer"`, `"type":["number","null"]`, `"type":"string"`, `"type":"object"`, `"type":"array"`, `"enum":["a",1]`,
		`"const":"äb"`, `"minimum":1`, `"maximum":1`, `"exclusiveMinimum":1`, `"exclusiveMaximum":1`, `"minimum":1.00000000000000000001`, `"minLength":2`,
		`"maxLength":1`, `"minItems":1`, `"maxItems":1`, `"required":["a"]`, `"additionalProperties":false`, `"pattern":"^b"`, `"uniqueItems":true`,
		`"multipleOf":2`, `"minProperties":2`, `"items":false`,
		`@,@`, `@,@,@`, `"properties":{"a":{@}},@`, `"additionalProperties":{@}`, `"items":{@}`, `"anyOf":[{@},{@}]`, `"allOf":[{@},{@}]`, `"not":{@}`,
		`"oneOf":[{@},{@}]`, `"items":{"$ref":"#"},@`, `"prefixItems":[{@}]`, `"unevaluatedProperties":false,@`}
	values := []string{`null`, `true`, `0`, `1`, `2`, `1.0`, `1.5`, `1e0`, `0.99999999999999999999`, `1.000000000000000000001`, `""`, `"a"`, `"ä"`, `"äb"`,
		`[]`, `{}`, `[@]`, `[@,@]`, `{"a":@}`, `{"b":@}`, `{"a":@,"b":@}`}
	fitting := 0
	for range 500 {
		schema := "{" + modern + expand(keywords, 23, 3) + "}"
		c := mustCompile(t, schema)
		for range 40 {
			data := expand(values, 16, 2)
			if v, fits := fitsShape(t, c, data); fits {
				fitting++
				if err := c.validateByLibrary(v); err != nil {
					t.Fatalf("%s fits the shape of %s, but: %v", data, schema, err)
				}
			}
		}
	}
	if fitting < 1000 {
		t.Errorf("only %d documents fit", fitting)
	}
}

//go:build peers

package schemas

import (
	"encoding/json"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
	"github.com/barnabas-broker/barnabas/internal/schema/jsonschema"
)

type keywords = map[string]any

// jsonGenerator makes JSON Schemas and data. Both use few names and values, so that the keywords of a schema interact.
type jsonGenerator struct {
	*rand.Rand
	isModern bool // draft 2020-12, not draft 7
	mayRefer bool
}

var (
	jsonNames   = []string{"a", "ab", "b", "c"}
	jsonScalars = []any{nil, true, 0, 1, 2, 3, 4, 6, 1.5, "", "a", "b", "ab", "abc"}
	jsonTypes   = []string{"null", "boolean", "integer", "number", "string", "array", "object", "object", "object"}
)

func oneOf[T any](g *jsonGenerator, list ...T) T { return list[g.IntN(len(list))] }

func someOf[T any](g *jsonGenerator, list []T) (some []T) {
	for _, i := range g.Perm(len(list))[:1+g.IntN(2)] {
		some = append(some, list[i])
	}
	return some
}

func (g *jsonGenerator) schema(depth int) any {
	switch n := g.IntN(16); {
	case n == 0:
		return oneOf[any](g, false, keywords{})
	case n == 1 && g.mayRefer:
		return keywords{"$ref": "#/definitions/d"}
	}
	s := keywords{}
	if g.IntN(5) > 0 {
		s["type"] = oneOf(g, jsonTypes...)
	}
	for range g.IntN(2 + depth) {
		g.setKeyword(s, depth)
	}
	return s
}

// setKeyword adds or replaces a keyword, mostly one for the type of the schema.
func (g *jsonGenerator) setKeyword(s keywords, depth int) {
	kind, _ := s["type"].(string)
	if kind == "" || g.IntN(5) == 0 {
		kind = oneOf(g, "any", "any", "combined", "combined", "object")
	}
	inner := func() any { return g.schema(max(0, depth-1)) }
	entry := func(keyword, name string, value any) {
		if s[keyword] == nil {
			s[keyword] = keywords{}
		}
		s[keyword].(keywords)[name] = value
	}
	modern := func(keyword, before string) string { return map[bool]string{true: keyword, false: before}[g.isModern] }
	switch n := g.IntN(12); {
	case kind == "integer" || kind == "number":
		s[oneOf(g, "minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum", "multipleOf")] = 1 + g.IntN(4)
	case kind == "string" && n < 4:
		s["pattern"] = oneOf(g, "^a", "b$")
	case kind == "string":
		s[oneOf(g, "minLength", "maxLength")] = g.IntN(3)
	case depth == 0 || kind == "any" || kind == "null" || kind == "boolean":
		keyword := oneOf(g, "type", "type", "enum", "const", "default")
		s[keyword] = keywords{"type": oneOf[any](g, oneOf(g, jsonTypes...), someOf(g, jsonTypes[:7])), "enum": someOf(g, jsonScalars),
			"const": oneOf(g, jsonScalars...), "default": oneOf(g, jsonScalars...)}[keyword]
	case kind == "combined" && n < 8:
		s[oneOf(g, "allOf", "anyOf", "oneOf")] = []any{inner(), inner()}
	case kind == "combined":
		s[oneOf(g, "not", "if", "then", "else")] = inner()
	case kind == "array" && n < 3:
		s[oneOf(g, "minItems", "maxItems", modern("minContains", "minItems"), modern("maxContains", "maxItems"))] = g.IntN(3)
	case kind == "array" && n == 3:
		s["uniqueItems"] = true
	case kind == "array" && n < 6:
		s[modern("prefixItems", "items")] = []any{inner()}
	case kind == "array":
		s[oneOf(g, "items", "contains", modern("unevaluatedItems", "additionalItems"))] = oneOf(g, inner(), inner(), any(false))
	case n < 4:
		entry("properties", oneOf(g, jsonNames...), inner())
	case n == 4:
		entry("patternProperties", oneOf(g, "^a", "b$", "^c"), inner())
	case n < 8:
		s[oneOf(g, "additionalProperties", modern("unevaluatedProperties", "additionalProperties"))] = oneOf(g, inner(), any(false))
	case n == 8:
		s["required"] = someOf(g, jsonNames)
	case n == 9:
		entry(modern("dependentRequired", "dependencies"), oneOf(g, jsonNames...), someOf(g, jsonNames))
	case n == 10:
		entry(modern("dependentSchemas", "dependencies"), oneOf(g, jsonNames...), inner())
	default:
		s[oneOf(g, "minProperties", "maxProperties")] = g.IntN(3)
	}
}

// change changes one schema in s: it removes or sets a keyword, removes an entry, or adds or removes a branch.
func (g *jsonGenerator) change(s keywords, depth int) {
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(s)), func(k string) bool { return k == "$schema" || k == "$ref" })
	if s["$ref"] != nil {
		return
	}
	if len(names) == 0 || g.IntN(4) == 0 {
		g.setKeyword(s, max(depth, 0))
		return
	}
	name := oneOf(g, names...)
	inner := s[name]
	switch v := inner.(type) {
	case []any:
		if name == "enum" || name == "required" || name == "type" {
			break
		}
		inner = oneOf(g, v...)
		if g.IntN(3) == 0 {
			s[name] = append(v, g.schema(1))
			return
		}
	case keywords:
		if name == "definitions" {
			g.mayRefer = false
			g.change(v["d"].(keywords), 1)
			return
		}
		if name == "properties" || name == "patternProperties" || strings.HasPrefix(name, "dependen") {
			if len(v) == 0 {
				return
			}
			key := oneOf(g, slices.Sorted(maps.Keys(v))...)
			inner = v[key]
			if g.IntN(3) == 0 {
				delete(v, key)
				return
			}
		}
	}
	if nested, ok := inner.(keywords); ok && g.IntN(5) > 0 {
		g.change(nested, depth-1)
	} else {
		delete(s, name)
	}
}

func (g *jsonGenerator) value(depth int) any {
	switch n := g.IntN(8); {
	case depth == 0 || n < 3:
		return oneOf(g, jsonScalars...)
	case n == 3:
		list := []any{}
		for range g.IntN(4) {
			list = append(list, g.value(depth-1))
		}
		return list
	}
	object := keywords{}
	for range g.IntN(4) {
		object[oneOf(g, "a", "ab", "b", "c", "cb", "z")] = g.value(depth - 1)
	}
	return object
}

// pair returns the texts of a schema and of a changed one.
func (g *jsonGenerator) pair(t *testing.T) (before, after string) {
	g.isModern, g.mayRefer = g.IntN(2) == 0, false
	defined := keywords{"type": oneOf(g, jsonTypes...)}
	g.setKeyword(defined, 1)
	s := keywords{"$schema": "http://json-schema.org/draft-07/schema#", "definitions": keywords{"d": defined}}
	g.mayRefer = true
	if g.isModern {
		s["$schema"] = "https://json-schema.org/draft/2020-12/schema"
	}
	if kind := oneOf(g, "object", "object", "object", "array", ""); kind != "" {
		s["type"] = kind
	}
	for range 2 + g.IntN(4) {
		g.setKeyword(s, 2)
	}
	for before, after = marshal(t, s), ""; after == "" || after == before; after = marshal(t, s) {
		for range oneOf(g, 1, 1, 2) {
			g.change(s, 2)
		}
	}
	if g.IntN(2) == 0 {
		return after, before
	}
	return before, after
}

func marshal(t *testing.T, v any) string {
	text, err := json.Marshal(v)
	check(t, err)
	return string(text)
}

// jsonPair is a change with the registry's verdict under BACKWARD.
type jsonPair struct {
	Before, After string
	IsAccepted    bool
}

// isDocumentedException reports whether a change could rely on one of the two assumptions that docs/reference/schema-registry.md names.
func (p jsonPair) isDocumentedException() bool {
	both := p.Before + p.After
	return strings.Contains(both, `"oneOf"`) || (strings.Contains(both, `"default"`) && strings.Contains(both, `"required"`))
}

func generateJSONPairs(t *testing.T, count int) (pairs []jsonPair, data []string) {
	seed := *pairSeed
	if seed == 0 {
		seed = rand.Uint64()
	}
	t.Logf("seed %d", seed)
	g := &jsonGenerator{Rand: rand.New(rand.NewPCG(seed, 0))}
	for range count {
		var p jsonPair
		p.Before, p.After = g.pair(t)
		var parsed [3]*jsonschema.Schema
		for i, text := range []string{p.Before, p.After, p.After} {
			var err error
			if parsed[i], err = jsonschema.Parse(text); err != nil {
				t.Fatalf("%s: %v", text, err)
			}
		}
		if problems, err := parsed[2].Reads(parsed[1]); err != nil || len(problems) > 0 {
			t.Errorf("%s does not read itself: %v, %v", p.After, problems, err)
		}
		problems, err := parsed[1].Reads(parsed[0])
		check(t, err)
		p.IsAccepted = len(problems) == 0
		pairs = append(pairs, p)
	}
	for len(data) < 400 {
		if text := marshal(t, g.value(1+g.IntN(3))); !slices.Contains(data, text) {
			data = append(data, text)
		}
	}
	return pairs, data
}

// The registry's own validator judges the data here. TestGeneratedJSONPairs has an independent validator.
func TestAcceptedJSONChangesKeepDataValid(t *testing.T) { checkAcceptedJSONChanges(t, 1000) }

func checkAcceptedJSONChanges(t *testing.T, count int) {
	pairs, data := generateJSONPairs(t, count)
	values := make([]document.Value, len(data))
	for i, text := range data {
		var err error
		values[i], err = document.ParseData([]byte(text))
		check(t, err)
	}
	for _, p := range pairs {
		if !p.IsAccepted || p.isDocumentedException() {
			continue
		}
		writer, err := jsonschema.NewValidator(p.Before)
		check(t, err)
		reader, err := jsonschema.NewValidator(p.After)
		check(t, err)
		for i := range values {
			if writer.Validate(&values[i]) == nil && reader.Validate(&values[i]) != nil {
				t.Fatalf("accepted, but %s becomes invalid:\n%s\n%s", data[i], p.Before, p.After)
			}
		}
	}
}

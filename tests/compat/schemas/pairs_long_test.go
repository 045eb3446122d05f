//go:build long

package schemas

import (
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/schema/avro"
	"github.com/barnabas-broker/barnabas/internal/schema/document"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

var pairCount = flag.Int("pairs", 10_000, "how many pairs of schemas of each type are generated")

var jsonPairsFile = flag.String("json-pairs", "", "a file to which TestGeneratedJSONPairs writes its pairs, for comparing the verdicts with another check")

// shape is an Avro type that is generated and changed.
type shape struct {
	kind          string // a primitive type, record, enum, fixed, array, map, union, or self for the outermost record
	name, space   string
	alias         string
	size          int
	symbols       []string
	symbolDefault bool
	parts         []part // fields, branches, or the one type of the items
}

type part struct {
	name, alias string
	hasDefault  bool
	of          *shape
}

var primitives = []string{"boolean", "int", "long", "float", "double", "bytes", "string", "null"}

func (g *generator) shape(depth int) *shape {
	switch n := g.IntN(14); {
	case n < 6 || depth == 0:
		return &shape{kind: primitives[g.IntN(len(primitives))]}
	case n == 6:
		return &shape{kind: "enum", name: g.name("E"), symbols: []string{"A", "B", "C"}[:1+g.IntN(3)], symbolDefault: g.IntN(3) == 0}
	case n == 7:
		return &shape{kind: "fixed", name: g.name("F"), size: 1 + g.IntN(2)}
	case n == 8:
		return &shape{kind: []string{"array", "map"}[g.IntN(2)], parts: []part{{of: g.shape(depth - 1)}}}
	case n == 9:
		return &shape{kind: "union", parts: []part{{of: &shape{kind: "null"}}, {of: &shape{kind: "self"}}}}
	case n < 12:
		s := &shape{kind: "union", parts: []part{{of: &shape{kind: primitives[g.IntN(len(primitives))]}}}}
		for range g.IntN(3) {
			s.parts = append(s.parts, part{of: g.shape(depth - 1)})
		}
		return s
	}
	return g.record(depth)
}

func (g *generator) record(depth int) *shape {
	s := &shape{kind: "record", name: g.name("R")}
	for range 1 + g.IntN(3) {
		s.parts = append(s.parts, g.field(depth-1))
	}
	return s
}

func (g *generator) field(depth int) part {
	return part{name: g.name("f"), hasDefault: g.IntN(2) == 0, of: g.shape(depth)}
}

// clone copies a shape, and adds all shapes of the copy to a list.
func (s *shape) clone(all *[]*shape) *shape {
	c := *s
	c.parts, c.symbols = slices.Clone(s.parts), slices.Clone(s.symbols)
	*all = append(*all, &c)
	for i := range c.parts {
		c.parts[i].of = c.parts[i].of.clone(all)
	}
	return &c
}

// change changes a shape as a person might. The outermost one stays a record.
func (g *generator) change(s *shape, isOutermost bool) {
	switch n := g.IntN(10); {
	case n == 0 && !isOutermost:
		*s = *g.shape(1)
	case n == 1 && !isOutermost:
		*s = shape{kind: "union", parts: []part{{of: &shape{kind: "null"}}, {of: new(*s)}}}
	case n == 2 && s.name != "":
		s.alias = ""
		if g.IntN(2) == 0 {
			s.alias = s.name
		}
		s.name = g.name("N")
	case n == 3 && s.name != "":
		s.space = g.name("n")
	case s.kind == "record" || s.kind == "union":
		g.changeParts(s)
	case s.kind == "enum" && n < 6:
		s.symbols = append(s.symbols, g.name("S"))
	case s.kind == "enum":
		s.symbols, s.symbolDefault = s.symbols[min(1, len(s.symbols)-1):], g.IntN(2) == 0
	case s.kind == "fixed":
		s.size++
	case slices.Contains(primitives, s.kind):
		s.kind = primitives[(slices.Index(primitives, s.kind)+1+g.IntN(2))%len(primitives)]
	}
}

func (g *generator) changeParts(s *shape) {
	i := g.IntN(len(s.parts))
	switch n := g.IntN(5); {
	case n == 0 && len(s.parts) > 1:
		s.parts = slices.Delete(s.parts, i, i+1)
	case n == 1:
		s.parts[0], s.parts[i] = s.parts[i], s.parts[0]
	case n == 2 && g.IntN(2) == 0:
		s.parts[i].alias, s.parts[i].name = s.parts[i].name, g.name("f")
	case n == 2:
		s.parts[i].name = g.name("f")
	default:
		s.parts = append(s.parts, g.field(1))
	}
}

func (s *shape) fullName() string { return strings.TrimPrefix(s.space+"."+s.name, ".") }

// schema returns the schema as a value for encoding/json.
func (g *generator) schema(s, root *shape) any {
	out := map[string]any{"type": s.kind}
	if s.name != "" {
		out["name"], out["namespace"] = s.name, s.space
		if s.alias != "" {
			out["aliases"] = []string{s.alias}
		}
	}
	var parts []any
	for _, p := range s.parts {
		of := g.schema(p.of, root)
		if s.kind == "record" {
			field := map[string]any{"name": p.name, "type": of}
			if p.alias != "" {
				field["aliases"] = []string{p.alias}
			}
			if p.hasDefault {
				field["default"] = g.value(p.of, root, 0, true)
			}
			of = field
		}
		parts = append(parts, of)
	}
	switch s.kind {
	case "self":
		return root.fullName()
	case "union":
		return parts
	case "record":
		out["fields"] = parts
	case "array":
		out["items"] = parts[0]
	case "map":
		out["values"] = parts[0]
	case "fixed":
		out["size"] = s.size
	case "enum":
		out["symbols"] = s.symbols
		if s.symbolDefault {
			out["default"] = s.symbols[0]
		}
	}
	return out
}

// value returns data in Avro's JSON encoding, or a default. Below some depth it takes the first branch of each union.
func (g *generator) value(s, root *shape, depth int, isDefault bool) any {
	if depth > 30 {
		return nil // the type contains itself without an end; no schema or no data comes of it
	}
	switch s.kind {
	case "self":
		return g.value(root, root, depth+5, isDefault)
	case "boolean":
		return g.IntN(2) == 0
	case "int", "long":
		return g.IntN(1<<20) - 1<<19
	case "float", "double":
		return float64(g.IntN(1000)) / 8
	case "bytes", "string":
		return "text"[:g.IntN(5)]
	case "fixed":
		return strings.Repeat("x", s.size)
	case "enum":
		return s.symbols[g.IntN(len(s.symbols))]
	case "array":
		return []any{g.value(s.parts[0].of, root, depth+1, isDefault)}
	case "map":
		return map[string]any{"k": g.value(s.parts[0].of, root, depth+1, isDefault)}
	case "record":
		out := map[string]any{}
		for _, p := range s.parts {
			out[p.name] = g.value(p.of, root, depth+1, isDefault)
		}
		return out
	case "union":
		branch := s.parts[0].of
		if !isDefault && depth < 8 {
			branch = s.parts[g.IntN(len(s.parts))].of
		}
		v, name := g.value(branch, root, depth+1, isDefault), branch.kind
		switch {
		case isDefault || name == "null":
			return v
		case name == "self":
			name = root.fullName()
		case branch.name != "":
			name = branch.fullName()
		}
		return map[string]any{name: v}
	}
	return nil
}

type pair struct {
	line       string // for Schemas.java
	compatible bool
	moved      bool // a type has another namespace
}

// pair returns a schema and a changed one with Barnabas's verdict of BACKWARD, and data that Barnabas has written with the
// first. It reports false if one is not a valid schema, or the first has no data.
func (g *generator) pair(t *testing.T) (p pair, ok bool) {
	var all []*shape
	before := g.record(3)
	after := before.clone(&all)
	for range 1 + g.IntN(3) {
		s := all[g.IntN(len(all))]
		g.change(s, s == after)
	}
	if g.IntN(2) == 0 {
		before, after = after, before
	}
	var parsed [2]*avro.Schema
	for i, s := range []*shape{before, after} {
		text, err := json.Marshal(g.schema(s, s))
		check(t, err)
		if parsed[i], err = avro.Parse(string(text)); err != nil {
			return p, false
		}
		p.line += "\t" + string(text)
	}
	problems, err := parsed[1].Reads(parsed[0])
	check(t, err)
	for range 5 {
		text, err := json.Marshal(g.value(before, before, 0, false))
		check(t, err)
		v, err := document.ParseData(text)
		check(t, err)
		data, err := parsed[0].Encode(nil, &v)
		if err != nil {
			return p, false
		}
		p.line += fmt.Sprintf("\t%x", data)
	}
	return pair{line: p.line[1:], compatible: len(problems) == 0, moved: strings.Contains(p.line, `"namespace":"n`)}, true
}

func TestGeneratedAvroPairs(t *testing.T) {
	seed := *pairSeed
	if seed == 0 {
		seed = rand.Uint64()
	}
	t.Logf("seed %d", seed)
	var pairs []pair
	var in strings.Builder
	for r := rand.New(rand.NewPCG(seed, 0)); len(pairs) < *pairCount; {
		if p, ok := (&generator{Rand: r}).pair(t); ok {
			pairs = append(pairs, p)
			in.WriteString(p.line + "\n")
		}
	}
	results := run(t, strings.NewReader(in.String()), "", java(t)...)
	if len(results) != len(pairs) {
		t.Fatalf("%d results for %d pairs", len(results), len(pairs))
	}
	var compatible, differ, unread, moved, renamed, overflowed int
	for i, p := range pairs {
		verdict, data, _ := strings.Cut(results[i], " ")
		if p.compatible {
			compatible++
		}
		switch {
		case verdict != fmt.Sprint(p.compatible):
			differ++
		case p.compatible && data != "read" && p.moved:
			// Avro's check ignores namespaces, and its Java reader does not. The registry has the verdict of the check.
			moved++
			continue
		case p.compatible && strings.Contains(data, "Invalid default for field") && strings.Contains(p.line, `"aliases"`):
			// The Java reader applies aliases to the writer's schema, but not to the defaults in it, and then rejects these.
			renamed++
			continue
		case strings.Contains(data, "StackOverflowError"): // the judge has given no verdict on the data
			overflowed++
			continue
		case p.compatible && data != "read":
			unread++
		default:
			continue
		}
		if differ+unread <= 5 {
			t.Errorf("compatible here: %v; Confluent's check and Avro's reader: %s\n%s", p.compatible, results[i], strings.ReplaceAll(p.line, "\t", "\n"))
		}
	}
	t.Logf("%d pairs, %d compatible; %d verdicts differ from Confluent's; compatible pairs whose data is not read: "+
		"%d with a changed namespace, %d with a renamed field in a default, %d others; %d that the reader could not judge",
		len(pairs), compatible, differ, moved, renamed, unread, overflowed)
}

// The smallest pairs of each kind that docs/reference/schema-registry.md names: Avro's check accepts them, and its Java reader rejects the data.
func TestCompatiblePairsThatJavaDoesNotRead(t *testing.T) {
	record := func(name, field string) string {
		return `{"type":"record","name":"` + name + `","fields":[` + field + `]}`
	}
	const old, renamed = `{"name":"a","type":"int"}`, `{"name":"b","aliases":["a"],"type":"int"}`
	pairs := []struct{ before, after, data, rejection string }{
		{`{"type":"enum","name":"x.E","symbols":["A"]}`, `["null",{"type":"enum","name":"y.E","symbols":["A"]}]`, "00", "expecting union"},
		{`["null",{"type":"enum","name":"x.E","symbols":["A"]}]`, `["null",{"type":"enum","name":"y.E","symbols":["A","B"]}]`, "0200", "expecting union"},
		{record("x.R", old), record("y.R", renamed), "02", "missing required field b"},
		{record("O", `{"name":"r","type":`+record("R", old)+`,"default":{"a":1}}`),
			record("O", `{"name":"r","type":`+record("R", renamed)+`,"default":{"b":1}}`), "02", "Invalid default for field r"},
		// An alias with the old name of the type is the way out of the first three.
		{`{"type":"enum","name":"x.E","symbols":["A"]}`, `["null",{"type":"enum","name":"y.E","aliases":["x.E"],"symbols":["A"]}]`, "00", ""},
		{record("x.R", old), `{"aliases":["x.R"],` + record("y.R", renamed)[1:], "02", ""},
	}
	var in strings.Builder
	for _, p := range pairs {
		fmt.Fprintf(&in, "%s\t%s\t%s\n", p.before, p.after, p.data)
	}
	for i, result := range run(t, strings.NewReader(in.String()), "", java(t)...) {
		p := pairs[i]
		if !strings.HasPrefix(result, "true ") || !strings.Contains(result, p.rejection) || (result == "true read") != (p.rejection == "") {
			t.Errorf("%s, then %s: %s", p.before, p.after, result)
		}
	}
}

// Python's package jsonschema judges the data. It prints a value that only the first schema of a pair accepts, or "-".
func TestGeneratedJSONPairs(t *testing.T) {
	pairs, data := generateJSONPairs(t, *pairCount)
	in := []string{"[" + strings.Join(data[:200], ",") + "]"}
	for _, p := range pairs {
		in = append(in, marshal(t, p))
	}
	dir, err := peers.CacheFor(t).SchemaClient()
	check(t, err)
	results := run(t, strings.NewReader(strings.Join(in, "\n")), "PYTHONPATH="+dir, "python3", "testdata/json_pairs.py")
	if len(results) != len(pairs) {
		t.Fatalf("%d results for %d pairs", len(results), len(pairs))
	}
	var accepted, documented, broken int
	var table strings.Builder
	for i, p := range pairs {
		fmt.Fprintf(&table, "%s\t%s\t%v\t%s\n", p.Before, p.After, p.IsAccepted, results[i])
		if p.IsAccepted {
			accepted++
		}
		if results[i] != "-" && p.isDocumentedException() {
			documented++
		} else if results[i] != "-" {
			broken++
			if broken <= 5 {
				t.Errorf("accepted, but %s becomes invalid:\n%s\n%s", results[i], p.Before, p.After)
			}
		}
	}
	t.Logf("%d pairs, %d accepted; of these, data becomes invalid in %d with oneOf or a required default, and in %d others",
		len(pairs), accepted, documented, broken)
	if *jsonPairsFile != "" {
		check(t, os.WriteFile(*jsonPairsFile, []byte(table.String()), 0o644))
	}
}

func TestAcceptedJSONChangesKeepDataValidLong(t *testing.T) { checkAcceptedJSONChanges(t, *pairCount) }

func TestGeneratedProtobufPairsLong(t *testing.T) { checkProtobufPairs(t, *pairCount) }

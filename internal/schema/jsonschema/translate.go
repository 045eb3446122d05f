package jsonschema

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"

	library "github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

// Limits on what the library compiles.
const (
	maxSubschemas = 10_000
	// About the memory that compiling holds for a subschema, and for a value in enum, const or required. They share one budget.
	subschemaBytes, constantBytes = 4096, 200
	// maxPointerBytes is the length of a JSON pointer above which a subschema becomes a definition. The library stores the
	// pointer of each subschema.
	maxPointerBytes = 200
	maxAnchorBytes  = 100
)

// recursiveAnchor is the dynamic anchor that stands for $recursiveAnchor of draft 2019-09.
const recursiveAnchor = "_recursive"

var errTooManySubschemas = fmt.Errorf("the schema uses more than %d subschemas, or too many values", maxSubschemas)

// translation is a stored schema with its imports, rewritten as valid documents of draft 2020-12.
//
// The library never gets a client's text. It would reject the mistakes that registries accept, and the cost of compiling would
// depend on more than the number of subschemas. The parser resolves the references, so they mean the same as in a comparison.
// Annotations, unused definitions, and keywords whose values make no sense are left out.
type translation struct {
	resources map[string]*resource // by base address; see resourceOf
	entries   []string             // the URLs of the root and then of the dynamic anchors

	parser  *parser
	anchors map[string]map[string]location // the dynamic anchors, by base address and name
	urls    map[*document.Value]string     // of the definitions
	pending []func()                       // writes them; a list, because references can nest deeper than a stack should
	bytes   int                            // the part of the budget that is used
	err     error                          // the first one
}

// resource is a document that has only $defs.
type resource struct {
	url         string
	definitions object
}

func translate(p *parser) (*translation, error) {
	t := &translation{parser: p, resources: map[string]*resource{}, anchors: map[string]map[string]location{},
		urls: map[*document.Value]string{}}
	for a, l := range p.anchors {
		if name := l.v.Get("$dynamicAnchor"); name != nil && name.Text == a.name {
			t.addAnchor(a.name, l)
		}
	}
	for _, l := range p.byID {
		if isTrue(l.v.Get("$recursiveAnchor")) {
			t.addAnchor(recursiveAnchor, t.locate(l.v, l.base))
		}
	}
	root := t.define(t.locate(p.root.v, p.root.base))
	t.entries = []string{root}
	for i := 0; i < len(t.pending) && t.err == nil; i++ {
		t.pending[i]()
	}
	return t, t.err
}

func isTrue(v *document.Value) bool {
	return v != nil && v.Kind == document.Boolean && v.Text == "true"
}

func (t *translation) fail(err error) { t.err = cmp.Or(t.err, err) }

// spend charges bytes to the budget. It reports false after any error.
func (t *translation) spend(bytes int) bool {
	t.bytes += bytes
	if t.bytes > maxSubschemas*subschemaBytes {
		t.fail(errTooManySubschemas)
	}
	return t.err == nil
}

func (t *translation) locate(v *document.Value, around *base) location {
	l, err := t.parser.subschemaLocation(v, around)
	if err != nil {
		t.fail(err)
		return location{v: v, base: around}
	}
	return l
}

func (t *translation) addAnchor(name string, l location) {
	if len(name) > maxAnchorBytes {
		t.fail(fmt.Errorf("a dynamic anchor has more than %d bytes", maxAnchorBytes))
	}
	if !t.spend(2 * subschemaBytes) { // for the anchor and its resource
		return
	}
	if t.anchors[l.base.address] == nil {
		t.anchors[l.base.address] = map[string]location{}
	}
	t.anchors[l.base.address][name] = l
}

// resourceOf returns the resource for a schema. Only dynamic references depend on it, so all bases without dynamic anchors
// share one.
func (t *translation) resourceOf(l location) *resource {
	address := l.base.address
	if t.anchors[address] == nil {
		address = "#" // no base has a fragment
	}
	if r := t.resources[address]; r != nil {
		return r
	}
	r := &resource{url: "schema:///" + strconv.Itoa(len(t.resources)), definitions: object{}}
	t.resources[address] = r
	t.pending = append(t.pending, func() {
		for name, target := range t.anchors[address] {
			key := "anchor" + strconv.Itoa(len(t.entries))
			t.entries = append(t.entries, r.url+"#/$defs/"+key)
			r.definitions[key] = object{"$dynamicAnchor": name, "$ref": t.define(target)}
		}
	})
	return r
}

// define makes a schema a definition, and returns its URL.
func (t *translation) define(l location) string {
	if t.urls[l.v] == "" {
		r, key := t.resourceOf(l), strconv.Itoa(len(t.urls))
		t.urls[l.v] = r.url + "#/$defs/" + key
		t.pending = append(t.pending, func() { r.definitions[key] = t.schema(l, 0) })
	}
	return t.urls[l.v]
}

// schemaWriter translates the keywords of one schema.
type schemaWriter struct {
	*translation
	in           keywordReader
	out          object
	pointerBytes int
}

func (t *translation) schema(l location, pointerBytes int) any {
	if !t.spend(subschemaBytes) || l.v.Kind != document.Object {
		return l.v.Kind != document.Boolean || isTrue(l.v)
	}
	w := schemaWriter{translation: t, in: keywordReader{p: t.parser, l: l}, out: object{}, pointerBytes: pointerBytes}
	if url := w.reference("$ref"); url != "" {
		w.out["$ref"] = url
	}
	if w.in.text("$ref") != nil && !t.parser.siblings {
		return w.out
	}
	w.writeSubschemas()
	w.writeDependencies()
	w.writeValueKeywords()
	w.writeNumbers()
	for _, keyword := range []string{"$dynamicRef", "$recursiveRef"} {
		if url := w.reference(keyword); url != "" {
			w.addToAllOf(object{"$dynamicRef": url})
		}
	}
	return w.out
}

func (w *schemaWriter) get(keyword string, kind document.Kind) *document.Value {
	return w.in.get(keyword, "", kind)
}

func (w *schemaWriter) addToAllOf(schema any) {
	w.spend(subschemaBytes)
	all, _ := w.out["allOf"].([]any)
	w.out["allOf"] = append(all, schema)
}

// reference returns the new URL of a keyword's target, or "" if there is nothing to check.
func (w *schemaWriter) reference(keyword string) string {
	reference := w.in.text(keyword)
	if reference == nil || !w.spend(len(*reference)) {
		return ""
	}
	l, err := w.parser.target(w.in.l, *reference)
	if err != nil {
		w.fail(err)
		return ""
	}
	if l.v == nil {
		return metaSchemaURL(*reference)
	}
	l = w.locate(l.v, l.base)
	_, name, _ := strings.Cut(*reference, "#")
	if keyword == "$recursiveRef" {
		name = recursiveAnchor
	}
	if keyword != "$ref" && w.anchors[l.base.address][name].v == l.v {
		return w.resourceOf(l).url + "#" + name
	}
	return w.define(l)
}

// metaSchemaURL returns the URL of a whole meta-schema that is built into the library, or "" for any other reference.
func metaSchemaURL(reference string) string {
	for _, draft := range []*library.Draft{library.Draft4, library.Draft6, library.Draft7, library.Draft2019, library.Draft2020} {
		if draft.String() == strings.TrimSuffix(reference, "#") {
			return draft.String()
		}
	}
	return ""
}

// subschema translates a schema inside this one. name is its property or pattern, if it has one.
func (w *schemaWriter) subschema(v *document.Value, name string) any {
	const keywordBytes, copies = 20, 16 // the library escapes a name and copies it several times
	if !w.spend(copies * len(name)) {
		return false
	}
	l, pointerBytes := w.locate(v, w.in.l.base), w.pointerBytes+keywordBytes+len(name)
	if pointerBytes <= maxPointerBytes && w.resourceOf(l) == w.resourceOf(w.in.l) {
		return w.schema(l, pointerBytes)
	}
	w.spend(subschemaBytes)
	return object{"$ref": w.define(l)}
}

func (w *schemaWriter) writeSubschemas() {
	var oldNames map[string]string
	if w.get("items", document.Array) != nil { // up to draft 2019-09
		oldNames = map[string]string{"prefixItems": "items", "items": "additionalItems"}
	}
	for _, keyword := range []string{"not", "if", "then", "else", "items", "contains", "additionalProperties", "propertyNames"} {
		if v := w.in.l.v.Get(cmp.Or(oldNames[keyword], keyword)); v != nil {
			w.out[keyword] = w.subschema(v, "")
		}
	}
	for _, keyword := range unevaluatedKeywords {
		if v := w.in.l.v.Get(keyword); v != nil {
			w.out[keyword] = w.subschema(v, "")
			restricts := len(v.Keys) > 0 || (v.Kind == document.Boolean && !isTrue(v))
			if restricts && !w.parser.siblings {
				w.fail(errors.New("the schema has " + keyword + " in a draft that lacks this keyword"))
			}
		}
	}
	for _, keyword := range []string{"allOf", "anyOf", "oneOf", "prefixItems"} {
		if v := w.get(cmp.Or(oldNames[keyword], keyword), document.Array); v != nil && len(v.Items) > 0 {
			var list []any
			for i := 0; i < len(v.Items) && w.err == nil; i++ {
				list = append(list, w.subschema(&v.Items[i], ""))
			}
			w.out[keyword] = list
		}
	}
	for _, keyword := range []string{"properties", "patternProperties"} {
		if v := w.get(keyword, document.Object); v != nil {
			byName := object{}
			for i := 0; i < len(v.Keys) && w.err == nil; i++ {
				byName[v.Keys[i]] = w.subschema(&v.Items[i], v.Keys[i])
			}
			w.out[keyword] = byName
		}
	}
}

// writeDependencies writes all kinds as dependentSchemas, so that each dependency gets a guard.
func (w *schemaWriter) writeDependencies() {
	for _, keyword := range []string{"dependencies", "dependentRequired", "dependentSchemas"} {
		v := w.get(keyword, document.Object)
		if v == nil {
			continue
		}
		byName := object{}
		for i := 0; i < len(v.Keys) && w.err == nil; i++ {
			dependency := &v.Items[i]
			if dependency.Kind == document.Array {
				dependency = &document.Value{Kind: document.Object, Keys: []string{"required"}, Items: v.Items[i : i+1]}
			}
			byName[v.Keys[i]] = w.subschema(dependency, v.Keys[i])
		}
		w.addToAllOf(object{"dependentSchemas": byName})
	}
}

// spendValue charges a value with all its parts. It reports false if v is nil, and after any error.
func (t *translation) spendValue(v *document.Value) bool {
	if v == nil {
		return false
	}
	for _, key := range v.Keys {
		t.spend(constantBytes + len(key))
	}
	for i := 0; i < len(v.Items) && t.err == nil; i++ {
		t.spendValue(&v.Items[i])
	}
	return t.spend(constantBytes + len(v.Text))
}

// writeValue sets a keyword, unless v is nil.
func (w *schemaWriter) writeValue(keyword string, v *document.Value) {
	if w.spendValue(v) {
		value, err := plainValue(v)
		w.fail(err)
		w.out[keyword] = value
	}
}

func (w *schemaWriter) writeValueKeywords() {
	w.writeValue("const", w.in.l.v.Get("const"))
	w.writeValue("enum", w.get("enum", document.Array))
	w.writeValue("pattern", w.get("pattern", document.Text))
	w.writeValue("uniqueItems", w.get("uniqueItems", document.Boolean))
	if w.spendValue(w.get("required", document.Array)) {
		names, seen := []any{}, map[string]bool{}
		for _, name := range w.in.strings("required") {
			if !seen[name] {
				seen[name] = true
				names = append(names, name)
			}
		}
		w.out["required"] = names
	}
	w.spendValue(w.get("type", document.Array))
	switch types := w.in.types(); types {
	case allTypes:
	case 0:
		w.addToAllOf(false)
	default:
		var names []any
		for name, set := range typesByName {
			if types&set == set {
				names = append(names, name)
			}
		}
		w.out["type"] = names
	}
}

func (w *schemaWriter) writeNumbers() {
	for inclusive, exclusive := range map[string]string{"minimum": "exclusiveMinimum", "maximum": "exclusiveMaximum"} {
		if isTrue(w.in.l.v.Get(exclusive)) { // draft 4
			w.writeValue(exclusive, w.get(inclusive, document.Number))
			continue
		}
		w.writeValue(inclusive, w.get(inclusive, document.Number))
		w.writeValue(exclusive, w.get(exclusive, document.Number))
	}
	if factor := w.in.number("multipleOf"); factor != nil && *factor > 0 {
		w.writeValue("multipleOf", w.get("multipleOf", document.Number))
	}
	for _, counted := range []string{"Length", "Items", "Properties", "Contains"} {
		if least := w.in.number("min" + counted); least != nil && *least >= 0 {
			w.out["min"+counted] = int(min(math.Ceil(*least), math.MaxInt32))
		}
		if most := w.in.number("max" + counted); most != nil && *most >= 0 {
			w.out["max"+counted] = int(min(*most, math.MaxInt32))
		}
	}
}

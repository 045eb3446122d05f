package jsonschema

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

// keywordReader reads the keywords of one schema. It keeps the first error in the field err.
type keywordReader struct {
	p   *parser
	l   location
	err error
}

func (k *keywordReader) fail(keyword, want string) {
	if k.err == nil && !k.p.isLenient {
		k.err = fmt.Errorf("%q is not %s", keyword, want)
	}
}

// spend charges bytes to the budget. It reports false after any error.
func (k *keywordReader) spend(bytes int) bool {
	if k.err == nil {
		k.err = k.p.budget.Spend(bytes)
	}
	return k.err == nil
}

func sortedKeys(m map[string]*node) []string {
	keys := slices.AppendSeq(make([]string, 0, len(m)), maps.Keys(m))
	slices.Sort(keys)
	return keys
}

// get returns the value of a keyword, or nil if the schema does not have the keyword. If the value is not of one of the
// given kinds, get records an error and returns nil.
func (k *keywordReader) get(keyword, want string, kinds ...document.Kind) *document.Value {
	v := k.l.v.Get(keyword)
	if v != nil && !slices.Contains(kinds, v.Kind) {
		k.fail(keyword, want)
		return nil
	}
	return v
}

func (k *keywordReader) text(keyword string) *string {
	if v := k.get(keyword, "a text", document.Text); v != nil {
		return &v.Text
	}
	return nil
}

func (k *keywordReader) number(keyword string) *float64 {
	v := k.get(keyword, "a number", document.Number)
	if v == nil {
		return nil
	}
	number, err := strconv.ParseFloat(v.Text, 64)
	if err != nil && !errors.Is(err, strconv.ErrRange) {
		k.fail(keyword, "a number")
		return nil
	}
	return &number
}

func (k *keywordReader) strings(keyword string) (list []string) {
	v := k.get(keyword, "a list", document.Array)
	if v == nil {
		return nil
	}
	list = slices.Grow(list, len(v.Items))
	for _, item := range v.Items {
		if item.Kind != document.Text {
			k.fail(keyword, "a list of strings")
			return nil
		}
		list = append(list, item.Text)
	}
	return list
}

func (k *keywordReader) reference(reference string) *node {
	if k.err != nil {
		return nil
	}
	l, err := k.p.target(k.l, reference)
	switch {
	case err == nil && l.v != nil:
		return k.parseSchemaAt(l)
	case err != nil && !k.p.forgives(err):
		k.err = err
	}
	k.spend(2 * nodeBytes)
	return &node{types: allTypes, more: &rareKeywords{address: strings.TrimSuffix(reference, "#")}}
}

func (k *keywordReader) parseSchemaAt(l location) *node {
	if k.err != nil {
		return nil
	}
	n, err := k.p.nodeAt(l)
	k.err = err
	return n
}

func (k *keywordReader) schema(keyword string) *node {
	if v := k.l.v.Get(keyword); v != nil {
		return k.parseSchemaAt(location{v, k.l.base})
	}
	return nil
}

func (k *keywordReader) schemas(keyword string) (list []*node) {
	v := k.get(keyword, "a list", document.Array)
	if v == nil {
		return nil
	}
	if len(v.Items) == 0 && keyword != "items" {
		k.fail(keyword, "a non-empty list of schemas")
	}
	list = slices.Grow(list, len(v.Items))
	for i := range v.Items {
		list = append(list, k.parseSchemaAt(location{&v.Items[i], k.l.base}))
	}
	return list
}

func (k *keywordReader) schemasByName(keyword string) map[string]*node {
	v := k.get(keyword, "an object", document.Object)
	if v == nil {
		return nil
	}
	if !k.spend(entryBytes * len(v.Keys)) {
		return nil
	}
	all := make(map[string]*node, len(v.Keys))
	for i, name := range v.Keys {
		all[name] = k.parseSchemaAt(location{&v.Items[i], k.l.base})
	}
	return all
}

// types reads the keyword type.
func (k *keywordReader) types() (types typeSet) {
	v := k.get("type", "a type or a list of types", document.Text, document.Array)
	if v == nil {
		return allTypes
	}
	names := []string{v.Text}
	if v.Kind == document.Array {
		names = k.strings("type")
	}
	if names == nil && len(v.Items) > 0 { // a list with more than names, read leniently
		return allTypes
	}
	for _, name := range names {
		if typesByName[name] == 0 {
			k.fail("type", fmt.Sprintf("a type: %.100q", name))
		}
		types |= cmp.Or(typesByName[name], allTypes)
	}
	return types
}

// readScalarKeywords reads the keywords that apply to any value (such as type and enum), to numbers and to strings.
func (k *keywordReader) readScalarKeywords(n *node) {
	n.types = k.types()
	if values := k.get("enum", "a list", document.Array); values != nil && k.spend(entryBytes*len(values.Items)) {
		n.enum = make(map[string]bool, len(values.Items))
		for i := range values.Items {
			n.enum[k.canonicalValue(&values.Items[i])] = true
		}
	}
	if v := k.l.v.Get("const"); v != nil {
		one := k.canonicalValue(v)
		if n.enum == nil || n.enum[one] {
			n.enum = map[string]bool{one: true}
			k.spend(4 * entryBytes)
		} else {
			n.enum = map[string]bool{}
		}
	}
	for value := range n.enum {
		n.enumTypes |= typesOf(value)
	}
	n.hasDefault = k.l.v.Get("default") != nil

	n.multipleOf = k.number("multipleOf")
	n.maximum, n.below = k.bound("maximum", "exclusiveMaximum")
	n.minimum, n.above = k.bound("minimum", "exclusiveMinimum")
	n.maxLength, n.minLength, n.pattern = k.number("maxLength"), k.number("minLength"), k.text("pattern")
}

// canonicalValue returns a value of enum or const as sorted JSON. After an error it returns null. A $ref can point into such a
// value and turn a part of it into a schema with its own enum, so all of them can be many times as long as the schema.
func (k *keywordReader) canonicalValue(v *document.Value) string {
	if k.err != nil {
		return "null"
	}
	if v.Kind == document.Number {
		return v.Text
	}
	text := v.Compact(true)
	k.spend(16 * len(text)) // the buffer grows in steps, and the time to write counts too
	return text
}

// typesOf returns the type of a JSON value. A number that is not an integer has both typeInteger and typeNumber, like the
// schema type "number".
func typesOf(value string) typeSet {
	switch value[0] {
	case 'n':
		return typeNull
	case 't', 'f':
		return typeBoolean
	case '"':
		return typeString
	case '[':
		return typeArray
	case '{':
		return typeObject
	}
	if number, err := strconv.ParseFloat(value, 64); err == nil && number == math.Trunc(number) {
		return typeInteger
	}
	return typeInteger | typeNumber
}

// bound reads a numeric bound and returns its inclusive and its exclusive form. In draft 4, the exclusive keyword is a
// boolean that modifies the inclusive one.
func (k *keywordReader) bound(inclusive, exclusive string) (with, without *float64) {
	with = k.number(inclusive)
	switch v := k.l.v.Get(exclusive); {
	case v == nil || (v.Kind == document.Boolean && v.Text == "false"):
		return with, nil
	case v.Kind == document.Boolean:
		return nil, with
	}
	return with, k.number(exclusive)
}

// readStructure reads the keywords for arrays and objects, and those that combine schemas, such as allOf.
func (k *keywordReader) readStructure(n *node) {
	n.all = append(n.all, k.schemas("allOf")...)
	n.any, n.one, n.not = k.schemas("anyOf"), k.schemas("oneOf"), k.schema("not")

	n.maxItems, n.minItems = k.number("maxItems"), k.number("minItems")
	if unique := k.get("uniqueItems", "a boolean", document.Boolean); unique != nil {
		n.uniqueItems = unique.Text == "true"
	}
	if items := k.l.v.Get("items"); items != nil && items.Kind == document.Array { // up to draft 2019-09
		n.tuple, n.items = k.schemas("items"), k.schema("additionalItems")
	} else {
		n.tuple, n.items = k.schemas("prefixItems"), k.schema("items")
	}

	n.maxProperties, n.minProperties = k.number("maxProperties"), k.number("minProperties")
	// In draft 3, which is still in use, "required" is a boolean. That form is ignored.
	if required := k.l.v.Get("required"); required != nil && required.Kind != document.Boolean {
		n.required = k.strings("required")
	}
	n.properties, n.patterns = k.schemasByName("properties"), k.schemasByName("patternProperties")
	if n.properties != nil || n.patterns != nil {
		n.propertyNames, n.patternNames = sortedKeys(n.properties), sortedKeys(n.patterns)
	}
	n.additional, n.names = k.schema("additionalProperties"), k.schema("propertyNames")

	for _, keyword := range []string{"definitions", "$defs"} { // they must be valid, even if nothing refers to them
		k.schemasByName(keyword)
	}
}

// readRareKeywords reads the keywords of node.more.
func (k *keywordReader) readRareKeywords(n *node) {
	m := rareKeywords{when: k.schema("if"), then: k.schema("then"), otherwise: k.schema("else"),
		contains: k.schema("contains"), minContains: k.number("minContains"), maxContains: k.number("maxContains")}
	for kind, keyword := range unevaluatedKeywords {
		m.unevaluated[kind] = k.schema(keyword)
	}
	for _, keyword := range []string{"dependencies", "dependentRequired", "dependentSchemas"} {
		all := k.get(keyword, "an object", document.Object)
		for i := 0; all != nil && i < len(all.Keys) && k.spend(2*entryBytes); i++ {
			m.dependents = append(m.dependents, dependentSchema{all.Keys[i], k.dependentSchema(&all.Items[i])})
		}
	}
	hasUnevaluated := m.unevaluated != [2]*node{}
	if hasUnevaluated {
		k.p.unevaluated = append(k.p.unevaluated, n)
	}
	if (hasUnevaluated || m.when != nil || m.contains != nil || m.dependents != nil) && k.spend(2*entryBytes) {
		n.more = new(m)
	}
}

// dependentSchema reads a schema, or a list of required properties as a schema.
func (k *keywordReader) dependentSchema(v *document.Value) *node {
	if v.Kind != document.Array || !k.spend(nodeBytes) {
		return k.parseSchemaAt(location{v, k.l.base})
	}
	n := &node{types: allTypes, required: make([]string, len(v.Items))}
	for i := range v.Items {
		n.required[i] = v.Items[i].Text
	}
	return n
}

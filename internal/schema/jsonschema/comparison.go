package jsonschema

import (
	"maps"
	"math"
	"slices"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

// Reads returns the reasons why documents that are valid under the writer's schema may be invalid under this one. The result
// is empty if all are valid. The rules are those that Confluent documents for its registry. They differ from strict logic in
// two ways: a required property that has a default may be missing, and the branches of a oneOf are assumed not to overlap.
func (s *Schema) Reads(writer *Schema) (problems []string, err error) {
	var c comparison
	c.MaxBytes = min(s.maxBytes, writer.maxBytes)
	c.canRead(s.root, writer.root, nil)
	return c.Result()
}

type comparison struct {
	document.Comparison[node]
	parts int // calls of combinedSchemasGuarantee in progress
}

// maxParts limits how deep combinedSchemasGuarantee descends into nested combined schemas (allOf, anyOf, oneOf, $ref). A limit is needed
// because a schema can refer to itself.
const maxParts = 50

// stepsPerPair is the cost of comparing two schemas. It is higher than that of comparing two names, because a schema has
// many conditions.
const stepsPerPair = 8

// The schemas true and false, which all documents share. anything also replaces nil where a non-nil node is needed.
var anything, nothing = &node{types: allTypes}, &node{types: allTypes, never: true}

// canRead reports whether the reader accepts all that the writer accepts. A nil node accepts everything.
func (c *comparison) canRead(reader, writer *node, at *document.Place) bool {
	if reader == nil {
		return true
	}
	if !c.Step(stepsPerPair) {
		return false
	}
	if writer == nil {
		writer = anything
	}
	switch {
	case writer.never:
		return true
	case reader.never:
		return c.Fail(at, "NOT_ACCEPTED: the reader accepts no value here")
	}
	return c.Once(reader, writer, at, func() bool { return c.compare(reader, writer, at) })
}

func (c *comparison) compare(reader, writer *node, at *document.Place) bool {
	all := c.meetsConditions(reader, writer, at)
	if !all && c.IsTrying() {
		return false
	}
	for _, part := range reader.all {
		all = c.canRead(part, writer, at) && all
	}
	for _, choice := range [][]*node{reader.any, reader.one} {
		if choice != nil && !c.Try(func() bool { return c.fitsReaderBranch(choice, writer, at) }) {
			all = c.Fail(at, "COMBINED_TYPE_CHANGED: the reader's anyOf or oneOf has no schema for all that the writer accepts")
		}
	}
	if len(reader.one) > 1 && len(writer.any) > 1 && writer.one == nil {
		all = c.Fail(at, "COMBINED_TYPE_CHANGED: the writer's anyOf accepts values that fit several schemas, the reader's oneOf does not")
	}
	return all
}

// fitsReaderBranch reports whether each value that the writer accepts fits a branch of the reader.
func (c *comparison) fitsReaderBranch(branches []*node, writer *node, at *document.Place) bool {
	if slices.ContainsFunc(branches, func(b *node) bool { return c.canRead(b, writer, at) }) {
		return true
	}
	return c.combinedSchemasGuarantee(writer, func(part *node) bool { return part != nil && c.Step(1) && c.fitsReaderBranch(branches, part, at) })
}

// combinedSchemasGuarantee reports whether the writer's combined schemas guarantee a condition. That is so if isMet holds for at least
// one schema of its allOf (or its $ref), or for every branch of its anyOf or of its oneOf.
func (c *comparison) combinedSchemasGuarantee(writer *node, isMet func(part *node) bool) bool {
	if c.parts >= maxParts {
		return false
	}
	c.parts++
	defer func() { c.parts-- }()
	if slices.ContainsFunc(writer.all, isMet) {
		return true
	}
	for _, choice := range [][]*node{writer.any, writer.one} {
		if choice != nil && !slices.ContainsFunc(choice, func(part *node) bool { return !isMet(part) }) {
			return true
		}
	}
	return false
}

// condition checks one group of keywords, such as the numeric bounds. It reports whether every value that the writer accepts
// satisfies the reader's keywords of that group.
type condition func(c *comparison, reader, writer *node, at *document.Place) bool

// meetsConditions reports whether the writer's values meet the reader's own conditions, ignoring the reader's combined schemas. For
// each kind of condition, either the writer itself or its combined schemas must be at least as strict as the reader.
func (c *comparison) meetsConditions(reader, writer *node, at *document.Place) bool {
	all := true
	for _, is := range [...]condition{(*comparison).meetsTypes, (*comparison).meetsEnum, (*comparison).meetsNumbers, (*comparison).meetsStringKeywords,
		(*comparison).meetsArray, (*comparison).meetsObject, (*comparison).meetsNot, (*comparison).meetsOpaqueKeywords} {
		if all = c.meetsKeywordGroup(is, reader, writer, at) && all; !all && c.IsTrying() {
			return false
		}
	}
	return all
}

func (c *comparison) meetsKeywordGroup(is condition, reader, writer *node, at *document.Place) bool {
	if writer.all == nil && writer.any == nil && writer.one == nil {
		return is(c, reader, writer, at)
	}
	if c.Try(func() bool {
		return is(c, reader, writer, at) || c.combinedSchemasGuarantee(writer, func(part *node) bool {
			return part != nil && c.Step(1) && (part.never || c.meetsKeywordGroup(is, reader, part, at))
		})
	}) {
		return true
	}
	return c.Fail(at, "COMBINED_TYPE_CHANGED: the reader does not accept all that the writer's combined schemas accept")
}

func (c *comparison) meetsTypes(reader, writer *node, at *document.Place) bool {
	if writer.types&^reader.types == 0 || writer.enumHasOnlyTypes(reader.types) {
		return true
	}
	return c.Fail(at, "TYPE_NARROWED: the reader does not accept all types that the writer does")
}

func (c *comparison) meetsNot(reader, writer *node, at *document.Place) bool {
	if reader.not == nil || writer.not != nil && c.Try(func() bool { return c.canRead(writer.not, reader.not, at) }) {
		return true
	}
	return c.Fail(at, "NOT_TYPE_EXTENDED: the reader's schema in \"not\" excludes more than the writer's")
}

func (c *comparison) meetsOpaqueKeywords(reader, writer *node, at *document.Place) bool {
	all := true
	for _, keyword := range slices.Sorted(maps.Keys(reader.others)) {
		if !c.equal(reader.others[keyword], writer.others[keyword]) {
			all = c.Fail(at, "CONDITION_CHANGED: %s is not the same", keyword)
		}
	}
	return all
}

// enumHasOnlyTypes reports whether the node has an enum or const, and all its values are of the accepted types.
func (n *node) enumHasOnlyTypes(accepted typeSet) bool {
	return n.enum != nil && n.enumTypes&^accepted == 0
}

func (c *comparison) equal(a, b *document.Value) bool {
	if b == nil || a.Kind != b.Kind || a.Text != b.Text || len(a.Items) != len(b.Items) || !c.Step(1+len(a.Items)) {
		return false
	}
	for i := range a.Items {
		other := &b.Items[i]
		if a.Kind == document.Object {
			other = b.Get(a.Keys[i])
		}
		if !c.equal(&a.Items[i], other) {
			return false
		}
	}
	return true
}

// withinUpperBound reports whether the writer's bound keeps all values within the reader's.
func withinUpperBound(reader, writer *float64) bool {
	return reader == nil || writer != nil && *writer <= *reader
}

func withinLowerBound(reader, writer *float64) bool {
	return reader == nil || writer != nil && *writer >= *reader
}

func (c *comparison) meetsEnum(reader, writer *node, at *document.Place) bool {
	if reader.enum == nil {
		return true
	}
	if writer.enum == nil {
		return c.Fail(at, "ENUM_ARRAY_CHANGED: the reader accepts only listed values, but the writer is not limited to a list")
	}
	c.Step(len(writer.enum))
	for value := range writer.enum {
		if !reader.enum[value] {
			return c.Fail(at, "ENUM_ARRAY_NARROWED: the reader does not accept %s", value)
		}
	}
	return true
}

func (c *comparison) meetsNumbers(reader, writer *node, at *document.Place) bool {
	if writer.types&typeInteger == 0 {
		return true
	}
	all := true
	if !withinUpperBound(reader.maximum, writer.maximum) && !withinUpperBound(reader.maximum, writer.below) ||
		!withinUpperBound(reader.below, writer.below) && (writer.maximum == nil || *writer.maximum >= *reader.below) {
		all = c.Fail(at, "MAXIMUM_DECREASED: the reader's maximum is lower than the writer's")
	}
	if !withinLowerBound(reader.minimum, writer.minimum) && !withinLowerBound(reader.minimum, writer.above) ||
		!withinLowerBound(reader.above, writer.above) && (writer.minimum == nil || *writer.minimum <= *reader.above) {
		all = c.Fail(at, "MINIMUM_INCREASED: the reader's minimum is higher than the writer's")
	}
	if reader.multipleOf != nil && (writer.multipleOf == nil || math.Abs(math.Remainder(*writer.multipleOf, *reader.multipleOf)) > 1e-9) {
		all = c.Fail(at, "MULTIPLE_OF_EXPANDED: the reader accepts fewer numbers")
	}
	return all
}

func (c *comparison) meetsStringKeywords(reader, writer *node, at *document.Place) bool {
	if writer.types&typeString == 0 {
		return true
	}
	all := true
	if !withinUpperBound(reader.maxLength, writer.maxLength) {
		all = c.Fail(at, "MAX_LENGTH_DECREASED: the reader's maxLength is lower than the writer's")
	}
	if !withinLowerBound(nilIfZero(reader.minLength), writer.minLength) {
		all = c.Fail(at, "MIN_LENGTH_INCREASED: the reader's minLength is higher than the writer's")
	}
	if reader.pattern != nil && (writer.pattern == nil || *reader.pattern != *writer.pattern) {
		all = c.Fail(at, "PATTERN_CHANGED: the reader has another pattern")
	}
	return all
}

// nilIfZero returns nil for a minimum of 0, which every value meets.
func nilIfZero(bound *float64) *float64 {
	if bound != nil && *bound <= 0 {
		return nil
	}
	return bound
}

func (c *comparison) meetsArray(reader, writer *node, at *document.Place) bool {
	if writer.types&typeArray == 0 {
		return true
	}
	all := true
	if !withinUpperBound(reader.maxItems, writer.maxItems) {
		all = c.Fail(at, "MAX_ITEMS_DECREASED: the reader's maxItems is lower than the writer's")
	}
	if !withinLowerBound(nilIfZero(reader.minItems), writer.minItems) {
		all = c.Fail(at, "MIN_ITEMS_INCREASED: the reader's minItems is higher than the writer's")
	}
	if reader.uniqueItems && !writer.uniqueItems {
		all = c.Fail(at, "UNIQUE_ITEMS_ADDED: the reader does not accept duplicate items")
	}
	inside := &document.Place{In: at, Field: "items"}
	for i := range max(len(reader.tuple), len(writer.tuple)) {
		if !c.Step(1) {
			return false
		}
		all = c.canRead(reader.item(i), writer.item(i), inside) && all
	}
	return c.canRead(reader.items, writer.items, inside) && all
}

func (n *node) item(i int) *node {
	if i < len(n.tuple) {
		return n.tuple[i]
	}
	return n.items
}

func (c *comparison) meetsObject(reader, writer *node, at *document.Place) bool {
	if writer.types&typeObject == 0 {
		return true
	}
	all := true
	if !withinUpperBound(reader.maxProperties, writer.maxProperties) {
		all = c.Fail(at, "MAX_PROPERTIES_DECREASED: the reader's maxProperties is lower than the writer's")
	}
	if !withinLowerBound(nilIfZero(reader.minProperties), writer.minProperties) {
		all = c.Fail(at, "MIN_PROPERTIES_INCREASED: the reader's minProperties is higher than the writer's")
	}
	c.Step(len(reader.required) + len(writer.required))
	required := make(map[string]bool, len(writer.required))
	for _, name := range writer.required {
		required[name] = true
	}
	for _, name := range reader.required {
		if p := reader.properties[name]; !required[name] && (p == nil || !p.hasDefaultValue()) {
			all = c.Fail(at, "REQUIRED_ATTRIBUTE_ADDED: the reader requires %s, which has no default, and the writer does not", name)
		}
	}
	// A property that only one schema declares falls under additionalProperties in the other schema. So the reader can add a
	// property that the writer excluded, and can remove a property if the reader accepts additional ones.
	for _, name := range reader.propertyNames {
		if !c.Step(1) || !all && c.IsTrying() {
			return false
		}
		all = c.canRead(reader.properties[name], writer.property(name), &document.Place{In: at, Field: name}) && all
	}
	for _, name := range writer.propertyNames {
		if !c.Step(1) || !all && c.IsTrying() {
			return false
		}
		if _, both := reader.properties[name]; !both {
			all = c.canRead(reader.additional, writer.properties[name], &document.Place{In: at, Field: name}) && all
		}
	}
	for _, pattern := range reader.patternNames {
		if !c.Step(1) || !all && c.IsTrying() {
			return false
		}
		of, ok := writer.patterns[pattern]
		if !ok {
			of = writer.additional
		}
		all = c.canRead(reader.patterns[pattern], of, &document.Place{In: at, Field: pattern}) && all
	}
	for _, pattern := range writer.patternNames {
		if !c.Step(1) || !all && c.IsTrying() {
			return false
		}
		if _, both := reader.patterns[pattern]; !both {
			all = c.canRead(reader.additional, writer.patterns[pattern], &document.Place{In: at, Field: pattern}) && all
		}
	}
	others := &document.Place{In: at, Field: "additionalProperties"}
	return c.canRead(reader.additional, writer.additional, others) && c.canRead(reader.names, writer.names, others) && all
}

func (n *node) property(name string) *node {
	if p, ok := n.properties[name]; ok {
		return p
	}
	return n.additional
}

// hasDefaultValue reports whether the schema, or the one that it refers to, has a default.
func (n *node) hasDefaultValue() bool {
	return n.hasDefault || len(n.all) == 1 && n.all[0] != nil && n.all[0].hasDefault
}

package jsonschema

import (
	"math"
	"math/bits"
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

	byType   map[*node][]*node // results of splitByType
	matcher  meter             // matches the names of properties with patterns
	unusable map[string]bool   // the patterns that it cannot match
}

// maxParts limits how deep combinedSchemasGuarantee descends into nested combined schemas (allOf, anyOf, oneOf, $ref). A limit is needed
// because a schema can refer to itself.
const maxParts = 200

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
	reader, writer = reader.referred(), writer.referred()
	switch {
	case writer.never, reader == anything:
		return true
	case reader.never:
		return c.Fail(at, "NOT_ACCEPTED: the reader accepts no value here")
	}
	return c.Once(reader, writer, at, func() bool { return c.compare(reader, writer, at) })
}

// referred returns the schema that a mere reference stands for, or else n.
func (n *node) referred() *node {
	for hops := 0; n.isOnlyReference && hops < maxTypeDepth; hops++ {
		n = n.all[0]
	}
	return n
}

func (c *comparison) compare(reader, writer *node, at *document.Place) bool {
	all := c.meetsConditions(reader, writer, at)
	if !all && c.IsTrying() {
		return false
	}
	for i, part := range reader.all {
		isKept := i < len(writer.all) && c.Try(func() bool { return c.canRead(part, writer.all[i], at) })
		all = (isKept || c.canRead(part, writer, at)) && all
	}
	for _, choice := range [][]*node{reader.any, reader.one} {
		if choice != nil && !c.Try(func() bool { return c.fitsReaderBranch(&branchSearch{branches: choice}, writer, at) }) {
			return c.Fail(at, "COMBINED_TYPE_CHANGED: the reader's anyOf or oneOf has no schema for all that the writer accepts")
		}
	}
	if len(reader.one) > 1 && !c.Try(func() bool { return c.keepsBranchesApart(reader, writer, at) }) {
		all = c.Fail(at, "COMBINED_TYPE_CHANGED: the writer accepts values that may fit several schemas of the reader's oneOf")
	}
	return all
}

// branchSearch is the reader's anyOf or oneOf. Most branches keep their order, so a search begins after the last one found.
type branchSearch struct {
	branches []*node
	next     int
}

// fitsReaderBranch reports whether each value that the writer accepts fits a branch of the reader.
func (c *comparison) fitsReaderBranch(s *branchSearch, writer *node, at *document.Place) bool {
	for tried := range s.branches {
		i := (s.next + tried) % len(s.branches)
		if c.canRead(s.branches[i], writer, at) {
			s.next = i + 1
			return true
		}
		if !c.Step(0) {
			return false
		}
	}
	fits := func(part *node) bool { return c.Step(1) && c.fitsReaderBranch(s, part, at) }
	if c.combinedSchemasGuarantee(writer, fits) {
		return true
	}
	byType := c.splitByType(writer)
	return byType != nil && !slices.ContainsFunc(byType, func(part *node) bool { return !fits(part) })
}

// splitByType returns a schema for each type of a schema that lists several, or else nil.
func (c *comparison) splitByType(n *node) []*node {
	if !n.listsSeveralTypes() {
		return nil
	}
	if c.byType == nil {
		c.byType = map[*node][]*node{}
	}
	if c.byType[n] == nil {
		for _, types := range []typeSet{typeNull, typeBoolean, typeInteger | typeNumber, typeString, typeArray, typeObject} {
			if n.types&types != 0 && c.Step(nodeBytes/4) {
				part := *n
				part.types &= types
				c.byType[n] = append(c.byType[n], &part)
			}
		}
	}
	return c.byType[n]
}

func (n *node) listsSeveralTypes() bool {
	return n.types != allTypes && bits.OnesCount8(uint8(n.types&^typeNumber)) > 1
}

// keepsBranchesApart reports whether the writer's values are taken to fit only one branch of the reader's oneOf. That is
// certain if the branches have different types. Otherwise it is assumed only where Confluent's check assumes it: if the writer
// has no alternatives, or if each branch of its own oneOf has a counterpart of its own. It is not assumed if a new or wider
// branch plainly overlaps with another.
func (c *comparison) keepsBranchesApart(reader, writer *node, at *document.Place) bool {
	branches, hasAlternatives := reader.one, false
	for _, part := range writer.conjuncts() {
		if part.one != nil && part.types&^reader.types == 0 && c.haveCounterparts(branches, part.one, at) && !c.addsNestedBranch(branches, part.one, at) {
			return true
		}
		hasAlternatives = hasAlternatives || len(part.one) > 1 || len(part.any) > 1 || part.listsSeveralTypes()
	}
	if !hasAlternatives && !c.addsNestedBranch(branches, nil, at) {
		return true
	}
	if len(writer.any) > 1 && writer.one == nil { // Confluent's check never lets anyOf become oneOf
		return false
	}
	var seen, twice typeSet
	for _, b := range branches {
		types := c.possibleTypes(b, 0)
		seen, twice = seen|types, twice|seen&types
	}
	return twice&c.possibleTypes(writer, 0) == 0
}

// addsNestedBranch reports whether a branch that the writer lacks accepts all that another branch does, or the other way round.
func (c *comparison) addsNestedBranch(branches, written []*node, at *document.Place) bool {
	if len(branches) > maxConjuncts { // each is compared with each
		return false
	}
	written = slices.Clone(written)
	for i, b := range branches {
		if kept := slices.IndexFunc(written, func(w *node) bool { return c.areEquivalent(b, w, at) }); kept >= 0 {
			written = slices.Delete(written, kept, kept+1)
			continue
		}
		for j, other := range branches {
			if j != i && !b.never && !other.never && (c.canRead(b, other, at) || c.canRead(other, b, at)) {
				return true
			}
		}
	}
	return false
}

// possibleTypes returns at least the types of all values that a schema accepts.
func (c *comparison) possibleTypes(n *node, depth int) typeSet {
	types := n.types
	if n.enum != nil {
		types &= n.enumTypes
	}
	if depth == maxTypeDepth || !c.Step(1+len(n.all)+len(n.any)+len(n.one)) {
		return types
	}
	for _, part := range n.all {
		types &= c.possibleTypes(part, depth+1)
	}
	for _, choice := range [][]*node{n.any, n.one} {
		var some typeSet
		for _, b := range choice {
			some |= c.possibleTypes(b, depth+1)
		}
		if choice != nil {
			types &= some
		}
	}
	return types
}

// maxTypeDepth limits how deep possibleTypes looks into combined schemas.
const maxTypeDepth = 3

// haveCounterparts reports whether each of the writer's branches can be given another branch of the reader that reads it. It
// finds a bipartite matching by augmenting paths.
func (c *comparison) haveCounterparts(readers, writers []*node, at *document.Place) bool {
	if len(writers) > len(readers) || !c.Step(len(readers)) {
		return false
	}
	owner, visited := make([]int, len(readers)), make([]int, len(readers)) // the index of a writer's branch plus 1
	var assign func(w, round, depth int) bool
	assign = func(w, round, depth int) bool {
		for tried := 0; tried < len(readers) && depth < maxParts && c.Step(1); tried++ {
			r := (w + tried) % len(readers)
			if visited[r] == round || !c.canRead(readers[r], writers[w], at) {
				continue
			}
			visited[r] = round
			if owner[r] == 0 || assign(owner[r]-1, round, depth+1) {
				owner[r] = w + 1
				return true
			}
		}
		return false
	}
	for w := range writers {
		if !assign(w, w+1, 0) {
			return false
		}
	}
	return true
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
		(*comparison).meetsArray, (*comparison).meetsObject, (*comparison).meetsNot,
		(*comparison).meetsContains, (*comparison).meetsDependents, (*comparison).meetsConditional, (*comparison).meetsUnevaluated, (*comparison).meetsAddress} {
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
			return c.Step(1) && (part.never || c.meetsKeywordGroup(is, reader, part, at))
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
	if reader.not == nil || (writer.not != nil && c.Try(func() bool { return c.canRead(writer.not, reader.not, at) })) {
		return true
	}
	return c.Fail(at, "NOT_TYPE_EXTENDED: the reader's schema in \"not\" excludes more than the writer's")
}

// meetsConditional compares if, then and else.
func (c *comparison) meetsConditional(reader, writer *node, at *document.Place) bool {
	r, w := reader.rare(), writer.rare()
	if r.when == nil || (r.then == nil && r.otherwise == nil) {
		return true
	}
	return (w.when != nil && c.Try(func() bool {
		return c.areEquivalent(r.when, w.when, at) && c.canRead(r.then, w.then, at) && c.canRead(r.otherwise, w.otherwise, at)
	})) || c.Fail(at, "CONDITION_CHANGED: the reader has another \"if\", or its \"then\" or \"else\" accepts less")
}

func (c *comparison) areEquivalent(a, b *node, at *document.Place) bool {
	return c.canRead(a, b, at) && c.canRead(b, a, at)
}

// meetsAddress compares references to schemas that are not loaded. Only the same address is known to accept the same values.
func (c *comparison) meetsAddress(reader, writer *node, at *document.Place) bool {
	address := reader.rare().address
	return address == "" || address == writer.rare().address || c.Fail(at, "REFERENCE_CHANGED: only the reader refers to %s", address)
}

// enumHasOnlyTypes reports whether the node has an enum or const, and all its values are of the accepted types.
func (n *node) enumHasOnlyTypes(accepted typeSet) bool {
	return n.enum != nil && n.enumTypes&^accepted == 0
}

// withinUpperBound reports whether the writer's bound keeps all values within the reader's.
func withinUpperBound(reader, writer *float64) bool {
	return reader == nil || (writer != nil && *writer <= *reader)
}

func withinLowerBound(reader, writer *float64) bool {
	return reader == nil || (writer != nil && *writer >= *reader)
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
	if (!withinUpperBound(reader.maximum, writer.maximum) && !withinUpperBound(reader.maximum, writer.below)) ||
		(!withinUpperBound(reader.below, writer.below) && (writer.maximum == nil || *writer.maximum >= *reader.below)) {
		all = c.Fail(at, "MAXIMUM_DECREASED: the reader's maximum is lower than the writer's")
	}
	if (!withinLowerBound(reader.minimum, writer.minimum) && !withinLowerBound(reader.minimum, writer.above)) ||
		(!withinLowerBound(reader.above, writer.above) && (writer.minimum == nil || *writer.minimum <= *reader.above)) {
		all = c.Fail(at, "MINIMUM_INCREASED: the reader's minimum is higher than the writer's")
	}
	if reader.multipleOf != nil && (writer.multipleOf == nil || !isMultiple(*writer.multipleOf, *reader.multipleOf)) {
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
	if reader.tuple == nil && reader.items == nil {
		return all
	}
	if len(reader.tuple) > 0 && len(writer.tuple) == 0 && writer.items != nil && reader.items == nil {
		// The values may stay valid, but the registries of Confluent and Karapace both reject this.
		all = c.Fail(at, "ITEM_ADDED_TO_OPEN_CONTENT_MODEL: the reader has an open tuple where the writer has a list")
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

// meetsContains compares contains, with minContains and maxContains.
func (c *comparison) meetsContains(reader, writer *node, at *document.Place) bool {
	r, w := reader.rare(), writer.rare()
	if r.contains == nil || writer.types&typeArray == 0 {
		return true
	}
	// For a minimum the reader must count each item that the writer counts, and for a maximum no other.
	hasEnough := r.leastContained() <= 0 || (w.contains != nil && w.leastContained() >= r.leastContained() &&
		c.Try(func() bool { return c.canRead(r.contains, w.contains, at) }))
	hasFewEnough := r.maxContains == nil || (w.contains != nil && withinUpperBound(r.maxContains, w.maxContains) &&
		c.Try(func() bool { return c.canRead(w.contains, r.contains, at) }))
	return (hasEnough && hasFewEnough) || c.Fail(at, "CONTAINS_NARROWED: the reader's contains, minContains or maxContains accepts fewer arrays")
}

func (m *rareKeywords) leastContained() float64 {
	if m.minContains == nil {
		return 1
	}
	return *m.minContains
}

// isMultiple allows for rounding: in floating point, 19.99 / 0.01 is not exactly 1999.
func isMultiple(number, of float64) bool {
	times := number / of
	return number == of || math.Abs(times-math.Round(times)) <= 1e-15*math.Abs(times)
}

package jsonschema

import (
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/base/pattern"
	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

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
	all = c.meetsRequired(reader, writer, at) && all
	for _, name := range reader.propertyNames {
		if !c.Step(1) || (!all && c.IsTrying()) {
			return false
		}
		all = c.readsProperty(reader, writer, name, at) && all
	}
	for _, name := range writer.propertyNames {
		if !c.Step(1) || (!all && c.IsTrying()) {
			return false
		}
		if reader.properties[name] == nil {
			all = c.readsProperty(reader, writer, name, at) && all
		}
	}
	return c.readsUnnamedProperties(reader, writer, at) && all
}

func (c *comparison) meetsRequired(reader, writer *node, at *document.Place) bool {
	if len(reader.required) == 0 {
		return true
	}
	all := c.Step(len(reader.required) + len(writer.required))
	required := make(map[string]bool, len(writer.required))
	for _, name := range writer.required {
		required[name] = true
	}
	for _, name := range reader.required {
		if p := reader.properties[name]; !required[name] && (p == nil || !p.hasDefaultValue()) {
			all = c.Fail(at, "REQUIRED_ATTRIBUTE_ADDED: the reader requires %s, which has no default, and the writer does not", name)
		}
	}
	return all
}

// hasDefaultValue reports whether the schema, or the one that it refers to, has a default.
func (n *node) hasDefaultValue() bool {
	return n.hasDefault || (len(n.all) == 1 && n.all[0].hasDefault)
}

// readsProperty compares a property that one of the schemas names. It falls under its own schema and under each pattern that
// matches, or else under additionalProperties. So the reader can add a property that the writer excluded, and can remove a
// property if a pattern or additionalProperties accepts it.
func (c *comparison) readsProperty(reader, writer *node, name string, at *document.Place) bool {
	if reader.properties[name] == nil && reader.patterns == nil && reader.additional == nil {
		return true
	}
	here := &document.Place{In: at, Field: name}
	isCovered := reader.properties[name] != nil
	all := c.readsWrittenProperty(reader.properties[name], writer, name, here)
	for _, expression := range reader.patternNames {
		if !c.Step(1) {
			return false
		}
		matches, isKnown := c.match(expression, name)
		isCovered = isCovered || matches
		// A pattern that both have is compared by readsUnnamedProperties, for all names.
		if (matches || !isKnown) && writer.patterns[expression] == nil {
			all = c.readsWrittenProperty(reader.patterns[expression], writer, name, here) && all
		}
	}
	return (isCovered || c.readsWrittenProperty(reader.additional, writer, name, here)) && all
}

// readsWrittenProperty reports whether a schema accepts all values of a property that the writer, an object, accepts.
func (c *comparison) readsWrittenProperty(schema, writer *node, name string, at *document.Place) bool {
	if schema == nil {
		return true
	}
	if writer.all != nil {
		parts := writer.conjuncts()[1:]
		isGuaranteed := func(part *node) bool { return c.Step(len(parts)) && c.readsOwnProperty(schema, part, name, at) }
		if c.Try(func() bool { return slices.ContainsFunc(parts, isGuaranteed) }) {
			return true
		}
	}
	return c.readsOwnProperty(schema, writer, name, at)
}

// readsOwnProperty is readsWrittenProperty without the writer's combined schemas.
func (c *comparison) readsOwnProperty(schema, writer *node, name string, at *document.Place) bool {
	applying, possible := writer.properties[name], []*node{writer.additional}
	for _, expression := range writer.patternNames {
		if !c.Step(1) {
			return false
		}
		written := writer.patterns[expression]
		switch matches, isKnown := c.match(expression, name); {
		case !isKnown:
			possible = append(possible, written)
		case matches && c.Try(func() bool { return c.canRead(schema, written, at) }):
			return true
		case matches && applying == nil:
			applying = written
		}
	}
	if applying != nil {
		return c.canRead(schema, applying, at)
	}
	return !slices.ContainsFunc(possible, func(written *node) bool { return !c.canRead(schema, written, at) })
}

// readsUnnamedProperties compares the properties that neither schema names.
func (c *comparison) readsUnnamedProperties(reader, writer *node, at *document.Place) bool {
	all := true
	for _, expression := range reader.patternNames {
		if !c.Step(1) || (!all && c.IsTrying()) {
			return false
		}
		schema, here := reader.patterns[expression], &document.Place{In: at, Field: expression}
		if written := writer.patterns[expression]; written != nil {
			all = c.canRead(schema, written, here) && all
			continue
		}
		all = c.canRead(schema, writer.additional, here) && all
		for _, other := range writer.patternNames {
			if c.Step(1+(len(expression)+len(other))/16) && mayOverlap(expression, other) {
				all = c.canRead(schema, writer.patterns[other], here) && all
			}
		}
	}
	for _, expression := range writer.patternNames {
		if !c.Step(1) || (!all && c.IsTrying()) {
			return false
		}
		if reader.patterns[expression] == nil {
			all = c.canRead(reader.additional, writer.patterns[expression], &document.Place{In: at, Field: expression}) && all
		}
	}
	if reader.additional == nil && reader.names == nil {
		return all
	}
	others := &document.Place{In: at, Field: "additionalProperties"}
	return c.canRead(reader.additional, writer.additional, others) && c.readsNames(reader.names, writer.names, others) && all
}

// readsNames compares two schemas of propertyNames. A writer without one can have any string as a name.
func (c *comparison) readsNames(reader, writer *node, at *document.Place) bool {
	if reader != nil && writer == nil && c.Step(nodeBytes/4) {
		writer = &node{types: typeString}
		if reader.pattern != nil && c.matchesEverything(*reader.pattern) {
			writer.pattern = reader.pattern
		}
	}
	return c.canRead(reader, writer, at)
}

// matchesEverything reports true for an expression, such as .*, that matches the empty text and has no anchors. It finds that
// empty text in every name.
func (c *comparison) matchesEverything(expression string) bool {
	matches, _ := c.match(expression, "")
	return matches && !strings.ContainsAny(expression, `^$\(`)
}

// mayOverlap reports false only if no name can match both expressions, because they demand different beginnings.
func mayOverlap(a, b string) bool {
	a, b = literalPrefix(a), literalPrefix(b)
	return strings.HasPrefix(a, b) || strings.HasPrefix(b, a)
}

// literalPrefix returns a text with which each match of an expression begins.
func literalPrefix(expression string) string {
	rest, isAnchored := strings.CutPrefix(expression, "^")
	if !isAnchored || strings.Contains(rest, "|") {
		return ""
	}
	end := strings.IndexFunc(rest, func(r rune) bool { return r > '~' || strings.ContainsRune(`\.[](){}*+?^$`, r) })
	switch {
	case end < 0:
		return rest
	case end > 0 && strings.ContainsRune("*?{", rune(rest[end])): // the last character may be missing
		end--
	}
	return rest[:end]
}

// match reports whether a name matches an expression. That is not known for an expression that is not RE2.
func (c *comparison) match(expression, name string) (matches, isKnown bool) {
	if !c.Step(1+len(expression)/16) || c.unusable[expression] {
		return false, false
	}
	if c.unusable == nil {
		c.unusable, c.matcher.patterns = map[string]bool{}, map[string]*pattern.Matcher{}
	}
	c.matcher.steps, c.matcher.fatal = maxMatchSteps, nil
	matches = c.matcher.matches(expression, name)
	c.Step(maxMatchSteps - c.matcher.steps)
	if !c.matcher.spend(0) {
		c.unusable[expression] = true
		c.Step(len(expression))
		return false, false
	}
	return matches, true
}

// maxMatchSteps limits the work to compile one expression and match one name.
const maxMatchSteps = 500_000

// meetsDependents compares dependencies, dependentRequired and dependentSchemas.
func (c *comparison) meetsDependents(reader, writer *node, at *document.Place) bool {
	if writer.types&typeObject == 0 {
		return true
	}
	all := true
	for _, d := range reader.rare().dependents {
		if !c.Step(1) {
			return false
		}
		isGuaranteed := func(w dependentSchema) bool {
			return c.Step(1) && w.property == d.property && c.canRead(d.schema, w.schema, at)
		}
		if !c.Try(func() bool {
			return slices.ContainsFunc(writer.rare().dependents, isGuaranteed) || c.canRead(d.schema, anyObject, at)
		}) {
			all = c.Fail(at, "DEPENDENCY_EXTENDED: the reader demands more of an object with the property %s", d.property)
		}
	}
	return all
}

var anyObject = &node{types: typeObject}

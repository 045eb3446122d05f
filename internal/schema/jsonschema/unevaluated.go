package jsonschema

import (
	"maps"
	"slices"
	"strconv"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

// The keywords unevaluatedProperties and unevaluatedItems apply to the members of a value that neither the schema nor its
// combined schemas describe. Mostly these members are the same for all values. The parser then rewrites the keywords as
// additionalProperties and items. They remain if the members depend on the value, as with the properties of a branch of oneOf.

// memberKind selects the members of objects or those of arrays.
type memberKind int

const (
	ofObjects memberKind = iota
	ofArrays
)

var unevaluatedKeywords = [...]string{ofObjects: "unevaluatedProperties", ofArrays: "unevaluatedItems"}

// conjuncts returns a schema and all that always apply with it, through allOf and $ref. It returns at most maxConjuncts.
func (n *node) conjuncts() []*node {
	list := []*node{n}
	for i := 0; i < len(list); i++ {
		for _, part := range list[i].all[:min(len(list[i].all), maxConjuncts)] {
			if len(list) == maxConjuncts {
				return list
			}
			if !slices.Contains(list, part) {
				list = append(list, part)
			}
		}
	}
	return list
}

const maxConjuncts = 64

// evaluation describes which members a schema evaluates.
type evaluation struct {
	isTotal     bool            // all of them
	isUnknown   bool            // the schema has too many conjuncts, or one that could not be loaded
	members     map[member]bool // these for every value
	conditional []conditionalPart
	size        int // the work that it took to find out
}

// member is a property, a pattern of properties, or the index of an item.
type member struct {
	name      string
	isPattern bool
}

// conditionalPart is a schema whose members count as evaluated only for some values.
type conditionalPart struct {
	keyword  string // anyOf also stands for oneOf
	property string // of dependentSchemas
	when     *node  // the schema of "if", for "then" and "else"
	schema   *node
}

// evaluationOf returns what n evaluates. If isOutermost is true, n's own unevaluated keyword does not count.
func evaluationOf(n *node, kind memberKind, isOutermost bool) evaluation {
	parts := n.conjuncts()
	e := evaluation{members: map[member]bool{}, isUnknown: len(parts) == maxConjuncts}
	for i, part := range parts {
		m := part.rare()
		rest := [...]*node{ofObjects: part.additional, ofArrays: part.items}[kind]
		e.isTotal = e.isTotal || rest != nil || (m.unevaluated[kind] != nil && (i > 0 || !isOutermost))
		e.isUnknown = e.isUnknown || m.address != ""
		if kind == ofObjects {
			for _, name := range part.propertyNames {
				e.members[member{name: name}] = true
			}
			for _, name := range part.patternNames {
				e.members[member{name, true}] = true
			}
			for _, d := range m.dependents {
				e.add(conditionalPart{keyword: "dependentSchemas", property: d.property, schema: d.schema})
			}
		} else {
			for i := range part.tuple {
				e.members[member{name: strconv.Itoa(i)}] = true
			}
			e.add(conditionalPart{keyword: "contains", schema: m.contains})
		}
		for _, branch := range slices.Concat(part.any, part.one) {
			e.add(conditionalPart{keyword: "anyOf", schema: branch})
		}
		if m.when != nil {
			e.add(conditionalPart{keyword: "anyOf", schema: m.when})
			e.add(conditionalPart{keyword: "then", when: m.when, schema: m.then})
			e.add(conditionalPart{keyword: "else", when: m.when, schema: m.otherwise})
		}
		e.size += len(parts) + len(part.propertyNames) + len(part.patternNames) + len(part.tuple) + len(part.any) + len(part.one) + len(m.dependents)
	}
	return e
}

// add notes a conditional part, unless it plainly evaluates nothing.
func (e *evaluation) add(p conditionalPart) {
	n := p.schema
	if n != nil && (p.keyword == "contains" || n.properties != nil || n.patterns != nil || n.additional != nil || n.tuple != nil || n.items != nil ||
		n.all != nil || n.any != nil || n.one != nil || n.more != nil) {
		e.conditional = append(e.conditional, p)
	}
}

// rewriteUnevaluated replaces a keyword by additionalProperties or items if that means the same.
func (p *parser) rewriteUnevaluated(n *node, kind memberKind) error {
	rest := n.more.unevaluated[kind]
	if rest == nil {
		return nil
	}
	e := evaluationOf(n, kind, true)
	if err := p.budget.Spend(4 * entryBytes * e.size); err != nil {
		return err
	}
	switch {
	case e.isTotal:
	case e.isUnknown || len(e.conditional) > 0:
		return nil
	case kind == ofArrays:
		for len(n.tuple) < len(e.members) {
			n.tuple = append(n.tuple, anything)
		}
		n.items = rest
	default:
		properties, patterns := map[string]*node{}, map[string]*node{}
		for m := range e.members {
			if m.isPattern {
				patterns[m.name] = anything
			} else {
				properties[m.name] = anything
			}
		}
		maps.Copy(properties, n.properties)
		maps.Copy(patterns, n.patterns)
		n.properties, n.patterns, n.additional = properties, patterns, rest
		n.propertyNames, n.patternNames = sortedKeys(properties), sortedKeys(patterns)
	}
	n.more.unevaluated[kind] = nil
	return nil
}

// meetsUnevaluated compares the keywords that rewriteUnevaluated has left. The writer must limit the same members, or more.
func (c *comparison) meetsUnevaluated(reader, writer *node, at *document.Place) bool {
	all := true
	for kind, types := range [...]typeSet{ofObjects: typeObject, ofArrays: typeArray} {
		rest, kind := reader.rare().unevaluated[kind], memberKind(kind)
		if rest == nil || rest == anything || writer.types&types == 0 {
			continue
		}
		written := writer.rare().unevaluated[kind]
		if written == nil {
			written = [...]*node{ofObjects: writer.additional, ofArrays: writer.items}[kind]
		}
		if !c.Try(func() bool { return c.canRead(rest, written, at) && c.evaluatesAll(reader, writer, kind, nil, at) }) {
			all = c.Fail(at, "UNEVALUATED_NARROWED: the reader's %s rejects members that the writer accepts", unevaluatedKeywords[kind])
		}
	}
	return all
}

// evaluatesAll reports whether the reader evaluates each member that the writer's combined schemas or its own names do.
// around has the members that the reader's enclosing schemas evaluate; it is nil for the outermost pair.
func (c *comparison) evaluatesAll(reader, writer *node, kind memberKind, around []map[member]bool, at *document.Place) bool {
	isOutermost := around == nil
	if isOutermost { // the caller has compared what the writer has for the rest
		own := *writer
		own.additional, own.items = nil, nil
		writer = &own
	}
	r, w := evaluationOf(reader, kind, isOutermost), evaluationOf(writer, kind, isOutermost)
	if !c.Step(stepsPerPair*(r.size+w.size)) || len(around) == maxConjuncts {
		return false
	}
	if r.isTotal || w.isTotal || (w.isUnknown && !r.isUnknown) {
		return r.isTotal
	}
	around = append(slices.Clip(around), r.members)
	for m := range w.members {
		if !slices.ContainsFunc(around, func(members map[member]bool) bool { return members[m] }) {
			return false
		}
	}
	for _, written := range w.conditional {
		isCounterpart := func(p conditionalPart) bool {
			return c.Step(1) && p.keyword == written.keyword && p.property == written.property && c.areEquivalent(p.when, written.when, at) &&
				c.canRead(p.schema, written.schema, at) && (p.keyword == "contains" || c.evaluatesAll(p.schema, written.schema, kind, around, at))
		}
		if !slices.ContainsFunc(r.conditional, isCounterpart) && (written.keyword == "contains" || !c.evaluatesAll(anything, written.schema, kind, around, at)) {
			return false
		}
	}
	return true
}

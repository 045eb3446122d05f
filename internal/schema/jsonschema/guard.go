package jsonschema

import (
	"encoding/json"
	"errors"
	"hash/maphash"
	"maps"
	"math/big"
	"reflect"
	"slices"

	library "github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/santhosh-tekuri/jsonschema/v6/kind"
)

// guard runs around each use of one compiled schema. It charges the work in advance, limits the depth, and keeps only one
// error.
//
// It is an extension, like those of a registered vocabulary. But the library calls extensions after a schema's subschemas, and
// not at all after some mismatches. So the keywords move to a copy, and the guard is all that remains in the schema.
type guard struct {
	validator *Validator
	keywords  library.Schema

	objectSteps, numberSteps int // what the keywords add to the cost of such a value
	constants, constantSteps int // the number and the weight of the values of enum and const

	enum           *library.Enum
	enumScalars    map[any]bool // spares the search in enum for a value that is written as it is there
	uniqueItems    bool
	discriminators []string // the properties with const or enum

	// level identifies the value that the schema is checking; see levelOf. Schemas with the same dynamic anchor share it.
	level   *int
	targets []*int // the levels of the schemas that this one refers to
}

// installGuards guards all schemas that can be reached from the pending ones.
func (c *Validator) installGuards(pending []*library.Schema) {
	guards, anchorLevels := map[*library.Schema]*guard{}, map[string]*int{}
	for len(pending) > 0 {
		s := pending[0]
		pending = pending[1:]
		if guards[s] != nil {
			continue
		}
		g := newGuard(c, s)
		guards[s] = g
		if shared := anchorLevels[s.DynamicAnchor]; shared != nil {
			g.level = shared
		} else if s.DynamicAnchor != "" {
			anchorLevels[s.DynamicAnchor] = g.level
		}
		if s.UnevaluatedItems != nil || s.UnevaluatedProperties != nil {
			c.memberSteps = valueSteps
		}
		pending = appendSubschemas(pending, s)
	}
	c.bytes = max(c.bytes, len(guards)*subschemaBytes) // the translation does not count meta-schemas
	for s, g := range guards {
		// Only the roots of meta-schemas have a dynamic anchor and are targets of $ref. They share a level, but form no cycle.
		if s.Ref != nil && s.Ref.DynamicAnchor == "" {
			g.targets = append(g.targets, guards[s.Ref].level)
		}
		if s.DynamicRef != nil {
			g.targets = append(g.targets, guards[s.DynamicRef.Ref].level)
		}
		// Dynamic references need the unexported fields and the anchors.
		for _, field := range exportedFields(s) {
			field.SetZero()
		}
		s.DynamicAnchor, s.RecursiveAnchor = g.keywords.DynamicAnchor, g.keywords.RecursiveAnchor
		s.Extensions = []library.SchemaExt{g}
	}
}

// exportedFields returns those that are set. Reflection also finds the keywords that a later version of the library adds.
func exportedFields(s *library.Schema) (fields []reflect.Value) {
	v := reflect.ValueOf(s).Elem()
	for i := range v.NumField() {
		if field := v.Field(i); field.CanSet() && !field.IsZero() {
			fields = append(fields, field)
		}
	}
	return fields
}

func appendSubschemas(list []*library.Schema, s *library.Schema) []*library.Schema {
	for _, field := range exportedFields(s) {
		switch v := field.Interface().(type) {
		case *library.Schema:
			list = append(list, v)
		case *library.DynamicRef:
			list = append(list, v.Ref)
		case []*library.Schema:
			list = append(list, v...)
		case map[string]*library.Schema:
			list = slices.AppendSeq(list, maps.Values(v))
		case map[library.Regexp]*library.Schema:
			list = slices.AppendSeq(list, maps.Values(v))
		}
	}
	return list
}

func newGuard(c *Validator, s *library.Schema) *guard {
	g := &guard{validator: c, keywords: *s, enum: s.Enum, uniqueItems: s.UniqueItems, level: new(int)}
	g.keywords.Location, g.keywords.Format, g.keywords.UniqueItems = "", nil, false
	for name, property := range s.Properties {
		if property.Const != nil || property.Enum != nil {
			g.discriminators = append(g.discriminators, name)
		}
	}
	slices.Sort(g.discriminators)
	g.discriminators = g.discriminators[:min(len(g.discriminators), maxDiscriminators)]
	for _, name := range slices.AppendSeq(slices.Concat(s.Required, g.discriminators), maps.Keys(s.DependentSchemas)) {
		g.objectSteps += nameSteps(name)
	}
	for _, bound := range []*big.Rat{s.Minimum, s.Maximum, s.ExclusiveMinimum, s.ExclusiveMaximum, s.MultipleOf} {
		if bound != nil {
			g.numberSteps += valueSteps/2 + (bound.Num().BitLen()+bound.Denom().BitLen())/8
		}
	}
	if s.Const != nil {
		g.constants, g.constantSteps = 1, weight(*s.Const)
	}
	if s.Enum != nil {
		g.constants += len(s.Enum.Values)
		g.constantSteps += weight(s.Enum.Values)
		g.enumScalars = map[any]bool{}
		for _, v := range s.Enum.Values {
			if isScalar(v) && s.Const == nil {
				g.enumScalars[v] = true
			}
		}
	}
	return g
}

// maxDiscriminators limits the properties of an object that are checked twice.
const maxDiscriminators = 4

// levelOf distinguishes a value from those that enclose it. The result is never 0. Strings have their own level, because
// the library checks the name of a property with an empty path.
func levelOf(v any, path []string) int {
	if _, ok := v.(string); ok {
		return -1
	}
	return 1 + len(path)
}

// Validate implements library.SchemaExt.
func (g *guard) Validate(ctx *library.ValidatorContext, v any) {
	c, outerLevel := g.validator, *g.level
	*g.level = levelOf(v, ctx.ValueLocation())
	c.depth++
	defer func() {
		*g.level = outerLevel
		c.depth--
	}()
	// A cycle of references has no verdict. The library reports it as a mismatch, which "not" would turn into a match.
	isCycle := slices.ContainsFunc(g.targets, func(level *int) bool { return *level == *g.level })
	if isCycle || c.depth > maxNesting {
		c.steps = -1
	}
	c.charge(g.cost(v))
	if err := g.check(ctx, v); err != nil {
		c.charge(errorSteps(ctx))
		if invalid, ok := errors.AsType[*library.ValidationError](err); ok {
			err = firstCause(invalid)
		}
		ctx.AddErr(err)
	} else if items, ok := v.([]any); ok && g.uniqueItems {
		g.checkUnique(ctx, items)
	}
}

// errorSteps returns the cost of an error, which has a copy of the path.
func errorSteps(ctx *library.ValidatorContext) int { return valueSteps + 4*len(ctx.ValueLocation()) }

// cost returns the steps of the library for a value, without subschemas, patterns and constants.
func (g *guard) cost(v any) int {
	c := g.validator
	steps := valueSteps + c.depth/4 // the library searches the enclosing schemas for a cycle
	if g.keywords.DynamicRef != nil || g.keywords.RecursiveRef != nil {
		steps += 2 * c.depth // and for an anchor
	}
	switch value := v.(type) {
	case string:
		steps += len(value) / 8
	case json.Number:
		steps += g.numberSteps + digits(string(value))
	case []any:
		steps += c.memberSteps * len(value)
	case object:
		steps += g.objectSteps
		for name := range value {
			steps += c.memberSteps + nameSteps(name)
			if g.keywords.PropertyNames != nil {
				steps += valueSteps
			}
		}
	}
	return steps
}

// check has the library check the keywords.
func (g *guard) check(ctx *library.ValidatorContext, v any) error {
	// The library continues after a mismatch. Without this loop, it would descend into each branch of a tagged union.
	members, _ := v.(object)
	for _, name := range g.discriminators {
		if tag, ok := members[name]; ok && isScalar(tag) {
			if err := ctx.Validate(g.keywords.Properties[name], tag, []string{name}); err != nil {
				return err
			}
		}
	}
	// The library reads Enum before it enters a subschema, so a recursive call may overwrite it.
	g.keywords.Enum = g.enum
	if isScalar(v) && g.enumScalars[v] {
		g.keywords.Enum = nil
	} else if g.constants > 0 {
		g.validator.charge(g.constantSteps + g.constants*min(weight(v), maxDataSteps/g.constants+1))
	}
	return ctx.Validate(&g.keywords, v, nil)
}

// checkUnique checks uniqueItems. It selects the pairs that the library compares, so that each comparison is charged.
func (g *guard) checkUnique(ctx *library.ValidatorContext, items []any) {
	seed, byHash := maphash.MakeSeed(), map[uint64][]int{}
	for i, item := range items {
		steps := valueSteps/2 + weight(item)
		g.validator.charge(steps)
		hash := hashValue(seed, item)
		for _, j := range byHash[hash] {
			g.validator.charge(steps + errorSteps(ctx))
			if equal, err := ctx.Equals(items[j], item); err != nil || equal {
				ctx.AddError(&kind.UniqueItems{Duplicates: [2]int{j, i}})
				return
			}
		}
		byHash[hash] = append(byHash[hash], i)
	}
}

package jsonschema

import (
	"errors"
	"fmt"
	"math"
	"regexp/syntax"
	"strconv"
	"unicode/utf8"

	"github.com/barnabas-broker/barnabas/internal/base/pattern"
	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

// Limits on the work of one validation. Alternatives (anyOf, oneOf) can make the work grow exponentially. Third-party
// validators cannot be interrupted, so this package has its own, which counts its steps.
const (
	// valueSteps is the cost of checking one value against one schema. A step is about the work of one pattern state on one
	// character.
	valueSteps      = 16
	maxDataSteps    = 5 * valueSteps * document.MaxDataValues
	maxNesting      = 5 * document.MaxDepth
	maxDataPatterns = 200
	// maxKeptStates limits the total size of the compiled patterns that are cached for the next validation. A server keeps
	// many validators, and a pattern of a few bytes can have thousands of states.
	maxKeptStates = 2000
)

// Validator checks documents against a schema. It treats "format" as an annotation, and compares numbers as float64. It is
// not safe for concurrent use.
type Validator struct {
	root     *node
	patterns map[string]*pattern.Matcher
	states   int   // total number of states in patterns
	steps    int   // remaining work budget
	fatal    error // ends the validation, even if other alternatives could still match
}

// NewValidator reads a stored schema. It rejects unevaluatedItems and unevaluatedProperties if the members to which they apply
// depend on the value.
func NewValidator(text string, imports ...document.Import) (*Validator, error) {
	s, err := ParseWith(document.Stored(), text, imports...)
	if err != nil {
		return nil, err
	}
	if s.uncheckable != nil {
		return nil, fmt.Errorf("data cannot be checked: %w", s.uncheckable)
	}
	return &Validator{root: s.root, patterns: map[string]*pattern.Matcher{}}, nil
}

// Validate returns the first reason why a document is not valid, or why it cannot be checked.
func (c *Validator) Validate(v *document.Value) error {
	c.steps, c.fatal = maxDataSteps, nil
	err := c.check(c.root, v, 0)
	if c.states > maxKeptStates {
		clear(c.patterns)
		c.states = 0
	}
	if !c.spend(0) {
		return c.fatal
	}
	return err
}

// spend charges steps to the work budget. It reports false if the validation must stop, because the budget is used up or a
// fatal error occurred.
func (c *Validator) spend(steps int) bool {
	c.steps -= steps
	if c.steps < 0 && c.fatal == nil {
		c.fatal = document.ErrDataTooLarge
	}
	return c.fatal == nil
}

func keywordViolation(keyword string) error {
	return document.Mismatchf("the value does not meet %q", keyword)
}

func (c *Validator) check(n *node, v *document.Value, depth int) error {
	if depth > maxNesting {
		c.steps = -1
	}
	if !c.spend(valueSteps + len(v.Text)/8) {
		return c.fatal
	}
	var err error
	switch {
	case n == nil:
		return nil
	case n.never:
		return document.Mismatchf("the schema allows no value here")
	case n.types&typeOf(v) == 0:
		return keywordViolation("type")
	case n.enum != nil && !c.isAmong(n.enum, v):
		return keywordViolation("enum")
	case v.Kind == document.Number:
		err = n.checkNumber(v.Text)
	case v.Kind == document.Text:
		err = c.checkText(n, v.Text)
	case v.Kind == document.Array:
		err = c.checkArray(n, v, depth+1)
	case v.Kind == document.Object:
		err = c.checkObject(n, v, depth+1)
	}
	if err != nil {
		return err
	}
	return c.checkCombinations(n, v, depth+1)
}

func typeOf(v *document.Value) typeSet {
	if v.Kind == document.Number && typesOf(v.Text) == typeInteger {
		return typeInteger
	}
	return [...]typeSet{document.Null: typeNull, document.Boolean: typeBoolean, document.Number: typeNumber,
		document.Text: typeString, document.Array: typeArray, document.Object: typeObject}[v.Kind]
}

func (c *Validator) isValid(n *node, v *document.Value, depth int) bool {
	c.spend(2 * valueSteps) // a mismatch builds an error, which is work too
	return c.check(n, v, depth) == nil
}

func (c *Validator) checkCombinations(n *node, v *document.Value, depth int) error {
	for _, each := range n.all {
		if err := c.check(each, v, depth); err != nil {
			return err
		}
	}
	count := func(list []*node, enough int) (fitting int) {
		for i := 0; i < len(list) && fitting < enough && c.fatal == nil; i++ {
			if c.isValid(list[i], v, depth) {
				fitting++
			}
		}
		return fitting
	}
	switch {
	case n.any != nil && count(n.any, 1) == 0:
		return keywordViolation("anyOf")
	case n.one != nil && count(n.one, 2) != 1:
		return keywordViolation("oneOf")
	case n.not != nil && c.isValid(n.not, v, depth):
		return keywordViolation("not")
	case n.more == nil || n.more.when == nil:
		return nil
	case c.isValid(n.more.when, v, depth):
		return c.check(n.more.then, v, depth)
	}
	return c.check(n.more.otherwise, v, depth)
}

// canonicalKey returns a canonical string for v, which is the same for equal values.
func (c *Validator) canonicalKey(v *document.Value) string {
	key := v.Compact(true)
	c.spend(valueSteps + len(key)*(1+min(len(v.Items), 3)))
	return key
}

func (c *Validator) isAmong(values map[string]bool, v *document.Value) bool {
	if values[c.canonicalKey(v)] {
		return true
	}
	if v.Kind != document.Number {
		return false
	}
	number, _ := strconv.ParseFloat(v.Text, 64)
	// Compare numerically, so that 1.0 equals 1. Above 2^53 that is unsafe, because a float64 cannot represent every integer.
	for text := range values {
		other, err := strconv.ParseFloat(text, 64)
		isEqual := err == nil && other == number && math.Abs(number) < 1<<53
		if !c.spend(valueSteps+len(text)) || isEqual {
			return true
		}
	}
	return false
}

func isOutOfBounds(size int, least, most *float64) bool {
	return (least != nil && float64(size) < *least) || (most != nil && float64(size) > *most)
}

func (n *node) checkNumber(text string) error {
	number, _ := strconv.ParseFloat(text, 64) // a number that is out of range becomes an infinity
	switch {
	case n.maximum != nil && number > *n.maximum, n.below != nil && number >= *n.below:
		return keywordViolation("maximum")
	case n.minimum != nil && number < *n.minimum, n.above != nil && number <= *n.above:
		return keywordViolation("minimum")
	case n.multipleOf != nil && !isMultiple(number, *n.multipleOf):
		return keywordViolation("multipleOf")
	}
	return nil
}

// isMultiple allows for rounding: in floating point, 19.99 / 0.01 is not exactly 1999.
func isMultiple(number, of float64) bool {
	times := number / of
	return number == of || math.Abs(times-math.Round(times)) <= 1e-15*math.Abs(times)
}

func (c *Validator) checkText(n *node, text string) error {
	switch {
	case (n.minLength != nil || n.maxLength != nil) && isOutOfBounds(utf8.RuneCountInString(text), n.minLength, n.maxLength):
		return keywordViolation("minLength or maxLength")
	case n.pattern != nil && !c.matches(*n.pattern, text):
		return keywordViolation("pattern")
	}
	return nil
}

// matches reports whether a part of a text matches a regular expression.
func (c *Validator) matches(expression, text string) bool {
	if !c.spend(valueSteps + len(expression)/8) {
		return false
	}
	m := c.patterns[expression]
	if m == nil {
		if len(c.patterns) == maxDataPatterns {
			c.fatal = errors.New("the schema has too many patterns to check data with it")
			return false
		}
		whole := "(?s:.*)(?:" + expression + ")(?s:.*)"
		p, err := pattern.Compile(whole)
		if err != nil {
			c.fatal = fmt.Errorf("data cannot be checked with the pattern %.100q: %.200s", expression, err)
			return false
		}
		m = p.NewMatcher()
		c.patterns[expression] = m
		states := regexpStateCount(whole)
		c.states += states
		c.spend(valueSteps * states)
	}
	return m.Match(text, &c.steps)
}

// regexpStateCount returns the size of an expression that pattern.Compile has accepted. Ten characters of a class count as one state.
func regexpStateCount(expression string) (states int) {
	parsed, _ := syntax.Parse(expression, syntax.Perl)
	prog, _ := syntax.Compile(parsed.Simplify())
	for i := range prog.Inst {
		states += 1 + len(prog.Inst[i].Rune)/10
	}
	return states
}

func (c *Validator) checkArray(n *node, v *document.Value, depth int) error {
	if isOutOfBounds(len(v.Items), n.minItems, n.maxItems) {
		return keywordViolation("minItems or maxItems")
	}
	seen, contained := map[string]bool{}, 0
	for i := range v.Items {
		item, schema := &v.Items[i], n.items
		if i < len(n.tuple) {
			schema = n.tuple[i]
		}
		if err := c.check(schema, item, depth); err != nil {
			return document.InField(strconv.Itoa(i), err)
		}
		if n.uniqueItems {
			seen[c.canonicalKey(item)] = true
			if len(seen) <= i {
				return keywordViolation("uniqueItems")
			}
		}
		if n.more != nil && n.more.contains != nil && c.isValid(n.more.contains, item, depth) {
			contained++
		}
	}
	if m := n.more; m != nil && m.contains != nil && ((contained == 0 && m.minContains == nil) || isOutOfBounds(contained, m.minContains, m.maxContains)) {
		return keywordViolation("contains")
	}
	return nil
}

func (c *Validator) checkObject(n *node, v *document.Value, depth int) error {
	if isOutOfBounds(len(v.Keys), n.minProperties, n.maxProperties) {
		return keywordViolation("minProperties or maxProperties")
	}
	for _, name := range n.required {
		if !c.spend(4+len(name)/8) || v.Get(name) == nil {
			return document.Mismatchf("the property %q is missing", name)
		}
	}
	for i, key := range v.Keys {
		if err := c.checkProperty(n, key, &v.Items[i], depth); err != nil {
			return document.InField(key, err)
		}
	}
	for i := 0; n.more != nil && i < len(n.more.dependents); i++ {
		if d := n.more.dependents[i]; !c.spend(4+len(d.property)/8) || v.Get(d.property) != nil {
			if err := c.check(d.schema, v, depth); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c *Validator) checkProperty(n *node, key string, v *document.Value, depth int) error {
	if err := c.check(n.names, &document.Value{Kind: document.Text, Text: key}, depth); err != nil {
		return err
	}
	schema, known := n.properties[key]
	for _, expression := range n.patternNames {
		if c.matches(expression, key) || c.fatal != nil {
			known = true
			if err := c.check(n.patterns[expression], v, depth); err != nil {
				return err
			}
		}
	}
	if !known {
		schema = n.additional
	}
	return c.check(schema, v, depth)
}

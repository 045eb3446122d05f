package jsonschema

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	library "github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/santhosh-tekuri/jsonschema/v6/kind"

	"github.com/barnabas-broker/barnabas/internal/base/pattern"
	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

// Validator checks documents against a schema. It treats "format" as an annotation, and compares numbers exactly. It is not
// safe for concurrent use.
type Validator struct {
	meter
	root        *library.Schema
	shape       *shape // of root; nil if the schema has no shape
	bytes       int    // about the memory that compiling took
	depth       int    // the number of guards that are running
	memberSteps int    // the cost of tracking a member for unevaluatedItems and unevaluatedProperties; 0 without these
}

// NewValidator compiles a stored schema. It reads neither files nor the network.
func NewValidator(text string, imports ...document.Import) (*Validator, error) {
	p, err := newParser(document.Stored(), text, imports)
	if err != nil {
		return nil, err
	}
	c := &Validator{meter: meter{patterns: map[string]*pattern.Matcher{}}}
	if err := c.compile(p); err != nil {
		return nil, fmt.Errorf("data cannot be checked: %w", err)
	}
	return c, nil
}

func (c *Validator) compile(p *parser) error {
	t, err := translate(p)
	if err != nil {
		return err
	}
	compiler := library.NewCompiler()
	compiler.DefaultDraft(library.Draft2020)
	compiler.UseLoader(library.SchemeURLLoader{}) // supports no scheme; the default loader reads files
	compiler.UseRegexpEngine(func(expression string) (library.Regexp, error) {
		return &meteredPattern{validator: c, expression: expression}, nil
	})
	for _, r := range t.resources {
		if err := compiler.AddResource(r.url, object{"$defs": r.definitions}); err != nil {
			return err
		}
	}
	entries := make([]*library.Schema, len(t.entries))
	for i, url := range t.entries {
		if entries[i], err = compiler.Compile(url); err != nil {
			return fmt.Errorf("%.300s", err.Error())
		}
	}
	c.root, c.bytes = entries[0], t.bytes
	c.shape = newShape(c.root, map[*library.Schema]*shape{}) // before the guards take the keywords away
	c.installGuards(entries)
	return nil
}

// Size estimates the memory of the compiled schema in bytes, as half of what compiling takes. It can be thousands of
// times the length of the text.
func (c *Validator) Size() int { return c.bytes / 2 }

// Validate returns one reason why a document is not valid, or why it cannot be checked.
func (c *Validator) Validate(v *document.Value) error {
	if steps := maxShapeSteps; c.shape.fits(v, 0, &steps) {
		return nil
	}
	return c.validateByLibrary(v)
}

func (c *Validator) validateByLibrary(v *document.Value) (err error) {
	value, err := plainValue(v)
	if err != nil {
		return err
	}
	c.steps, c.fatal = maxDataSteps, nil
	defer func() {
		if c.states > maxKeptStates {
			clear(c.patterns)
			c.states = 0
		}
		switch r := recover().(type) {
		case nil:
		case interruption:
			err = c.fatal
		default:
			panic(r)
		}
	}()
	err = c.root.Validate(value)
	if invalid, ok := errors.AsType[*library.ValidationError](err); ok {
		return mismatch(firstCause(invalid))
	}
	return err
}

// interruption is the panic that stops the library, which has no other way to end early. Validate recovers it.
type interruption struct{}

// charge spends steps, and interrupts the validation if it must stop.
func (c *Validator) charge(steps int) {
	if !c.spend(steps) {
		panic(interruption{})
	}
}

// meteredPattern is a regular expression that is compiled at its first use, and matched within the budget.
type meteredPattern struct {
	validator  *Validator
	expression string
}

// String returns the expression.
func (p *meteredPattern) String() string { return p.expression }

// MatchString reports whether a part of the text matches.
func (p *meteredPattern) MatchString(text string) bool {
	matches := p.validator.matches(p.expression, text)
	p.validator.charge(0)
	return matches
}

// firstCause reduces a tree of errors to one small error. The library visits properties in random order, so the cause is
// chosen by its path.
func firstCause(e *library.ValidationError) *library.ValidationError {
	switch k := e.ErrorKind.(type) {
	case *kind.Schema, *kind.Group, *kind.Reference, *kind.AllOf:
		return firstCause(slices.MinFunc(e.Causes, comparePaths))
	case *kind.Required:
		k.Missing = []string{k.Missing[0]}
	case *kind.AdditionalProperties:
		e.InstanceLocation = append(e.InstanceLocation, slices.Min(k.Properties))
		e.ErrorKind = &kind.FalseSchema{}
	case *kind.PropertyNames:
		e.InstanceLocation = slices.Clone(e.InstanceLocation) // the library reuses this slice
	}
	e.Causes = nil
	return e
}

// comparePaths sorts shorter names first, so that the indexes of an array are in order.
func comparePaths(a, b *library.ValidationError) int {
	return slices.CompareFunc(a.InstanceLocation, b.InstanceLocation, func(a, b string) int {
		if len(a) != len(b) {
			return cmp.Compare(len(a), len(b))
		}
		return cmp.Compare(a, b)
	})
}

// mismatch describes a result of firstCause. The library's own messages quote values of any length.
func mismatch(e *library.ValidationError) error {
	const violation = "the value does not meet %q"
	err := document.Mismatchf("the schema allows no value here")
	switch k := e.ErrorKind.(type) {
	case *kind.Required:
		err = document.Mismatchf("the property %q is missing", k.Missing[0])
	case *kind.PropertyNames:
		err = document.InField(k.Property, document.Mismatchf(violation, "propertyNames"))
	case *kind.Not:
		err = document.Mismatchf(violation, "not")
	default:
		if path := k.KeywordPath(); len(path) > 0 {
			err = document.Mismatchf(violation, path[0])
		}
	}
	for _, field := range slices.Backward(e.InstanceLocation) {
		err = document.InField(field, err)
	}
	return err
}

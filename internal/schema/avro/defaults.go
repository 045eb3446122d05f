package avro

import (
	"errors"
	"math"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

// isValidDefault reports whether a default is valid for a type. For a union it must be valid for one of the branches.
//
// The work is limited to one check for each byte of the limit. A default of a union is tried with each branch, whose records
// can contain unions again, so the work could grow exponentially.
func (p *parser) isValidDefault(n *node, v *document.Value) (bool, error) {
	p.defaultChecks++
	if p.defaultChecks > p.options.Limit() {
		return false, errors.New("the defaults of the schema are too complex")
	}
	switch n.kind {
	case kindNull:
		return v.Kind == document.Null, nil
	case kindBoolean:
		return v.Kind == document.Boolean, nil
	case kindInt, kindLong:
		i, err := strconv.ParseInt(v.Text, 10, 64)
		return v.Kind == document.Number && err == nil && (n.kind == kindLong || (i >= math.MinInt32 && i <= math.MaxInt32)), nil
	case kindFloat, kindDouble:
		return v.Kind == document.Number, nil
	case kindBytes, kindString, kindEnum, kindFixed:
		return v.Kind == document.Text, nil
	case kindArray, kindMap:
		if n.kind == kindArray != (v.Kind == document.Array) || n.kind == kindMap != (v.Kind == document.Object) {
			return false, nil
		}
		for i := range v.Items {
			if ok, err := p.isValidDefault(n.items, &v.Items[i]); !ok {
				return false, err
			}
		}
		return true, nil
	case kindUnion:
		for _, b := range n.branches {
			if ok, err := p.isValidDefault(b, v); ok || err != nil {
				return ok, err
			}
		}
		return false, nil
	}
	if v.Kind != document.Object {
		return false, nil
	}
	p.defaultChecks += len(n.fields) / 10 // fields that the default omits cost time too, but less
	for i := range n.fields {
		f := &n.fields[i]
		given := v.Get(f.name)
		if given == nil && f.initial == nil {
			return false, nil
		}
		if given != nil {
			if ok, err := p.isValidDefault(f.of, given); !ok {
				return false, err
			}
		}
	}
	return true, nil
}

// readFloatText reports whether the field is a float or a double whose default is a number in quotes, which Avro's library
// accepts. "NaN" and the infinities stay strings, and other defaults become numbers.
func (f *field) readFloatText() bool {
	if f.initial.Kind != document.Text || (f.of.kind != kindFloat && f.of.kind != kindDouble) {
		return false
	}
	if isFloat(f.initial) {
		return true
	}
	number, err := strconv.ParseFloat(f.initial.Text, 64)
	if err != nil || math.IsNaN(number) || math.IsInf(number, 0) {
		return false
	}
	*f.initial = document.Value{Kind: document.Number, Text: withFraction(strconv.FormatFloat(number, 'g', -1, 64))}
	return true
}

// withFraction writes an integer as Java writes a double.
func withFraction(number string) string {
	if strings.ContainsAny(number, ".eE") {
		return number
	}
	return number + ".0"
}

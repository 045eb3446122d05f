package jsonschema

import (
	"math"
	"math/big"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	library "github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

// shape recognizes documents that are plainly valid, several times as fast as the library. Most schemas only give types and simple bounds to
// properties, and most documents are valid.
//
// A shape never rejects anything. If a document does not fit, or reaches a subschema with other keywords, the library decides, and words
// the error. Such a subschema has a nil shape, which nothing fits.
type shape struct {
	kinds        [document.Object + 1]bool
	wantsInteger bool
	texts        map[string]bool // if not nil, the value must be one of these strings
	least, most  float64         // of a number, rounded
	isExact      bool            // these two are inclusive, and not rounded
	length       bounds          // of a string
	count        bounds          // of the items of an array

	required   []string
	properties map[string]*shape
	others     *shape // of the properties that have none of their own
	items      *shape
	all, any   []*shape
}

type bounds struct{ least, most int }

func newBounds(least, most *int) bounds {
	b := bounds{0, math.MaxInt}
	if least != nil {
		b.least = *least
	}
	if most != nil {
		b.most = *most
	}
	return b
}

func (b bounds) contain(n int) bool { return b.least <= n && n <= b.most }

// maxShapeSteps limits the work that is wasted on a document that then goes to the library.
const maxShapeSteps = document.MaxDataValues / 10

var kindsByType = map[string]document.Kind{"null": document.Null, "boolean": document.Boolean, "number": document.Number,
	"integer": document.Number, "string": document.Text, "array": document.Array, "object": document.Object}

// hasOnlyShapeKeywords works by exclusion, so that a keyword of a later version of the library cannot be ignored.
func hasOnlyShapeKeywords(s *library.Schema) bool {
	rest := *s
	rest.DraftVersion, rest.Location, rest.Format = 0, "", nil // format is an annotation here
	rest.Bool, rest.Types, rest.Enum, rest.Const, rest.Ref, rest.AllOf, rest.AnyOf = nil, nil, nil, nil, nil, nil, nil
	rest.Required, rest.Properties, rest.AdditionalProperties, rest.Items2020 = nil, nil, nil, nil
	rest.MinItems, rest.MaxItems, rest.MinLength, rest.MaxLength = nil, nil, nil, nil
	rest.Minimum, rest.Maximum, rest.ExclusiveMinimum, rest.ExclusiveMaximum = nil, nil, nil, nil
	return !slices.ContainsFunc(exportedFields(&rest), func(field reflect.Value) bool { return field.Kind() != reflect.Map || field.Len() > 0 })
}

// anyShape is the shape of a missing subschema.
var anyShape = func() *shape {
	h := &shape{least: math.Inf(-1), most: math.Inf(1), length: newBounds(nil, nil), count: newBounds(nil, nil)}
	for kind := range h.kinds {
		h.kinds[kind] = true
	}
	h.others, h.items = h, h
	return h
}()

// newShape returns the shape of a compiled schema. known has those that are made already, because schemas can refer to themselves.
func newShape(s *library.Schema, known map[*library.Schema]*shape) *shape {
	if h, ok := known[s]; ok {
		return h
	}
	switch {
	case s == nil, s.Bool != nil && *s.Bool:
		return anyShape
	case s.Bool != nil, s.DraftVersion < 2020, s.Enum != nil && s.Const != nil, !hasOnlyShapeKeywords(s):
		known[s] = nil
		return nil
	}
	h := &shape{least: math.Inf(-1), most: math.Inf(1), length: newBounds(s.MinLength, s.MaxLength), count: newBounds(s.MinItems, s.MaxItems),
		kinds: anyShape.kinds, required: s.Required}
	known[s] = h
	h.setValues(s)
	h.items = newShape(s.Items2020, known)
	if others, isSchema := s.AdditionalProperties.(*library.Schema); isSchema || s.AdditionalProperties != false {
		h.others = newShape(others, known)
	}
	if len(s.Properties) > 0 {
		h.properties = make(map[string]*shape, len(s.Properties))
	}
	for name, property := range s.Properties {
		h.properties[name] = newShape(property, known)
	}
	if s.Ref != nil {
		h.all = append(h.all, newShape(s.Ref, known))
	}
	for _, part := range s.AllOf {
		h.all = append(h.all, newShape(part, known))
	}
	for _, branch := range s.AnyOf {
		h.any = append(h.any, newShape(branch, known))
	}
	return h
}

// setValues takes the keywords without subschemas.
func (h *shape) setValues(s *library.Schema) {
	if s.Types != nil && !s.Types.IsEmpty() {
		names := s.Types.ToStrings()
		clear(h.kinds[:])
		for _, name := range names {
			h.kinds[kindsByType[name]] = true
		}
		h.wantsInteger = !slices.Contains(names, "number")
	}
	var values []any
	if s.Enum != nil {
		values, h.texts = s.Enum.Values, map[string]bool{}
	} else if s.Const != nil {
		values, h.texts = []any{*s.Const}, map[string]bool{}
	}
	for _, value := range values {
		if text, ok := value.(string); ok {
			h.texts[text] = true
		}
	}
	h.isExact = s.ExclusiveMinimum == nil && s.ExclusiveMaximum == nil
	for _, bound := range []*big.Rat{s.Minimum, s.ExclusiveMinimum} {
		if bound != nil {
			least, isExact := bound.Float64()
			h.least, h.isExact = max(h.least, least), h.isExact && isExact
		}
	}
	for _, bound := range []*big.Rat{s.Maximum, s.ExclusiveMaximum} {
		if bound != nil {
			most, isExact := bound.Float64()
			h.most, h.isExact = min(h.most, most), h.isExact && isExact
		}
	}
}

// fits reports whether a value is certainly valid. It spends steps, and gives up when none is left.
func (h *shape) fits(v *document.Value, depth int, steps *int) bool {
	*steps -= 1 + len(v.Text)/64
	if h == nil || *steps < 0 || !h.kinds[v.Kind] || (h.texts != nil && (v.Kind != document.Text || !h.texts[v.Text])) {
		return false
	}
	if depth > document.MaxDepth/4 { // perhaps a cycle of references, which is an error even if another branch fits
		*steps = -1
		return false
	}
	for _, part := range h.all {
		if !part.fits(v, depth+1, steps) {
			return false
		}
	}
	if h.any != nil && !slices.ContainsFunc(h.any, func(branch *shape) bool { return branch.fits(v, depth+1, steps) }) {
		return false
	}
	switch v.Kind {
	case document.Number:
		return h.fitsNumber(v.Text)
	case document.Text:
		return h.length == anyShape.length || h.length.contain(utf8.RuneCountInString(v.Text))
	case document.Array:
		for i := range v.Items {
			if !h.items.fits(&v.Items[i], depth+1, steps) {
				return false
			}
		}
		return h.count.contain(len(v.Items))
	case document.Object:
		return h.fitsObject(v, depth, steps)
	}
	return true
}

func (h *shape) fitsNumber(text string) bool {
	if len(text) > maxDigits || strings.IndexByte(text, 'e') >= 0 || strings.IndexByte(text, 'E') >= 0 {
		return false
	}
	if h.wantsInteger && strings.IndexByte(text, '.') >= 0 {
		return false
	}
	const exactDigits = 15 // of a float64
	if len(text) <= exactDigits && math.IsInf(h.least, -1) && math.IsInf(h.most, 1) {
		return true
	}
	// Rounding keeps the order of numbers, but can make them equal. So a number may be at a bound only if neither is rounded.
	rounded, err := strconv.ParseFloat(text, 64)
	if h.isExact && len(text) <= exactDigits && strings.IndexByte(text, '.') < 0 {
		return h.least <= rounded && rounded <= h.most
	}
	return err == nil && h.least < rounded && rounded < h.most
}

func (h *shape) fitsObject(v *document.Value, depth int, steps *int) bool {
	for _, name := range h.required {
		*steps -= 1 + len(name)/64
		if v.Get(name) == nil {
			return false
		}
	}
	for i, name := range v.Keys {
		*steps -= len(name) / 64
		property, ok := h.properties[name]
		if !ok {
			property = h.others
		}
		if !property.fits(&v.Items[i], depth+1, steps) {
			return false
		}
	}
	return true
}

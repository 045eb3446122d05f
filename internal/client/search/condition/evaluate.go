package condition

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

// The work for one record is counted in steps of some nanoseconds.
const (
	maxSteps       = 4 << 20
	bytesPerStep   = 8
	operationSteps = 4
	typeSteps      = 12
)

var (
	errTooMuchWork = errors.New("the condition needs too much work for this record")
	errNotJSON     = errors.New("the condition names a field of something that is not JSON")
	errNotBoolean  = errors.New("a part of the condition is neither true nor false")
	errTypes       = errors.New("an operator of the condition does not fit the types of its values")
	errFloat       = errors.New("the result depends on whether binary data is an integer or a floating-point number")
	errListText    = errors.New("a list is no text: use LIST contains ELEMENT, or any(LIST, # startsWith …)")
	errListField   = errors.New("a list has no fields: use any(LIST, .FIELD == …)")
)

// Evaluator tests records. It is not safe for concurrent use.
type Evaluator struct {
	// Decode returns the key or the value as valid JSON with its type, or nil if it has no schema.
	Decode func(r *kgo.Record, isValue bool) ([]byte, document.Type, error)
	// Fields are those of the last record.
	Fields Fields

	record     *kgo.Record
	key, value part
	element    value // of the innermost any, all or none
	index      index
	unescaped  []byte // a buffer
	steps      int    // negative when they have run out
}

type part struct {
	value
	isLoaded bool
}

// Test reports whether a record meets a condition. An error says why that is not known.
func (e *Evaluator) Test(c *Condition, r *kgo.Record) (bool, error) {
	*e = Evaluator{Decode: e.Decode, record: r, steps: maxSteps, index: index{fields: e.index.fields}, unescaped: e.unescaped}
	result := e.truth(c.root)
	if e.steps < 0 {
		return false, errTooMuchWork
	}
	return result.kind == kindTrue, result.err
}

func (e *Evaluator) spend(bytes int) bool {
	e.steps -= operationSteps + bytes/bytesPerStep
	return e.steps >= 0
}

// load returns the key or the value. Without a schema it is a text, until an operation needs its fields.
func (e *Evaluator) load(p *part, data *[]byte) value {
	if p.isLoaded {
		return p.value
	}
	switch text, schema, err := e.Decode(e.record, p == &e.value); {
	case err != nil:
		p.value = failure(err)
	case text != nil:
		p.value = parseTyped(text, schema)
	default:
		p.value = textOrNull(*data)
	}
	p.whole, p.isLoaded = data, true
	return p.value
}

// structured returns the JSON in a text, and any other value unchanged.
func (e *Evaluator) structured(v value) value {
	if v.kind != kindText {
		return v
	}
	text := bytes.TrimSpace(v.text)
	if !e.index.covers(text) && !e.index.build(text) {
		return failure(errNotJSON)
	}
	return parseValue(text)
}

// truth returns true, false or an error. Null counts as false.
func (e *Evaluator) truth(t term) value {
	if !e.spend(0) {
		return failure(errTooMuchWork)
	}
	switch v := t(e); v.kind {
	case kindTrue, kindFalse, kindError:
		return v
	case kindNull:
		return boolean(false)
	}
	return failure(errNotBoolean)
}

// combine is || if decisive is kindTrue, and && if it is kindFalse.
func (e *Evaluator) combine(a value, second term, decisive kind) value {
	if a.kind == decisive {
		return a
	}
	if b := e.truth(second); b.kind == decisive || a.kind != kindError {
		return b
	}
	return a
}

// quantify reports whether any element of a list meets a predicate, or else whether all do.
func (e *Evaluator) quantify(list value, predicate term, isAny bool) value {
	list = e.structured(list)
	if list.kind == kindNull {
		return boolean(false)
	}
	if list.kind != kindList {
		return failure(cmp.Or(list.err, errTypes))
	}
	outer, result, decisive := e.element, boolean(!isAny), boolean(isAny).kind
	index := 0
	for _, item := range list.items {
		e.element = e.parseElement(list.schema, index, item)
		index++
		result = e.combine(result, predicate, decisive)
		if result.kind == decisive || e.steps < 0 {
			break
		}
	}
	e.element = outer
	return result
}

func (e *Evaluator) parseElement(list document.Type, index int, text []byte) value {
	if list == nil {
		return parseValue(text)
	}
	e.steps -= typeSteps
	schema, _ := list.Member(strconv.Itoa(index))
	return parseTyped(text, schema)
}

// lookUpInUnion lets a path leave out the name of a branch, or give it, whole or piece by piece. A field of the same name comes first.
func (e *Evaluator) lookUpInUnion(of, name value) (_ value, exists bool) {
	rest, isBranch := strings.CutPrefix(of.branch+".", string(name.text)+".")
	of.branch = ""
	switch field, ok := e.lookUp(of, name); {
	case !ok && isBranch:
		of.branch = strings.TrimSuffix(rest, ".")
		return of, true
	case !ok && of.kind == kindText && !bytes.HasPrefix(of.text, []byte("{")): // the path is that of another branch
		return value{}, false
	default:
		return field, ok
	}
}

// lookUp returns a field, an element or a header.
func (e *Evaluator) lookUp(of, name value) (_ value, exists bool) {
	if of.branch != "" {
		return e.lookUpInUnion(of, name)
	}
	if of.kind == kindText {
		of = e.structured(of)
	}
	switch of.kind {
	case kindError:
		return of, false
	case kindHeaders:
		e.steps -= len(e.record.Headers)
		for i, h := range slices.Backward(e.record.Headers) {
			if h.Key == string(name.text) {
				v := textOrNull(h.Value)
				v.whole = &e.record.Headers[i].Value
				return v, true
			}
		}
	case kindObject:
		var schema document.Type
		wanted := name.text
		if of.schema != nil {
			e.steps -= typeSteps
			member, jsonName := of.schema.Member(string(wanted))
			schema, wanted = member, []byte(jsonName)
		}
		if text := e.index.field(of, wanted); text != nil {
			return parseTyped(text, schema), true
		}
	case kindList:
		wanted, err := strconv.Atoi(string(name.text))
		if err != nil {
			return failure(errListField), false
		}
		if wanted < 0 {
			wanted += of.count()
		}
		index := 0
		for _, item := range of.items {
			if index == wanted {
				return e.parseElement(of.schema, index, item), true
			}
			index++
		}
	}
	return value{}, false
}

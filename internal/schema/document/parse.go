package document

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/go-json-experiment/json/jsontext"
)

// Parse reads a schema.
func Parse(text string) (Value, error) { return new(Parser).Parse(text) }

// Parser parses a schema and the schemas that it refers to. MaxValues applies to all of them together. The zero value is
// ready to use.
type Parser struct{ values int }

// Parse reads one of the schemas.
func (p *Parser) Parse(text string) (Value, error) {
	if len(text) > MaxTextBytes {
		return Value{}, fmt.Errorf("the schema has %d bytes, more than %d", len(text), MaxTextBytes)
	}
	r := reader{text: text, values: p.values, maxValues: MaxValues}
	v, err := r.read([]byte(text))
	p.values = r.values
	if err != nil {
		return v, fmt.Errorf("the schema is not valid JSON: %w", err)
	}
	return v, nil
}

// ParseData reads the JSON of a key or a value of a record.
func ParseData(data []byte) (Value, error) {
	if len(data) > MaxDataBytes {
		return Value{}, ErrDataTooLarge
	}
	r := reader{text: string(data), maxValues: MaxDataValues}
	return r.read(data)
}

// reader parses a text that is already known to be valid JSON.
type reader struct {
	text              string
	pos               int
	values, maxValues int
	// items is a stack of the items of all open arrays and objects. When one closes, its items are copied to a slice of the
	// right size.
	items []Value
	keys  []string // the same kind of stack, for the keys of open objects
}

// read validates and parses r.text. data must hold the same bytes.
func (r *reader) read(data []byte) (Value, error) {
	if !jsontext.Value(data).IsValid(jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true)) {
		// Unmarshal provides a descriptive error
		return Value{}, cmp.Or(json.Unmarshal(data, new(json.RawMessage)), io.ErrUnexpectedEOF)
	}
	return r.value(0)
}

// peekToken skips white space and separators, and returns the byte after them.
func (r *reader) peekToken() byte {
	for ; ; r.pos++ {
		if c := r.text[r.pos]; c > ' ' && c != ',' && c != ':' {
			return c
		}
	}
}

func (r *reader) value(depth int) (v Value, err error) {
	if r.values++; r.values > r.maxValues {
		return v, fmt.Errorf("more than %d values", r.maxValues)
	}
	if depth > MaxDepth {
		return v, fmt.Errorf("values are nested more than %d levels deep", MaxDepth)
	}
	switch r.peekToken() {
	case '[':
		return r.readContainer(Array, ']', depth)
	case '{':
		return r.readContainer(Object, '}', depth)
	case '"':
		return Value{Kind: Text, Text: r.readString()}, nil
	case 'n':
		v.Kind = Null
	case 't', 'f':
		v.Kind = Boolean
	default:
		v.Kind = Number
	}
	v.Text = r.text[r.pos:]
	if end := strings.IndexAny(v.Text, ",]} \t\r\n"); end >= 0 {
		v.Text = v.Text[:end]
	}
	r.pos += len(v.Text)
	return v, nil
}

// readString reads a JSON string. Invalid characters become U+FFFD.
func (r *reader) readString() string {
	start := r.pos
	r.pos += 2 + strings.IndexByte(r.text[start+1:], '"')
	if text := r.text[start+1 : r.pos-1]; !strings.Contains(text, `\`) && utf8.ValidString(text) {
		return text
	}
	for r.pos = start + 1; r.text[r.pos] != '"'; r.pos++ {
		if r.text[r.pos] == '\\' {
			r.pos++
		}
	}
	r.pos++
	text, _ := jsontext.AppendUnquote(nil, r.text[start:r.pos]) // the only possible error is about invalid characters
	return string(text)
}

func (r *reader) readContainer(kind Kind, end byte, depth int) (Value, error) {
	v := Value{Kind: kind}
	firstItem, firstKey := len(r.items), len(r.keys)
	for r.pos++; r.peekToken() != end; {
		if kind == Object {
			r.keys = append(r.keys, r.readString())
		}
		item, err := r.value(depth + 1)
		if err != nil {
			return v, err
		}
		if len(r.items) == cap(r.items) {
			r.items = slices.Grow(r.items, len(r.items)) // double the capacity; append grows long slices more slowly
		}
		r.items = append(r.items, item)
	}
	r.pos++
	v.Items, v.Keys = append(v.Items, r.items[firstItem:]...), append(v.Keys, r.keys[firstKey:]...)
	r.items, r.keys = r.items[:firstItem], r.keys[:firstKey]
	return v, v.indexKeys()
}

// indexKeys builds the key index of a large object. For an object of any size, it fails if a key appears twice.
func (v *Value) indexKeys() error {
	if len(v.Keys) >= largeObject {
		v.places = make(map[string]int, len(v.Keys))
	}
	for i, key := range v.Keys {
		if v.places != nil {
			v.places[key] = i
		}
		if v.places != nil && len(v.places) <= i || v.places == nil && slices.Contains(v.Keys[:i], key) {
			return fmt.Errorf("%.100q appears twice", key)
		}
	}
	return nil
}

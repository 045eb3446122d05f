package document

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"
)

// Parse reads a schema.
func Parse(text string) (Value, error) {
	if len(text) > MaxTextBytes {
		return Value{}, fmt.Errorf("the schema has %d bytes, more than %d", len(text), MaxTextBytes)
	}
	v, err := read([]byte(text), text)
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
	return read(data, string(data))
}

// reader takes a text apart that is known to be valid JSON.
type reader struct {
	text   string
	pos    int
	values int
	items  []Value  // of the arrays and objects that have begun; each gets a slice of the right size at its end
	keys   []string // likewise
}

// read reads a text, which data has too.
func read(data []byte, text string) (Value, error) {
	if !json.Valid(data) {
		return Value{}, json.Unmarshal(data, new(json.RawMessage)) // says what is wrong
	}
	r := reader{text: text}
	return r.value(0)
}

// next skips white space and separators, and returns the byte after them.
func (r *reader) next() byte {
	for ; ; r.pos++ {
		if c := r.text[r.pos]; c > ' ' && c != ',' && c != ':' {
			return c
		}
	}
}

func (r *reader) value(depth int) (v Value, err error) {
	if r.values++; r.values > MaxValues {
		return v, fmt.Errorf("more than %d values", MaxValues)
	}
	if depth > MaxDepth {
		return v, fmt.Errorf("more than %d values in each other", MaxDepth)
	}
	switch r.next() {
	case '[':
		return r.container(Array, ']', depth)
	case '{':
		return r.container(Object, '}', depth)
	case '"':
		v.Kind = Text
		v.Text, err = r.quoted()
		return v, err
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

func (r *reader) quoted() (string, error) {
	start, escaped := r.pos, false
	for r.pos++; r.text[r.pos] != '"'; r.pos++ {
		if r.text[r.pos] == '\\' {
			escaped = true
			r.pos++
		}
	}
	r.pos++
	if text := r.text[start+1 : r.pos-1]; !escaped && utf8.ValidString(text) {
		return text, nil
	}
	var text string
	err := json.Unmarshal([]byte(r.text[start:r.pos]), &text)
	return text, err
}

func (r *reader) container(kind Kind, end byte, depth int) (Value, error) {
	v := Value{Kind: kind}
	firstItem, firstKey := len(r.items), len(r.keys)
	for r.pos++; r.next() != end; {
		if kind == Object {
			key, err := r.quoted()
			if err != nil {
				return v, err
			}
			r.keys = append(r.keys, key)
		}
		item, err := r.value(depth + 1)
		if err != nil {
			return v, err
		}
		if len(r.items) == cap(r.items) {
			r.items = slices.Grow(r.items, len(r.items)) // append would copy a long list more often
		}
		r.items = append(r.items, item)
	}
	r.pos++
	v.Items, v.Keys = append(v.Items, r.items[firstItem:]...), append(v.Keys, r.keys[firstKey:]...)
	r.items, r.keys = r.items[:firstItem], r.keys[:firstKey]
	return v, v.indexKeys()
}

// indexKeys notes the places of the keys of a large object. It fails if a key is there twice.
func (v *Value) indexKeys() error {
	if len(v.Keys) >= largeObject {
		v.places = make(map[string]int, len(v.Keys))
	}
	for i, key := range v.Keys {
		if v.places != nil {
			v.places[key] = i
		}
		if v.places != nil && len(v.places) <= i || v.places == nil && slices.Contains(v.Keys[:i], key) {
			return fmt.Errorf("%.100q is there twice", key)
		}
	}
	return nil
}

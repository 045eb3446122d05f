package document

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"encoding/json/jsontext"
)

// Parse reads the JSON of a schema, and charges its memory to the budget. If an object has a key twice, the last value counts
// at the position of the first, as in the parsers of Java and Python.
func Parse(text string, budget *Budget) (Value, error) {
	r := reader{text: text, budget: budget}
	v, err := r.read([]byte(text))
	if err != nil && err != ErrTooDense { //nolint:errorlint // the budget returns it bare
		return v, fmt.Errorf("the schema is not valid JSON: %w", err)
	}
	return v, err
}

// ParseData reads the JSON of a key or a value of a record. It rejects an object that has a key twice, because the reader of
// the record might use the value that was not checked.
func ParseData(data []byte) (Value, error) {
	if len(data) > MaxDataBytes {
		return Value{}, ErrDataTooLarge
	}
	r := reader{text: string(data)}
	return r.read(data)
}

// The memory of a Value, of a key, and of an entry in Value.places, in bytes.
const valueBytes, keyBytes, placeBytes = 84, 16, 56

// reader parses a text that is already known to be valid JSON.
type reader struct {
	text   string
	pos    int
	budget *Budget // nil for data, which is limited by MaxDataValues
	sizes  []int32 // the number of items of each array and object that was not read yet, in the order of the text
}

// read validates and parses r.text. data must hold the same bytes.
func (r *reader) read(data []byte) (Value, error) {
	if !jsontext.Value(data).IsValid(jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true)) {
		// Unmarshal provides a descriptive error
		err := json.Unmarshal(data, new(json.RawMessage))
		return Value{}, cmp.Or(err, io.ErrUnexpectedEOF)
	}
	if err := r.countItems(); err != nil {
		return Value{}, err
	}
	return r.value()
}

// countItems fills r.sizes, so that each slice is allocated once, and only after the limits were checked.
func (r *reader) countItems() error {
	var stack [16]int
	open, values := stack[:0], 1 // open has indexes into r.sizes
	for i := 0; i < len(r.text); i++ {
		c := r.text[i]
		switch {
		case c <= ' ':
			continue
		case c == ']' || c == '}':
			open = open[:len(open)-1]
			continue
		case len(open) > MaxDepth:
			return fmt.Errorf("values are nested more than %d levels deep", MaxDepth)
		case len(open) > 0 && (c == ',' || r.sizes[open[len(open)-1]] == 0):
			r.sizes[open[len(open)-1]]++
			values++
			if r.budget == nil && values > MaxDataValues {
				return fmt.Errorf("more than %d values", MaxDataValues)
			}
		}
		switch c {
		case '"':
			i = endOfString(r.text, i) - 1
		case '[', '{':
			open, r.sizes = append(open, len(r.sizes)), append(r.sizes, 0)
		}
	}
	return r.spend(values * valueBytes)
}

func (r *reader) spend(bytes int) error {
	if r.budget == nil {
		return nil
	}
	return r.budget.Spend(bytes)
}

// endOfString returns the position after the JSON string that begins at start, or the end of the text if it has no end.
func endOfString(text string, start int) int {
	for i := start + 1; ; {
		before, _, found := strings.Cut(text[i:], `"`)
		if !found {
			return len(text)
		}
		i += len(before) + 1
		if backslashes := len(before) - len(strings.TrimRight(before, `\`)); backslashes%2 == 0 {
			return i
		}
	}
}

// peekToken skips white space and separators, and returns the byte after them.
func (r *reader) peekToken() byte {
	for ; ; r.pos++ {
		if c := r.text[r.pos]; c > ' ' && c != ',' && c != ':' {
			return c
		}
	}
}

func (r *reader) value() (v Value, err error) {
	switch r.peekToken() {
	case '[':
		return r.readContainer(Array)
	case '{':
		return r.readContainer(Object)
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
	r.pos = endOfString(r.text, start)
	if text := r.text[start+1 : r.pos-1]; !strings.Contains(text, `\`) && utf8.ValidString(text) {
		return text
	}
	text, _ := jsontext.AppendUnquote(nil, r.text[start:r.pos]) // the only possible error is about invalid characters
	return string(text)
}

func (r *reader) readContainer(kind Kind) (Value, error) {
	size := int(r.sizes[0])
	r.sizes = r.sizes[1:]
	v := Value{Kind: kind, Items: slices.Grow([]Value(nil), size)}
	if kind == Object {
		if err := r.makeKeys(&v, size); err != nil {
			return v, err
		}
	}
	r.pos++
	for range size {
		var key string
		r.peekToken()
		if kind == Object {
			key = r.readString()
		}
		item, err := r.value()
		if err != nil {
			return v, err
		}
		if kind == Array {
			v.Items = append(v.Items, item)
		} else if isNew := v.set(key, item); !isNew && r.budget == nil {
			return v, fmt.Errorf("%.100q appears twice", key)
		}
	}
	r.peekToken()
	r.pos++
	return v, nil
}

// makeKeys allocates the keys of an object with size members, and their index if the object is large.
func (r *reader) makeKeys(v *Value, size int) error {
	if size >= largeObject {
		if err := r.spend(size * placeBytes); err != nil {
			return err
		}
		v.places = make(map[string]int, size)
	}
	v.Keys = slices.Grow(v.Keys, size)
	return r.spend(size * keyBytes)
}

// set adds a member to an object, or replaces its value.
func (v *Value) set(key string, item Value) (isNew bool) {
	if earlier := v.Get(key); earlier != nil {
		*earlier = item
		return false
	}
	if v.places != nil {
		v.places[key] = len(v.Keys)
	}
	v.Keys, v.Items = append(v.Keys, key), append(v.Items, item)
	return true
}

// WithoutComments returns the text with a space in place of each comment in Java's syntax. A comment without an end stays, so
// that the text is not valid JSON.
func WithoutComments(text string) string {
	var b strings.Builder
	copied := 0
	for i := 0; i < len(text); {
		var end int
		switch rest := text[i:]; {
		case rest[0] == '"':
			i = endOfString(text, i)
			continue
		case strings.HasPrefix(rest, "//"):
			if end = i + strings.IndexAny(rest, "\r\n"); end < i {
				end = len(text)
			}
		case strings.HasPrefix(rest, "/*"):
			length := strings.Index(rest[2:], "*/")
			if length < 0 {
				return text
			}
			end = i + length + 4
		default:
			i++
			continue
		}
		b.WriteString(text[copied:i])
		b.WriteByte(' ')
		i, copied = end, end
	}
	if copied == 0 {
		return text
	}
	return b.String() + text[copied:]
}

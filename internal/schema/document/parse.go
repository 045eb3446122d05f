package document

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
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

// ErrNotUTF8 rejects JSON with other bytes, or with half of a surrogate pair. To replace these would make different texts equal.
var ErrNotUTF8 = errors.New("the JSON has a text that is not UTF-8")

// ParseData reads the JSON of a key or a value of a record. It rejects an object that has a key twice, because the reader of
// the record might use the value that was not checked.
func ParseData(data []byte) (Value, error) { return new(DataParser).parse(data) }

// DataParser is [ParseData] for many documents. Each reuses the memory of the one before.
type DataParser struct {
	sizes []int32
	items []Value
	keys  []string
	root  Value
}

// maxReusedValues limits the memory that a pooled DataParser keeps.
const maxReusedValues = 2000

var dataParsers = sync.Pool{New: func() any { return new(DataParser) }}

// NewDataParser returns a parser from a pool. The caller calls Release.
func NewDataParser() *DataParser { return dataParsers.Get().(*DataParser) }

// Parse returns a value that is valid until the next call of a method.
func (p *DataParser) Parse(data []byte) (_ *Value, err error) {
	p.root, err = p.parse(data)
	return &p.root, err
}

// Release returns the parser to the pool.
func (p *DataParser) Release() {
	if cap(p.items) <= maxReusedValues {
		dataParsers.Put(p)
	}
}

func (p *DataParser) parse(data []byte) (Value, error) {
	if len(data) > MaxDataBytes {
		return Value{}, ErrDataTooLarge
	}
	if !jsontext.Value(data).IsValid(withDuplicates) {
		return Value{}, cmp.Or(syntaxError(data), ErrNotUTF8)
	}
	r := reader{text: string(data), sizes: p.sizes[:0], isUTF8: true}
	values, err := r.countItems()
	if err != nil {
		return Value{}, err
	}
	p.sizes, p.items, p.keys = r.sizes, slices.Grow(p.items[:0], values), slices.Grow(p.keys[:0], values)
	clear(p.items[:values])
	r.items, r.keys = p.items, p.keys
	return r.root()
}

var withDuplicates = jsontext.AllowDuplicateNames(true)

// syntaxError describes why data is not JSON. It returns nil if only the encoding of a text is wrong.
func syntaxError(data []byte) error {
	if jsontext.Value(data).IsValid(withDuplicates, jsontext.AllowInvalidUTF8(true)) {
		return nil
	}
	return cmp.Or(json.Unmarshal(data, new(json.RawMessage)), io.ErrUnexpectedEOF)
}

// The memory of a Value, of a key, and of an entry in Value.places, in bytes.
const valueBytes, keyBytes, placeBytes = 84, 16, 56

// reader parses a text that is already known to be valid JSON.
type reader struct {
	text   string
	pos    int
	budget *Budget // nil for data, which is limited by MaxDataValues
	sizes  []int32 // the number of items of each array and object that was not read yet, in the order of the text
	isUTF8 bool    // the text is known to be UTF-8

	// For data, all arrays and objects take their members from these. A schema allocates each on its own, so that a part that is kept
	// does not keep the rest.
	items []Value
	keys  []string
}

// take returns an empty slice with room for size elements, from the spare capacity of shared if that is enough.
func take[T any](shared *[]T, size int) []T {
	if size == 0 || size > cap(*shared) {
		return slices.Grow([]T(nil), size)
	}
	taken := (*shared)[:0:size]
	*shared = (*shared)[size:size]
	return taken
}

// read validates and parses r.text. data must hold the same bytes.
func (r *reader) read(data []byte) (Value, error) {
	if err := syntaxError(data); err != nil {
		return Value{}, err
	}
	if _, err := r.countItems(); err != nil {
		return Value{}, err
	}
	return r.root()
}

// countItems fills r.sizes, so that each slice is allocated once, and only after the limits were checked. It returns the number of values.
func (r *reader) countItems() (int, error) {
	var stack [16]int
	open, values := stack[:0], 1 // open has indexes into r.sizes
	for text, i := r.text, 0; i < len(text); i++ {
		switch text[i] {
		default:
			continue
		case '"':
			i = endOfString(text, i) - 1
			continue
		case ']', '}':
			open = open[:len(open)-1]
			continue
		case ',':
			r.sizes[open[len(open)-1]]++
		case '[', '{':
			open, r.sizes = append(open, len(r.sizes)), append(r.sizes, 0)
			for text[i+1] <= ' ' {
				i++
			}
			if text[i+1] == ']' || text[i+1] == '}' {
				continue
			}
			if len(open) > MaxDepth {
				return 0, fmt.Errorf("values are nested more than %d levels deep", MaxDepth)
			}
			r.sizes[len(r.sizes)-1] = 1
		}
		values++
		if r.budget == nil && values > MaxDataValues {
			return 0, fmt.Errorf("more than %d values", MaxDataValues)
		}
	}
	return values, r.spend(values * valueBytes)
}

func (r *reader) spend(bytes int) error {
	if r.budget == nil {
		return nil
	}
	return r.budget.Spend(bytes)
}

// endOfString returns the position after the JSON string that begins at start, or the end of the text if it has no end.
func endOfString(text string, start int) int {
	for i := start + 1; i < len(text); i++ {
		switch text[i] {
		case '"':
			return i + 1
		case '\\':
			i++
		}
	}
	return len(text)
}

// peekToken skips white space and separators, and returns the byte after them.
func (r *reader) peekToken() byte {
	text, pos := r.text, r.pos
	for text[pos] <= ' ' || text[pos] == ',' || text[pos] == ':' {
		pos++
	}
	r.pos = pos
	return text[pos]
}

func (r *reader) root() (v Value, err error) {
	err = r.value(&v)
	return v, err
}

// value reads into a zero Value. A Value is large, so each is read in the place where it stays.
func (r *reader) value(v *Value) error {
	switch r.peekToken() {
	case '[':
		return r.readContainer(v, Array)
	case '{':
		return r.readContainer(v, Object)
	case '"':
		v.Kind, v.Text = Text, r.readString()
		return nil
	case 'n':
		v.Kind = Null
	case 't', 'f':
		v.Kind = Boolean
	default:
		v.Kind = Number
	}
	rest, size := r.text[r.pos:], 0
	for size < len(rest) && rest[size] > ' ' && rest[size] != ',' && rest[size] != ']' && rest[size] != '}' {
		size++
	}
	v.Text, r.pos = rest[:size], r.pos+size
	return nil
}

// readString reads a JSON string. Invalid characters become U+FFFD.
func (r *reader) readString() string {
	start, end := r.pos, r.pos+1
	for text := r.text; text[end] != '"' && text[end] != '\\'; {
		end++
	}
	if text := r.text[start+1 : end]; r.text[end] == '"' && (r.isUTF8 || utf8.ValidString(text)) {
		r.pos = end + 1
		return text
	}
	r.pos = endOfString(r.text, start)
	text, _ := jsontext.AppendUnquote(nil, r.text[start:r.pos]) // the only possible error is about invalid characters
	return string(text)
}

func (r *reader) readContainer(v *Value, kind Kind) error {
	size := int(r.sizes[0])
	r.sizes = r.sizes[1:]
	v.Kind, v.Items = kind, take(&r.items, size)
	if kind == Object {
		if err := r.makeKeys(v, size); err != nil {
			return err
		}
	}
	r.pos++
	for range size {
		var item *Value
		if kind == Object {
			r.peekToken()
			key := r.readString()
			item = v.Get(key)
			switch {
			case item == nil:
				v.addKey(key)
			case r.budget == nil:
				return fmt.Errorf("%.100q appears twice", key)
			default:
				*item = Value{}
			}
		}
		if item == nil {
			v.Items = v.Items[:len(v.Items)+1]
			item = &v.Items[len(v.Items)-1]
		}
		if err := r.value(item); err != nil {
			return err
		}
	}
	r.peekToken()
	r.pos++
	return nil
}

// makeKeys allocates the keys of an object with size members, and their index if the object is large.
func (r *reader) makeKeys(v *Value, size int) error {
	if size >= largeObject {
		if err := r.spend(size * placeBytes); err != nil {
			return err
		}
		v.places = make(map[string]int, size)
	}
	v.Keys = take(&r.keys, size)
	return r.spend(size * keyBytes)
}

func (v *Value) addKey(key string) {
	if v.places != nil {
		v.places[key] = len(v.Keys)
	}
	v.Keys = append(v.Keys, key)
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

package condition

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"math/bits"
	"strings"
)

// Most of the time of a search is spent here. One pass checks a text and finds its fields, where the libraries need two.

const (
	maxDepth         = 10_000 // as in package json
	maxIndexedFields = 64
	invalid          = -1
)

// index has the first fields of the last text that was found to be JSON.
type index struct {
	text   []byte
	fields []indexedField
}

type indexedField struct{ name, nameEnd, value, valueEnd int }

func (x *index) covers(text []byte) bool {
	return len(text) > 0 && len(text) == len(x.text) && &text[0] == &x.text[0]
}

// build reports whether a text is one JSON value. It does not check the encoding of characters.
func (x *index) build(text []byte) bool {
	x.text, x.fields = nil, x.fields[:0]
	if skipValue(text, 0, 0, x) == len(text) {
		x.text = text
	}
	return x.text != nil
}

// field is value.field, without a second pass if the index has the field.
func (x *index) field(of value, name []byte) []byte {
	if x.covers(of.text) {
		for _, f := range x.fields {
			if f.nameEnd-f.name >= len(name)+2 && bytes.Equal(unquote(x.text[f.name:f.nameEnd]), name) {
				return x.text[f.value:f.valueEnd]
			}
		}
	}
	return of.field(name)
}

// peek returns 0 outside of the text.
func peek(text []byte, at int) byte {
	if uint(at) < uint(len(text)) {
		return text[at]
	}
	return 0
}

// next returns the first byte from a position on that is not white space, and its position.
func next(text []byte, at int) (byte, int) {
	for ; uint(at) < uint(len(text)); at++ {
		if c := text[at]; c > ' ' || (c != ' ' && c != '\n' && c != '\r' && c != '\t') {
			return c, at
		}
	}
	return 0, invalid
}

// skipValue returns the position after the value at a position, or invalid. If x is set, it gets the fields of an object.
func skipValue(text []byte, at, depth int, x *index) int {
	word := ""
	switch c := peek(text, at); c {
	case '"':
		return skipString(text, at)
	case '{':
		return skipItems(text, at, '}', depth+1, x)
	case '[':
		return skipItems(text, at, ']', depth+1, nil)
	case 't':
		word = "true"
	case 'f':
		word = "false"
	case 'n':
		word = "null"
	default:
		return skipNumber(text, at)
	}
	if end := at + len(word); end <= len(text) && string(text[at:end]) == word {
		return end
	}
	return invalid
}

func skipItems(text []byte, at int, closing byte, depth int, x *index) int {
	c, at := next(text, at+1)
	if depth > maxDepth {
		return invalid
	}
	if c == closing {
		return at + 1
	}
	for {
		f := indexedField{name: at}
		if closing == '}' {
			if c != '"' {
				return invalid
			}
			f.nameEnd = skipString(text, at)
			if c, at = next(text, f.nameEnd); c != ':' {
				return invalid
			}
			_, at = next(text, at+1)
		}
		f.value, f.valueEnd = at, skipValue(text, at, depth, nil)
		if x != nil && len(x.fields) < maxIndexedFields {
			x.fields = append(x.fields, f)
		}
		if c, at = next(text, f.valueEnd); c == closing {
			return at + 1
		}
		if c != ',' {
			return invalid
		}
		c, at = next(text, at+1)
	}
}

func skipString(text []byte, at int) int {
	for at++; ; at++ {
		// Eight bytes at a time: a subtraction sets the high bit of the first quote, backslash or control character.
		const ones = 0x0101010101010101
		for ; at+8 <= len(text); at += 8 {
			w := binary.LittleEndian.Uint64(text[at : at+8])
			if special := (((w ^ '"'*ones) - ones) | ((w ^ '\\'*ones) - ones) | (w - ' '*ones)) &^ w & (0x80 * ones); special != 0 {
				at += bits.TrailingZeros64(special) / 8
				break
			}
		}
		switch c := peek(text, at); {
		case c == '"':
			return at + 1
		case c < ' ' || (c == '\\' && !isEscape(text[at+1:])):
			return invalid
		case c == '\\':
			at++
		}
	}
}

func isEscape(text []byte) bool {
	if len(text) > 4 && text[0] == 'u' {
		var code [2]byte
		_, err := hex.Decode(code[:], text[1:5])
		return err == nil
	}
	return strings.IndexByte(`"\/bfnrt`, peek(text, 0)) >= 0
}

func skipNumber(text []byte, at int) int {
	if peek(text, at) == '-' {
		at++
	}
	if peek(text, at) == '0' {
		at++
	} else {
		at = skipDigits(text, at)
	}
	if peek(text, at) == '.' {
		at = skipDigits(text, at+1)
	}
	if c := peek(text, at); c != 'e' && c != 'E' {
		return at
	}
	if sign := peek(text, at+1); sign == '+' || sign == '-' {
		at++
	}
	return skipDigits(text, at+1)
}

func skipDigits(text []byte, at int) int {
	end := at
	for peek(text, end)-'0' <= 9 {
		end++
	}
	if end == at {
		return invalid
	}
	return end
}

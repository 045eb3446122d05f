package condition

import (
	"bytes"
	"strconv"

	"encoding/json/jsontext"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

type kind uint8

// The kinds from kindList on have parts.
const (
	kindNull kind = iota
	kindError
	kindFalse
	kindTrue
	kindNumber
	kindText
	kindList
	kindObject
	kindHeaders
)

// value is a view into a record, or the result of an operation.
type value struct {
	kind    kind
	meaning document.LogicalType
	text    []byte        // the content of a text; otherwise valid JSON without white space around it
	schema  document.Type // nil without one
	branch  string        // the name of the branch, if it is the value of an Avro union
	whole   *[]byte       // the bytes in the record, if it is a whole key, value or header
	err     error
}

var trueText, falseText = []byte("true"), []byte("false")

func boolean(isTrue bool) value {
	if isTrue {
		return value{kind: kindTrue, text: trueText}
	}
	return value{kind: kindFalse, text: falseText}
}

func integer(n int64) value { return value{kind: kindNumber, text: strconv.AppendInt(nil, n, 10)} }

func failure(err error) value { return value{kind: kindError, err: err} }

func textOrNull(text []byte) value {
	if text == nil {
		return value{}
	}
	return value{kind: kindText, text: text}
}

func (v value) negated() value {
	if v.kind == kindError {
		return v
	}
	return boolean(v.kind == kindFalse)
}

// parseTyped takes valid JSON, and its type or nil. It removes the wrapper of a union.
func parseTyped(text []byte, schema document.Type) value {
	if schema == nil {
		return parseValue(text)
	}
	v := parseValue(text)
	v.schema, v.meaning = schema, schema.LogicalType()
	switch {
	case v.kind == kindObject && v.meaning == document.Union:
		colon := endOfValue(text, 1)
		inner, branch := schema.Member(string(unquote(text[1:colon])))
		v = parseTyped(text[colon+1:len(text)-1], inner)
		v.branch = branch
	case v.kind == kindObject && v.meaning == document.Any:
		if url := v.field([]byte("@type")); url != nil {
			v.schema, _ = schema.Member(string(parseValue(url).text))
		}
	}
	return v
}

// parseValue takes valid JSON.
func parseValue(text []byte) value {
	switch text[0] {
	case 'n':
		return value{}
	case 't', 'f':
		return boolean(text[0] == 't')
	case '"':
		return textOrNull(unquote(text))
	case '[':
		return value{kind: kindList, text: text}
	case '{':
		return value{kind: kindObject, text: text}
	}
	return value{kind: kindNumber, text: text}
}

func unquote(quoted []byte) []byte {
	if bytes.IndexByte(quoted, '\\') < 0 {
		return quoted[1 : len(quoted)-1]
	}
	text, _ := jsontext.AppendUnquote(nil, quoted) // it replaces invalid characters
	return text
}

// items yields the elements of a list, or the names and values of an object.
func (v value) items(yield func(name, item []byte) bool) {
	for at := startOfValue(v.text, 1); at < len(v.text)-1; {
		var name []byte
		end := endOfValue(v.text, at)
		if v.kind == kindObject {
			name = unquote(v.text[at:end])
			at = startOfValue(v.text, end)
			end = endOfValue(v.text, at)
		}
		if !yield(name, v.text[at:end]) {
			return
		}
		at = startOfValue(v.text, end)
	}
}

func (v value) count() (n int) {
	for range v.items {
		n++
	}
	return n
}

// field returns the JSON of a field, or nil.
func (v value) field(wanted []byte) []byte {
	for name, item := range v.items {
		if bytes.Equal(name, wanted) {
			return item
		}
	}
	return nil
}

func startOfValue(text []byte, at int) int {
	for text[at] <= ' ' || text[at] == ',' || text[at] == ':' {
		at++
	}
	return at
}

func endOfValue(text []byte, at int) int { return skipValue(text, at, 0, nil) }

package search

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"slices"
	"strings"

	"encoding/json/jsontext"

	"github.com/barnabas-broker/barnabas/internal/client/records"
)

const (
	whiteSpace  = " \t\r\n"
	punctuation = "{}[]:,"
	// minHexBytes is the size from which hex is found within binary data. A shorter text may be meant as a number.
	minHexBytes = 10
)

// pasted is the key or the text of a query. A person may have copied it from an output, which adds escapes and indentation.
type pasted struct {
	test     func(data, text []byte) bool // bytes.Equal or bytes.Contains
	forms    []form                       // as given, and without its escapes if it has any
	bytes    []byte                       // set if the text is hex
	isNumber bool

	unescaped, compacted []byte // buffers
}

// form is one way to read a pasted text.
type form struct {
	text []byte
	// These are set if the text looks like indented JSON.
	compact []byte
	words   [][]byte
}

func newPasted(text []byte, test func(data, text []byte) bool) *pasted {
	p := &pasted{test: test, forms: []form{newForm(text)}, isNumber: json.Valid(text) && jsontext.Value(text).Kind() == '0'}
	if unescaped := records.AppendUnescaped(nil, text, 0); len(unescaped) < len(text) {
		p.forms = append(p.forms, newForm(unescaped))
	}
	digits := bytes.Join(bytes.Fields(text), nil)
	isDump := len(digits) >= 8 && len(text) >= len(digits)*3/2-1 // a space follows each byte
	if data, err := hex.AppendDecode(nil, digits); err == nil && (isDump || len(data) >= minHexBytes) {
		p.bytes = data
	}
	return p
}

func newForm(text []byte) form {
	f := form{text: text}
	compact := appendCompact(nil, text)
	if len(compact) < len(text) && (bytes.Contains(compact, []byte(`":`)) || (bytes.HasPrefix(compact, []byte("[")) && json.Valid(text))) {
		f.compact = compact
		f.words = bytes.FieldsFunc(text, func(r rune) bool { return strings.ContainsRune(whiteSpace+punctuation, r) })
	}
	return f
}

// matchesBinary tests data that has no decoded form.
func (p *pasted) matchesBinary(data []byte) bool {
	return records.IsNotation(p.forms[0].text, data) || (p.bytes != nil && p.test(data, p.bytes) && !records.IsText(data))
}

// matches tests data as it is, and without its escapes. JSON within a string of JSON is escaped twice.
func (p *pasted) matches(data []byte) bool {
	for level := 0; data != nil; level++ {
		for i := range p.forms {
			if f := &p.forms[i]; p.test(data, f.text) || (f.compact != nil && p.matchesCompact(data, f)) {
				return true
			}
		}
		if level == 2 || !records.HasEscapes(data) {
			break
		}
		p.unescaped = records.AppendUnescaped(p.unescaped[:0], data, 0)
		data = p.unescaped
	}
	return false
}

func (p *pasted) matchesCompact(data []byte, f *form) bool {
	const maxWords = 8 // these only spare most records the copy
	if slices.ContainsFunc(f.words[:min(len(f.words), maxWords)], func(word []byte) bool { return !bytes.Contains(data, word) }) {
		return false
	}
	p.compacted = appendCompact(p.compacted[:0], data)
	return p.test(p.compacted, f.compact)
}

// appendCompact drops the white space around JSON's punctuation. It does so in strings too, because a piece can begin in one.
func appendCompact(dst, text []byte) []byte {
	for {
		at := bytes.IndexAny(text, punctuation)
		if at < 0 {
			return append(dst, bytes.TrimSpace(text)...)
		}
		dst = append(append(dst, bytes.TrimSpace(text[:at])...), text[at])
		text = text[at+1:]
	}
}

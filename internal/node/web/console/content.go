package console

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"encoding/json/jsontext"

	"github.com/barnabas-broker/barnabas/internal/client/records"
)

// displayedData is a record's key, value or header value, formatted for display.
type displayedData struct {
	Null  bool
	Size  int
	Cut   bool   // Text is truncated
	Form  string // "text", "JSON", "hex", "int16" to "int64", or the schema type, such as "Avro"
	Text  string
	Short string // a one-line excerpt for the record list
	Hex   string // the bytes of an integer

	Schema    string // id or GUID of the schema that it was decoded with, if any
	Undecoded string // why decoding failed, if the data looks as if it has a schema
}

// IsPlain reports whether the data is shown as it is.
func (c displayedData) IsPlain() bool { return c.Form == "text" || c.Form == "JSON" }

// formatForDisplay presents bytes as JSON if they are valid JSON, as text if they are printable, and otherwise as an integer
// or a hex dump.
func formatForDisplay(b []byte, most int, pretty bool) displayedData {
	c := displayedData{Null: b == nil, Size: len(b), Cut: len(b) > most, Form: "text"}
	if c.Cut {
		b = trimPartialRune(b[:most])
	}
	if !records.IsText(b) {
		c.Form, c.Text = "hex", strings.TrimSuffix(hex.Dump(b[:min(len(b), 4<<10)]), "\n")
		c.Cut = c.Cut || len(b) > 4<<10
		c.Short = hex.EncodeToString(b[:min(len(b), 48)])
		if n, ok := records.Integer(b); ok && !c.Cut {
			c.Form, c.Text, c.Short = fmt.Sprint("int", 8*len(b)), fmt.Sprint(n), fmt.Sprint(n)
			c.Hex = fmt.Sprintf("%#x", b)
		}
		return c
	}
	if !c.Cut && isStructured(b) {
		c.Form = "JSON"
		if pretty {
			b = indentJSON(b, 4*most)
		}
	}
	c.Text = escapeReversibly(b, escapeInvisible)
	c.Short = escapeReversibly(b, func(s string) string { return lineEscapes.Replace(escapeInvisible(s)) })
	if len(c.Short) > 300 {
		c.Short = strings.ToValidUTF8(c.Short[:300], "") + "…"
	}
	return c
}

// trimPartialRune removes an incomplete UTF-8 sequence from the end of b.
func trimPartialRune(b []byte) []byte {
	for i := len(b) - 1; i >= max(0, len(b)-utf8.UTFMax); i-- {
		if utf8.RuneStart(b[i]) {
			if !utf8.FullRune(b[i:]) {
				return b[:i]
			}
			break
		}
	}
	return b
}

// escapeReversibly also escapes the backslashes of a text that gets other escapes, so that a search can undo them. Those of JSON
// are escapes already.
func escapeReversibly(b []byte, escape func(string) string) string {
	escaped := escape(string(b))
	if len(escaped) == len(b) || records.HasEscapes(b) {
		return escaped
	}
	return escape(strings.ReplaceAll(string(b), `\`, `\\`))
}

var lineEscapes = strings.NewReplacer("\n", `\n`, "\r", `\r`, "\t", `\t`)

// isStructured reports whether b is an object or a list of JSON.
func isStructured(b []byte) bool {
	b = bytes.TrimSpace(b)
	return len(b) > 1 && (b[0] == '{' || b[0] == '[') && json.Valid(b)
}

// indentJSON returns JSON unchanged if it could exceed maxBytes. It measures first, because deep nesting multiplies the size.
func indentJSON(text []byte, maxBytes int) []byte {
	size := len(text)
	d := jsontext.NewDecoder(bytes.NewBuffer(text), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	for size <= maxBytes {
		if _, err := d.ReadToken(); err != nil {
			break
		}
		size++
		if kind, count := d.StackIndex(d.StackDepth()); kind != '{' || count%2 == 0 { // a name shares its line with its value
			size += 2 * d.StackDepth()
		}
	}
	var out bytes.Buffer
	if size > maxBytes || json.Indent(&out, bytes.TrimSpace(text), "", "  ") != nil {
		return text
	}
	return out.Bytes()
}

// escapeInvisible replaces invisible characters with \u escapes, which are also valid in JSON. Some such characters would
// reverse the direction of the text after them. Line ends, tabs and the zero-width joiner and non-joiner, which scripts and emoji
// need, are kept.
func escapeInvisible(s string) string {
	hidden := func(r rune) bool {
		return !unicode.IsPrint(r) && !strings.ContainsRune("\n\r\t", r) && r != '\u200c' && r != '\u200d'
	}
	if !strings.ContainsFunc(s, hidden) {
		return s
	}
	var b strings.Builder
	for _, r := range s {
		switch {
		case !hidden(r):
			b.WriteRune(r)
		case r > 0xffff:
			high, low := utf16.EncodeRune(r)
			fmt.Fprintf(&b, `\u%04x\u%04x`, high, low)
		default:
			fmt.Fprintf(&b, `\u%04x`, r)
		}
	}
	return b.String()
}

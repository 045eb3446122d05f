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
)

// displayedData is a record's key, value or header value, formatted for display.
type displayedData struct {
	Null  bool
	Size  int
	Cut   bool   // Text is truncated
	Form  string // "text", "JSON", "hex", or the schema type, such as "Avro"
	Text  string
	Short string // a one-line excerpt for the record list

	Schema    string // id or GUID of the schema that it was decoded with, if any
	Undecoded string // why decoding failed, if the data looks as if it has a schema
}

// formatForDisplay presents bytes as JSON if they are valid JSON, as text if they are printable, and otherwise as a hex dump.
func formatForDisplay(b []byte, most int, pretty bool) displayedData {
	c := displayedData{Null: b == nil, Size: len(b), Cut: len(b) > most, Form: "text"}
	if c.Cut {
		b = trimPartialRune(b[:most])
	}
	trimmed := bytes.TrimSpace(b)
	if !isText(b) {
		c.Form, c.Text = "hex", strings.TrimSuffix(hex.Dump(b[:min(len(b), 4<<10)]), "\n")
		c.Cut = c.Cut || len(b) > 4<<10
		c.Short = hex.EncodeToString(b[:min(len(b), 48)])
		return c
	}
	if !c.Cut && len(trimmed) > 1 && (trimmed[0] == '{' || trimmed[0] == '[') && json.Valid(trimmed) {
		c.Form = "JSON"
		var out bytes.Buffer
		if pretty && json.Indent(&out, trimmed, "", "  ") == nil && out.Len() <= 4*most {
			b = out.Bytes()
		}
	}
	c.Text = escapeInvisible(string(b))
	short := c.Text
	if len(short) > 300 {
		short = strings.ToValidUTF8(short[:300], "") + "…"
	}
	c.Short = escapeUnprintable(short)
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

// isText reports whether b is text without control characters.
func isText(b []byte) bool {
	return utf8.Valid(b) && !bytes.ContainsFunc(b, func(r rune) bool { return unicode.IsControl(r) && r != '\n' && r != '\r' && r != '\t' })
}

// escapeInvisible replaces invisible characters with \u escapes, which are also valid in JSON. Some such characters would
// reverse the direction of the text after them. Whitespace and the zero-width joiner and non-joiner, which scripts and emoji
// need, are kept.
func escapeInvisible(s string) string {
	hidden := func(r rune) bool {
		return !unicode.IsPrint(r) && !unicode.IsSpace(r) && r != '\u200c' && r != '\u200d'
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

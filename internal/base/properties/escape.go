package properties

import (
	"fmt"
	"strings"
	"unicode/utf16"
)

// Escape writes a value so that Java and [Parse] read it back after "key=". The result is ASCII, so the encoding of the file does not
// matter.
func Escape(value string) string { return escape(value, "") }

// EscapeKey is [Escape] for a key.
func EscapeKey(key string) string { return escape(key, " =:#!") }

// escape also puts a backslash before the characters in special.
func escape(text, special string) string {
	var b strings.Builder
	for i, unit := range utf16.Encode([]rune(text)) {
		switch {
		case unit == '\n':
			b.WriteString(`\n`)
		case unit < ' ' || unit > '~':
			fmt.Fprintf(&b, `\u%04x`, unit)
		case unit == '\\', unit == ' ' && i == 0, strings.ContainsRune(special, rune(unit)):
			b.WriteByte('\\')
			b.WriteByte(byte(unit))
		default:
			b.WriteByte(byte(unit))
		}
	}
	return b.String()
}

package properties

import (
	"fmt"
	"strings"
	"unicode/utf16"
)

// Escape writes a value so that Java and [Parse] read it back after "key=". The result is ASCII, so the encoding of the file does not
// matter.
func Escape(value string) string {
	var b strings.Builder
	for i, unit := range utf16.Encode([]rune(value)) {
		switch {
		case unit == '\\', unit == ' ' && i == 0:
			b.WriteByte('\\')
			b.WriteByte(byte(unit))
		case unit < ' ' || unit > '~':
			fmt.Fprintf(&b, `\u%04x`, unit)
		default:
			b.WriteByte(byte(unit))
		}
	}
	return b.String()
}

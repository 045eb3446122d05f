package session

import (
	"cmp"
	"strconv"
	"strings"
	"unicode/utf8"
)

// EscapeControls escapes the control characters in s, so that s cannot manipulate a terminal.
func EscapeControls(s string) string {
	for _, r := range s {
		if r < ' ' || r == 0x7f || (r >= 0x80 && r < 0xa0) || r == utf8.RuneError {
			quoted := strconv.Quote(s)
			return strings.ReplaceAll(quoted[1:len(quoted)-1], `\"`, `"`)
		}
	}
	return s
}

// OrDash formats n, or returns "-" if n is negative, which means unknown.
func OrDash(n int64) string {
	if n < 0 {
		return "-"
	}
	return strconv.FormatInt(n, 10)
}

// TextOrDash returns s, or "-" if s is empty.
func TextOrDash(s string) string { return cmp.Or(s, "-") }

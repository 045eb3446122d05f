package ops

import "strings"

// PasswordIn returns the password in the text of a file or a variable. It leaves out the line end and the blank lines after it, which an
// editor does not show, and which no client would send. Spaces in the password's own line stay.
func PasswordIn(text string) string {
	end := len(strings.TrimRight(text, " \t\r\n"))
	if lineEnd := strings.IndexAny(text[end:], "\r\n"); lineEnd >= 0 {
		return text[:end+lineEnd]
	}
	return text
}

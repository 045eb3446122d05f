package ops

import (
	"errors"
	"strings"
	"unicode"
)

// CheckPasswordOfFile rejects a new password that ends with white space. An editor does not show that, so clients would be given another
// password than the one that is set. To remove it would lock out the clients that read the same file.
func CheckPasswordOfFile(password string) error {
	if password != strings.TrimRightFunc(password, unicode.IsSpace) {
		return errors.New("the password in the file ends with white space: remove that, or pass the password in a variable if it is meant")
	}
	return nil
}

// PasswordIn returns the password in the text of a file or a variable. It leaves out the line end and the blank lines after it, which an
// editor does not show, and which no client would send. Spaces in the password's own line stay.
func PasswordIn(text string) string {
	end := len(strings.TrimRight(text, " \t\r\n"))
	if lineEnd := strings.IndexAny(text[end:], "\r\n"); lineEnd >= 0 {
		return text[:end+lineEnd]
	}
	return text
}

package suggest

import (
	"strconv"
	"strings"
	"unicode/utf8"
)

// maxNameBytes is the longest name in a command. Texts that contain commands have limits, and a command must never be cut.
const maxNameBytes = 255

// problemOfText says why a text cannot be in any command, or returns "". A shell ends a word at a zero byte, a terminal acts on control
// characters, and an invisible character may be lost when the command is copied. Bash could escape them, but dash cannot.
func problemOfText(text string) string {
	if strings.ContainsFunc(text, func(r rune) bool { return !strconv.IsPrint(r) || r == utf8.RuneError }) {
		return "contains a character that cannot be printed"
	}
	return ""
}

// problemOfName says why a name might mean something else when the command runs, or returns "".
func problemOfName(name string) string {
	switch {
	case name == "":
		return "is empty"
	case len(name) > maxNameBytes:
		return "is too long"
	case strings.ContainsAny(name, "'\"`\\"):
		// The log and JSON put a backslash before a double quote or a backslash, and an apostrophe cannot be quoted without one of these.
		// A backtick would end the command in a sentence.
		return "contains a quote or a backslash"
	case strings.ContainsAny(name, "<>&"):
		return "contains an angle bracket or an ampersand" // JSON writes them as escapes
	case name[0] == ' ' || name[len(name)-1] == ' ' || strings.Contains(name, "  "):
		// The flags of ACLs trim their values, and a browser shows several spaces as one.
		return "has a space at an end, or two in a row"
	}
	return problemOfText(name)
}

// quote returns a printable text as one word of a POSIX shell.
func quote(word string) string {
	isSpecial := func(r rune) bool {
		isAlphanumeric := (r >= 'a' && r <= 'z') || (r >= 'A' && r <= 'Z') || (r >= '0' && r <= '9')
		return !isAlphanumeric && !strings.ContainsRune("._-:/=,@+%", r)
	}
	// zsh replaces a word that begins with "=" by the path of a program.
	if word != "" && word[0] != '=' && !strings.ContainsFunc(word, isSpecial) {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}

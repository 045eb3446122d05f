package javaregexp

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

// ToLower is Java's String.toLowerCase(Locale.ENGLISH). Go's ToLower turns İ, which is a different
// letter, into a plain i: the user ADMİN would become admin.
func ToLower(s string) string {
	if !strings.ContainsAny(s, "İΣ") {
		return strings.ToLower(s)
	}
	var b strings.Builder
	for i, c := range s {
		switch {
		case c == 'İ':
			b.WriteString("i̇")
		case c == 'Σ' && isLastLetterOfWord(s[:i], s[i+len("Σ"):]):
			b.WriteRune('ς')
		default:
			b.WriteRune(unicode.ToLower(c))
		}
	}
	return b.String()
}

// isLastLetterOfWord reports whether the character between the two strings is the last letter of a word.
func isLastLetterOfWord(before, after string) bool {
	last, _ := utf8.DecodeLastRuneInString(before)
	next, _ := utf8.DecodeRuneInString(after)
	return unicode.IsLetter(last) && !unicode.IsLetter(next)
}

var longUpper = strings.NewReplacer("ß", "SS", "ŉ", "ʼN", "ﬀ", "FF", "ﬁ", "FI", "ﬂ", "FL", "ﬃ", "FFI", "ﬄ", "FFL", "ﬅ", "ST", "ﬆ", "ST")

// ToUpper is Java's String.toUpperCase(Locale.ENGLISH), for letters that occur in names. Go's
// ToUpper does not change a letter whose upper case is more than one letter.
func ToUpper(s string) string { return strings.ToUpper(longUpper.Replace(s)) }

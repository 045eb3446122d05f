package javaregexp

import (
	"strings"
	"unicode/utf8"
)

// notFolded is the error message for a pattern in which (?i) may affect non-ASCII characters.
const notFolded = `(?i) is not supported together with \x, \p, or non-ASCII letters in [ ] or \Q \E, because Java ignores case only for ASCII`

// translateToRE2 returns the pattern for RE2, and whether (?i) is in it. If the pattern has a part that
// RE2 accepts but reads differently from Java, it returns that part in rejected.
func translateToRE2(pattern string) (out string, folds bool, rejected string) {
	var b strings.Builder
	inClass, foldsOtherwise := false, false
	for i, size := 0, 0; i < len(pattern); i += size {
		rest := pattern[i:]
		size = 1
		switch {
		case strings.HasPrefix(rest, `\Q`):
			if size = strings.Index(rest, `\E`) + len(`\E`); size < len(`\Q`) {
				size = len(rest)
			}
			foldsOtherwise = foldsOtherwise || !isASCII(rest[:size])
		case rest[0] == '\\' && len(rest) > 1:
			_, next := utf8.DecodeRuneInString(rest[1:])
			size = 1 + next
			switch c := rest[1]; {
			case c == 'v':
				return "", false, `\v means vertical white space in Java and one character here; write [\n\x0B\f\r]`
			case c >= '0' && c <= '9':
				return "", false, `a digit after \ is not supported; write \xhh`
			case c == 'x' || c == 'p' || c == 'P' || c >= utf8.RuneSelf:
				foldsOtherwise = true
			}
			if class, length := translatePOSIXClass(rest, inClass); length > 0 {
				b.WriteString(class)
				size = length
				continue
			}
		case inClass && strings.HasPrefix(rest, "&&"):
			return "", false, "the intersection && of character classes is not supported"
		case inClass && rest[0] == '[':
			return "", false, "a character class within another is not supported"
		case inClass:
			inClass = rest[0] != ']'
			foldsOtherwise = foldsOtherwise || rest[0] >= utf8.RuneSelf
		case rest[0] == '[':
			inClass = true
			if strings.HasPrefix(rest, "[^]") || strings.HasPrefix(rest, "[]") {
				return "", false, "a character class that begins with ] is not supported; write \\]"
			}
		case strings.HasPrefix(rest, "(?"):
			flags := rest[2 : 2+flagsLength(rest[2:])]
			if strings.Contains(flags, "U") {
				return "", false, "the flag U is not supported"
			}
			folds = folds || strings.Contains(flags, "i")
		case rest[0] >= utf8.RuneSelf:
			_, size = utf8.DecodeRuneInString(rest)
			b.WriteString("(?-i:" + rest[:size] + ")")
			continue
		}
		b.WriteString(rest[:size])
	}
	if folds && foldsOtherwise {
		return "", false, notFolded
	}
	return b.String(), folds, ""
}

// translatePOSIXClass translates the POSIX class at the start of s, and returns its length in s, or 0 if there is none. Digit, Punct
// and Cntrl cover only ASCII in Java, but are Unicode categories in RE2. RE2 rejects the names of Java's other POSIX
// classes.
func translatePOSIXClass(s string, inClass bool) (class string, length int) {
	for _, name := range []string{"Digit", "Punct", "Cntrl"} {
		for escape, open := range map[string]string{`\p{`: "[:", `\P{`: "[:^"} {
			if written := escape + name + "}"; strings.HasPrefix(s, written) {
				class = open + strings.ToLower(name) + ":]"
				if !inClass {
					class = "[" + class + "]"
				}
				return class, len(written)
			}
		}
	}
	return "", 0
}

// flagsLength returns the length of the flags at the start of s, which is the text after "(?".
func flagsLength(s string) int {
	return len(s) - len(strings.TrimLeft(s, "-abcdefghijklmnopqrstuvwxyzU"))
}

func isASCII(s string) bool {
	return strings.IndexFunc(s, func(c rune) bool { return c >= utf8.RuneSelf }) < 0
}

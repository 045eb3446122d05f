package protobuf

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"
)

type tokenKind uint8

const (
	tokenEnd    tokenKind = iota
	tokenWord             // a name with its dots, or a number with its sign
	tokenString           // with its quotes and escapes
	tokenSymbol
)

// lexer splits the text of a .proto file into tokens. After the first error it yields only tokenEnd, so every loop over
// tokens ends, and callers check err once.
type lexer struct {
	name, text string
	pos        int // of the first byte after the token
	kind       tokenKind
	token      string
	err        error
	hidesLines bool // see errHiddenLines
}

// errHiddenLines rejects a new file whose lines end with CR. As in protoc, only LF ends a comment, so the first one hides the rest of the
// file. To end it at CR would give the file another meaning than it has for the programs that read it from a registry.
var errHiddenLines = errors.New("its lines end with CR alone, so a comment hides the rest: save it with LF or CR LF")

// fail records an error at the current token, unless there is one already.
func (l *lexer) fail(format string, args ...any) {
	if l.err == nil {
		before := l.text[:l.pos-len(l.token)]
		line, column := 1+strings.Count(before, "\n"), len(before)-strings.LastIndexByte(before, '\n')
		l.err = fmt.Errorf("%.200s:%d:%d: %w", l.name, line, column, fmt.Errorf(format, args...))
	}
	l.kind, l.token, l.pos = tokenEnd, "", len(l.text)
}

func (l *lexer) failExpected(what string) {
	if l.kind == tokenEnd {
		l.fail("expected %s, found the end of the file", what)
	} else {
		l.fail("expected %s, found %.100q", what, l.token)
	}
}

func isIdentifierByte(c byte) bool {
	return c == '_' || ('a' <= c && c <= 'z') || ('A' <= c && c <= 'Z') || ('0' <= c && c <= '9')
}

func isWordByte(c byte) bool { return isIdentifierByte(c) || c == '.' || c == '-' || c == '+' }

// next returns the current token and moves to the following one.
func (l *lexer) next() string {
	current := l.token
	l.token = ""
	l.skipSpace()
	start := l.pos
	switch {
	case start == len(l.text):
		l.kind = tokenEnd
	case isWordByte(l.text[start]):
		for l.kind = tokenWord; l.pos < len(l.text) && isWordByte(l.text[l.pos]); {
			l.pos++
		}
	case l.text[start] == '"' || l.text[start] == '\'':
		end := start + 1
		for ; end < len(l.text) && l.text[end] != l.text[start]; end++ {
			if l.text[end] == '\\' {
				end++
			}
		}
		if end >= len(l.text) {
			l.fail("the string has no end")
			return current
		}
		l.kind, l.pos = tokenString, end+1
	default:
		l.kind, l.pos = tokenSymbol, start+1
	}
	l.token = l.text[start:l.pos]
	return current
}

// skipSpace skips white space and comments.
func (l *lexer) skipSpace() {
	for l.pos < len(l.text) {
		switch rest := l.text[l.pos:]; {
		case rest[0] == ' ' || ('\t' <= rest[0] && rest[0] <= '\r'):
			l.pos++
		case strings.HasPrefix(rest, "//"):
			line, _, hasEnd := strings.Cut(rest, "\n")
			l.hidesLines = !hasEnd && strings.Contains(strings.TrimSpace(line), "\r")
			l.pos += len(line)
		case strings.HasPrefix(rest, "/*"):
			comment, _, closed := strings.Cut(rest[2:], "*/")
			if !closed {
				l.fail("the comment has no end")
				return
			}
			l.pos += len(comment) + len("/**/")
		default:
			return
		}
	}
}

// accept skips the current token if it is the given one.
func (l *lexer) accept(token string) bool {
	if l.token != token {
		return false
	}
	l.next()
	return true
}

func (l *lexer) expect(token string) {
	if !l.accept(token) {
		l.failExpected(strconv.Quote(token))
	}
}

// until reports whether a list goes on. At its end it skips the closing token.
func (l *lexer) until(closing string) bool {
	if l.kind == tokenEnd {
		l.failExpected(strconv.Quote(closing))
		return false
	}
	return !l.accept(closing)
}

func (l *lexer) word(what string) string {
	if l.kind != tokenWord {
		l.failExpected(what)
	}
	return l.next()
}

// declaredName reads the name that a declaration gives.
func (l *lexer) declaredName(what string) string {
	if l.kind == tokenWord && len(l.token) > maxNameBytes {
		l.fail("the name has more than %d bytes", maxNameBytes)
	}
	return l.word(what)
}

// dottedName reads the rest of a name that begins with the word first. White space may surround its dots.
func (l *lexer) dottedName(first string) string {
	goesOn := func(name string) bool {
		return l.kind == tokenWord && (strings.HasSuffix(name, ".") || l.token[0] == '.')
	}
	if !goesOn(first) {
		return first
	}
	var b strings.Builder
	for b.WriteString(first); goesOn(b.String()); {
		b.WriteString(l.next())
	}
	return b.String()
}

// signedWord reads a word. White space may follow its sign.
func (l *lexer) signedWord(what string) string {
	word := l.word(what)
	if word == "-" || word == "+" {
		word += l.word(what)
	}
	return word
}

func (l *lexer) integer() int32 {
	word := l.signedWord("a number")
	n, err := strconv.ParseInt(word, 0, 32)
	if err != nil {
		l.fail("%.100q is not a 32-bit number", word)
	}
	return int32(n)
}

// stringValue reads adjacent strings as one.
func (l *lexer) stringValue() string {
	if l.kind != tokenString {
		l.failExpected("a string")
		return ""
	}
	content := func() string { token := l.next(); return unescape(token[1 : len(token)-1]) }
	first := content()
	if l.kind != tokenString {
		return first
	}
	var b strings.Builder
	for b.WriteString(first); l.kind == tokenString; {
		b.WriteString(content())
	}
	return b.String()
}

// The bytes that have an escape of one letter, and these letters.
const escapedBytes, escapeLetters = "\a\b\f\n\r\t\v\\'\"", `abfnrtv\'"`

// unescape returns the bytes that the content of a string stands for. An unknown escape stands for its letter.
func unescape(text string) string {
	if !strings.Contains(text, `\`) {
		return text
	}
	out := make([]byte, 0, len(text))
	for i := 0; i < len(text); i++ {
		if text[i] != '\\' || i+1 == len(text) {
			out = append(out, text[i])
			continue
		}
		i++
		switch c := text[i]; {
		case '0' <= c && c <= '7':
			n, size := leadingNumber(text[i:], 8, 3)
			out, i = append(out, byte(n)), i+size-1
		case c == 'x' || c == 'X':
			n, size := leadingNumber(text[i+1:], 16, 2)
			out, i = append(out, byte(n)), i+size
		case c == 'u':
			n, size := leadingNumber(text[i+1:], 16, 4)
			out, i = utf8.AppendRune(out, n), i+size
		case c == 'U':
			n, size := leadingNumber(text[i+1:], 16, 8)
			out, i = utf8.AppendRune(out, n), i+size
		case strings.IndexByte(escapeLetters, c) >= 0:
			out = append(out, escapedBytes[strings.IndexByte(escapeLetters, c)])
		default:
			out = append(out, c)
		}
	}
	return string(out)
}

// leadingNumber returns the number at the start of text, and how many digits it has.
func leadingNumber(text string, base, maxDigits int) (n rune, digits int) {
	for ; digits < min(maxDigits, len(text)); digits++ {
		digit := strings.IndexByte("0123456789abcdefABCDEF", text[digits])
		if digit >= 16 {
			digit -= 6
		}
		if digit < 0 || digit >= base {
			break
		}
		n = n*rune(base) + rune(digit)
	}
	return n, digits
}

// appendEscaped is the reverse of unescape. It escapes all bytes above ASCII unless keepsUTF8 is true.
func appendEscaped(dst []byte, text string, keepsUTF8 bool) []byte {
	for i := range len(text) {
		c := text[i]
		if known := strings.IndexByte(escapedBytes, c); known >= 0 {
			dst = append(dst, '\\', escapeLetters[known])
		} else if c < ' ' || (c > '~' && !keepsUTF8) {
			dst = append(dst, '\\', '0'+c>>6, '0'+c>>3&7, '0'+c&7)
		} else {
			dst = append(dst, c)
		}
	}
	return dst
}

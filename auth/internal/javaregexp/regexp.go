package javaregexp

import (
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"
)

// Regexp is a java.util.regex pattern that has the same meaning in RE2.
type Regexp struct {
	pattern string // translated for RE2
	text    string // the Java pattern, as it was written
	folds   bool   // part of the pattern is case-insensitive
	find    *regexp.Regexp
	full    *regexp.Regexp // the same pattern, anchored with \A and \z
}

// Compile reads a pattern. The error quotes it.
func Compile(text string) (*Regexp, error) {
	pattern, folds, what := translateToRE2(text)
	if what != "" {
		return nil, fmt.Errorf("regular expression %q: %s", text, what)
	}
	find, err := regexp.Compile(pattern)
	if err != nil {
		return nil, fmt.Errorf("regular expression %q: %w", text, err)
	}
	full, err := regexp.Compile(`\A(?:` + pattern + `)\z`)
	if err != nil {
		return nil, fmt.Errorf("regular expression %q: %w", text, err)
	}
	return &Regexp{pattern: pattern, text: text, folds: folds, find: find, full: full}, nil
}

// Check returns an error for the few texts that Java and RE2 may match differently. Such a text contains a character that is
// a line terminator only in Java (RE2's dot and $ do not stop there), or white space only in Java. If the pattern ignores
// case, the two non-ASCII letters that RE2 folds to k and s are rejected too. A principal's name contains none of these
// characters, unless a client is trying to impersonate another.
func (r *Regexp) Check(s string) error {
	odd := "\n\v\r\u0085\u2028\u2029"
	if r.folds {
		odd += "\u017f\u212a"
	}
	if i := strings.IndexAny(s, odd); i >= 0 {
		c, _ := utf8.DecodeRuneInString(s[i:])
		return fmt.Errorf("%.200q has the character %U, which no pattern is applied to", s, c)
	}
	return nil
}

// String returns the pattern as it was written.
func (r *Regexp) String() string { return r.text }

// Groups returns the number of capturing groups.
func (r *Regexp) Groups() int { return r.find.NumSubexp() }

// MatchesAll reports whether the pattern matches the whole of s: Matcher.matches.
func (r *Regexp) MatchesAll(s string) bool { return r.full.MatchString(s) }

// ReplaceAll replaces every match in s, like Matcher.replaceAll. Unlike Go, Java also replaces an empty match directly after
// another match: .* matches "a" twice.
func (r *Regexp) ReplaceAll(s string, with Replacement) string {
	var b strings.Builder
	done := 0
	emit := func(at []int) {
		b.WriteString(s[done:at[0]])
		with.expand(&b, s, at)
		done = at[1]
	}
	matches := r.find.FindAllStringSubmatchIndex(s, -1)
	for i, at := range matches {
		emit(at)
		if at[0] < at[1] && (i+1 == len(matches) || matches[i+1][0] > at[1]) && r.isEmptyMatchAt(s, at[1]) {
			emit(r.emptyMatchIndexes(at[1]))
		}
	}
	b.WriteString(s[done:])
	return b.String()
}

// isEmptyMatchAt reports whether the match that begins at pos is an empty one.
func (r *Regexp) isEmptyMatchAt(s string, pos int) bool {
	// Put the text before pos in front of the pattern as a literal. Matching against s[pos:] instead would make anchors and
	// word boundaries treat pos as the start of the text.
	at, err := regexp.Compile(`\A` + regexp.QuoteMeta(s[:pos]) + `(?:` + r.pattern + `)`)
	if err != nil {
		return false
	}
	found := at.FindStringIndex(s)
	return found != nil && found[1] == pos
}

// emptyMatchIndexes returns the submatch indexes of an empty match at pos. Each group is either empty or unmatched, and both expand
// to "".
func (r *Regexp) emptyMatchIndexes(pos int) []int {
	at := make([]int, 2*(1+r.Groups()))
	for i := range at {
		at[i] = pos
	}
	return at
}

// ReplaceFirst replaces the first match in s: Matcher.replaceFirst.
func (r *Regexp) ReplaceFirst(s string, with Replacement) string {
	at := r.find.FindStringSubmatchIndex(s)
	if at == nil {
		return s
	}
	var b strings.Builder
	b.WriteString(s[:at[0]])
	with.expand(&b, s, at)
	b.WriteString(s[at[1]:])
	return b.String()
}

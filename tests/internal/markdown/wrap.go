package markdown

import (
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
)

// Width is the number of columns that a line of prose may have.
const Width = 120

// Wrap fills each paragraph anew that has a line of more than Width columns, and leaves all else as it is.
//
// A code span or a link stays on one line, so that a search finds it; a line may be too long because of one. Text that a
// program writes is left alone: it begins with a comment that says "Do not edit", and ends at the next comment or with the page.
func Wrap(page string) string {
	var lines []string
	generated := false
	for _, b := range Blocks(page) {
		if b.Kind == Other && strings.HasPrefix(b.Text(), "<!--") {
			generated = strings.Contains(b.Text(), "Do not edit")
		}
		if b.Kind == Prose && !generated && slices.ContainsFunc(b.Lines, needsBreak) {
			b.Lines = fill(b.Lines)
		}
		lines = append(lines, b.Lines...)
	}
	return strings.Join(lines, "\n")
}

func needsBreak(line string) bool {
	return utf8.RuneCountInString(line) > Width && len(words(line[len(prefixOf(line)):])) > 1
}

// prefixOf returns the indentation of a line, with its list marker if it has one.
func prefixOf(line string) string {
	if marker := listMarker.FindString(line); marker != "" {
		return marker
	}
	return line[:len(line)-len(strings.TrimLeft(line, " "))]
}

func fill(paragraph []string) (lines []string) {
	prefix := prefixOf(paragraph[0])
	text := paragraph[0][len(prefix):]
	for _, line := range paragraph[1:] {
		text += " " + strings.TrimLeft(line, " ")
	}
	all := words(text)
	line := prefix + all[0]
	for _, word := range all[1:] {
		if utf8.RuneCountInString(line+" "+word) <= Width {
			line += " " + word
			continue
		}
		lines = append(lines, line)
		line = strings.Repeat(" ", len(prefix)) + word
	}
	if strings.HasSuffix(text, "  ") {
		line += "  " // a hard line break
	}
	return append(lines, line)
}

var word = regexp.MustCompile("(``.+?``|`[^`]+`|\\[[^\\]]*\\]\\([^)]*\\)|[^ ])+")

// words splits text where a line may be broken. A word that would begin a list, a table or another block if it stood at the
// start of a line stays with the word before it. So does a percent sign, and a word after a backslash.
func words(text string) (all []string) {
	for _, w := range word.FindAllString(text, -1) {
		last := len(all) - 1
		beginsBlock := kindOf(w+" x") != Prose || kindOf(w) != Prose || listMarker.MatchString(w+" ")
		if last >= 0 && (beginsBlock || w[0] == '%' || strings.HasSuffix(all[last], `\`)) {
			all[last] += " " + w
		} else {
			all = append(all, w)
		}
	}
	return all
}

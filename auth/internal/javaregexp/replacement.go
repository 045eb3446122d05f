package javaregexp

import (
	"errors"
	"fmt"
	"strings"
)

// Replacement is Java's replacement string, taken apart: $1 and ${name} are groups, a
// backslash makes the next character an ordinary one.
type Replacement struct{ parts []replacementPart }

type replacementPart struct {
	literal string
	group   int // number of the group to insert, or -1 if this part is literal text
}

// Replacement parses a replacement for matches of r. It returns the errors that Java finds only when
// it first replaces something.
func (r *Regexp) Replacement(text string) (Replacement, error) {
	var out Replacement
	var literal strings.Builder
	flush := func() {
		if literal.Len() > 0 {
			out.parts = append(out.parts, replacementPart{literal.String(), -1})
			literal.Reset()
		}
	}
	for i := 0; i < len(text); {
		switch c := text[i]; {
		case c == '\\' && i+1 == len(text):
			return Replacement{}, fmt.Errorf("replacement %q: nothing follows the last \\", text)
		case c == '\\':
			literal.WriteByte(text[i+1])
			i += 2
		case c == '$':
			group, size, err := r.parseGroupReference(text[i+1:])
			if err != nil {
				return Replacement{}, fmt.Errorf("replacement %q: %w", text, err)
			}
			flush()
			out.parts = append(out.parts, replacementPart{group: group})
			i += 1 + size
		default:
			literal.WriteByte(c)
			i++
		}
	}
	flush()
	return out, nil
}

// parseGroupReference reads what follows a $: a name in braces, or a group number. The number has as many
// digits as possible so that the group still exists.
func (r *Regexp) parseGroupReference(text string) (group, size int, err error) {
	switch {
	case text == "":
		return 0, 0, errors.New("nothing follows the last $")
	case text[0] == '{':
		name, _, ok := strings.Cut(text[1:], "}")
		if group = r.find.SubexpIndex(name); !ok || group < 0 {
			return 0, 0, fmt.Errorf("there is no group ${%s}", name)
		}
		return group, len(name) + 2, nil
	case text[0] < '0' || text[0] > '9':
		return 0, 0, errors.New("$ must be followed by a digit or {")
	}
	group, size = int(text[0]-'0'), 1
	if group > r.Groups() {
		return 0, 0, fmt.Errorf("there is no group %d", group)
	}
	for ; size < len(text) && text[size] >= '0' && text[size] <= '9'; size++ {
		next := group*10 + int(text[size]-'0')
		if next > r.Groups() {
			break
		}
		group = next
	}
	return group, size, nil
}

// expand writes the replacement of one match.
func (with Replacement) expand(b *strings.Builder, s string, at []int) {
	for _, p := range with.parts {
		if p.group < 0 {
			b.WriteString(p.literal)
		} else if from := at[2*p.group]; from >= 0 {
			to := at[2*p.group+1]
			b.WriteString(s[from:to])
		}
	}
}

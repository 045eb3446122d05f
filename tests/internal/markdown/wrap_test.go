package markdown

import (
	"strings"
	"testing"
)

// almostFull leaves room for four more columns on a line.
var almostFull = strings.Repeat("a", Width-4)

func TestWrapFillsLongParagraphs(t *testing.T) {
	for _, tt := range []struct{ name, page, want string }{
		{"paragraph", "@ one two\nthree\n", "@ one\ntwo three\n"},
		{"columns are characters", "@ ööö two", "@ ööö\ntwo"},
		{"list items", "- @ one\n- two\n10. @ one\n", "- @\n  one\n- two\n10. @\n    one\n"},
		{"second paragraph of an item", "1. x\n\n    @ one", "1. x\n\n    @\n    one"},
		{"code span", "@ `a b`, c", "@\n`a b`, c"},
		{"link", "@ [a b](c) d", "@\n[a b](c) d"},
		{"no new list", "@ one - two", "@\none - two"},
		{"no new numbered list", "@ one 2. Two", "@\none 2. Two"},
		{"no new heading", "@ one # two", "@\none # two"},
		{"hard line break", "@ one two  \nthree", "@ one\ntwo  \nthree"},
		{"after generated text", "<!-- Do not edit. -->\n<!-- End. -->\n@ one two", "<!-- Do not edit. -->\n<!-- End. -->\n@ one\ntwo"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			got := Wrap(strings.ReplaceAll(tt.page, "@", almostFull))
			if short := strings.ReplaceAll(got, almostFull, "@"); short != tt.want {
				t.Errorf("got %q, want %q", short, tt.want)
			}
			if Wrap(got) != got {
				t.Error("a second run changes the page again")
			}
		})
	}
}

func TestWrapLeavesAllElseAlone(t *testing.T) {
	for name, page := range map[string]string{
		"short lines":        "one\ntwo\n",
		"one long word":      "- @@\n  two\n",
		"heading":            "## @ one two\n",
		"table":              "| @ | one two |\n",
		"fenced code":        "```sh\n\n@ one two\n```\n",
		"code in a list":     "1. x\n   ```\n   @ one two\n   ```\n",
		"indented code":      "x\n\n    @ one two\n",
		"comment":            "<!-- x\n@ one two -->\n",
		"front matter":       "---\nabout: @ one two\n---\n",
		"text of a program":  "<!-- Written by x. Do not edit. -->\n\n@ one two\n",
		"a fence never ends": "```\n@ one two",
	} {
		if page = strings.ReplaceAll(page, "@", almostFull); Wrap(page) != page {
			t.Errorf("%s has become %q", name, Wrap(page))
		}
	}
}

package session

import "testing"

func TestEscapeForTerminal(t *testing.T) {
	for text, want := range map[string]string{
		"a\tb\r\ngröße €\n":   "a\tb\r\ngröße €\n",
		"\x1b]0;marker\x07":   `\x1b]0;marker\x07`,
		"a\rb\x00\x7f":        `a\x0db\x00\u007f`,
		"\u009b2J \x9b \xc2a": `\u009b2J \x9b \xc2a`,
	} {
		for cut := range len(text) + 1 {
			if cut > 0 && text[cut-1] == '\r' {
				continue
			}
			first, rest := escapeForTerminal([]byte(text[:cut]))
			second, rest := escapeForTerminal(append(rest, text[cut:]...))
			if got := string(first) + string(second); got != want || len(rest) > 0 {
				t.Errorf("%q in two writes, cut at %d: %q and the rest %q", text, cut, got, rest)
			}
		}
	}
}

package javaregexp

import (
	"strings"
	"testing"
)

// The expected results are those of Java 17. Where RE2 alone would give another, the text or the
// pattern is rejected, or the pattern is translated so that the results agree.
func TestNoMatchIsOtherThanJavas(t *testing.T) {
	const rejected = "rejected"
	for _, tt := range []struct {
		pattern, text string
		matches       bool // in Java
		want          string
	}{
		{".", "\r", false, rejected},
		{".", "\n", false, rejected},
		{".", "\u0085", false, rejected},
		{".", "\u2028", false, rejected},
		{".", "\u2029", false, rejected},
		{"(?s).", "\n", true, rejected},
		{"a$\\n?", "a\n", true, rejected},
		{"(?m)^a\\r^b", "a\rb", true, rejected},
		{"\\s", "\v", true, rejected},
		{"\\S", "\v", false, rejected},
		{"[^\\s]", "\v", false, rejected},
		{"(?i)k", "\u212a", false, rejected},
		{"(?i)[^k]", "\u212a", true, rejected},
		{"(?i)[a-z]", "\u212a", false, rejected},
		{"a|(?-s:(?i:s))", "\u017f", false, rejected},
		{"(?i)k", "K", true, ""},
		{"k", "\u212a", false, ""},
		{"\u212a", "\u212a", true, ""},
		{"(?i)ä", "Ä", false, ""},
		{"(?i)ä", "ä", true, ""},
		{"(?i)[^k]", "ä", true, ""},
		{"(?i)xä+y", "Xääy", true, ""},
		{"ä{2}", "ää", true, ""},
		{"[ä-ö]", "ö", true, ""},
		{"(?i)[ä]", "Ä", false, rejected},
		{"(?i)\\Qä\\E", "Ä", false, rejected},
		{"(?i)\\Qa.b\\E", "A.B", true, ""},
		{"(?i)\\x{e4}", "Ä", false, rejected},
		{"(?i)\\p{Lu}", "a", true, rejected},
		{"\\101", "A", false, rejected},
		{"(a)\\101", "aa01", true, rejected},
		{"\\p{L}", "ä", true, ""},
		{"\\w", "ä", false, ""},
		{"(?i)cn=[^,]*,ou=.*", "CN=Kafka,OU=Dev", true, ""},
	} {
		got := rejected
		r, err := Compile(tt.pattern)
		if err == nil && r.Check(tt.text) == nil {
			got = ""
			if r.MatchesAll(tt.text) != tt.matches {
				t.Errorf("%s matches %q: %v, not so in Java", tt.pattern, tt.text, !tt.matches)
			}
		}
		if got != tt.want {
			t.Errorf("%s and %q: %q, %v", tt.pattern, tt.text, got, err)
		}
	}
}

func FuzzTranslate(f *testing.F) {
	for _, s := range []string{"(?i)ä", `\Qä`, `[ä\]]`, `(?i-s:x)\x{e4}`, `\`, "(?", "[", `\1`} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, text string) {
		out, _, rejected := translateToRE2(text)
		if rejected == "" && strings.ReplaceAll(strings.ReplaceAll(out, "(?-i:", ""), ")", "") !=
			strings.ReplaceAll(strings.ReplaceAll(text, "(?-i:", ""), ")", "") {
			t.Fatalf("%q became %q", text, out)
		}
	})
}

package javaregexp

import "testing"

// Java's POSIX classes are of ASCII. Go takes three of their names for categories of Unicode.
func TestPOSIXClassesAreOfASCII(t *testing.T) {
	for _, tt := range []struct {
		pattern, text string
		want          bool
	}{
		{`\p{Digit}`, "7", true}, {`\p{Digit}`, "\u0667", false}, {`\P{Digit}`, "\u0667", true},
		{`\p{Punct}+`, "$+.", true}, {`\p{Punct}`, "\u00bf", false}, {`[^\p{Punct}a]`, "$", false}, {`[\P{Punct}.]+`, "a.", true},
		{`\p{Cntrl}`, "\t", true}, {`\p{Cntrl}`, "\u0080", false},
	} {
		r, err := Compile(tt.pattern)
		if err != nil {
			t.Error(err)
		} else if got := r.MatchesAll(tt.text); got != tt.want {
			t.Errorf("%s on %q: %v", tt.pattern, tt.text, got)
		}
	}
}

package pattern

import (
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"
	"time"
)

func TestCompile(t *testing.T) {
	for expression, want := range map[string]bool{
		"orders-.*":                      true,
		"a|b":                            true,
		"[a-z]{1,249}":                   true,
		strings.Repeat("topic|", 1000):   true,
		strings.Repeat("[a-z]{500}", 30): false,
		"((a{10}){10}b{500}){2}":         true,
		strings.Repeat("a", 10_001):      false,
		"(":                              false,
	} {
		re, err := Compile(expression)
		if (err == nil) != want {
			t.Errorf("%.40q: %v", expression, err)
		}
		if err == nil && matches(re, "\n") {
			t.Errorf("%.40q matches a line end", expression)
		}
	}
	if re, _ := Compile("a|b"); !matches(re, "a") || matches(re, "ab") || matches(re, "ca") {
		t.Error("parts of a string match")
	}
}

func matches(p *Pattern, s string) bool {
	steps := 1 << 30
	return p.NewMatcher().Match(s, &steps)
}

// The results are those of package regexp.
func TestMatchesAsRegexp(t *testing.T) {
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	r := rand.New(rand.NewPCG(seed, 0))
	parts := []string{"a", "b", "ab", ".", ".*", "a*", "b+", "(a|b)", "(?:ab)?", "[ab]", "[^a]", "a{2,3}", "\\b",
		"\\B", "^", "$", "|", "(?i)A", "\\d", "ä", "(a|)", "(?s).", "(?m)^", "(?m)$", "\\z"}
	letters := []string{"a", "b", "A", "ä", "1", "-", "\n", "\xff"}
	for range 5000 {
		var expression, s string
		for range r.IntN(6) {
			expression += parts[r.IntN(len(parts))]
		}
		for range r.IntN(6) {
			s += letters[r.IntN(len(letters))]
		}
		want, err := regexp.Compile("^(?:" + expression + ")$")
		p, ours := Compile(expression)
		if (err == nil) != (ours == nil) {
			t.Fatalf("%q: %v, want %v", expression, ours, err)
		}
		if err == nil && matches(p, s) != want.MatchString(s) {
			t.Fatalf("%q matches %q: %v, want %v", expression, s, !want.MatchString(s), want.MatchString(s))
		}
	}
}

func TestMatchGivesUpWithoutSteps(t *testing.T) {
	p, err := Compile("(a?){50}a{50}")
	if err != nil {
		t.Fatal(err)
	}
	m, s := p.NewMatcher(), strings.Repeat("a", 60)
	enough := 1 << 20
	if left := enough; !m.Match(s, &left) || left < 0 {
		t.Fatalf("no match, %d steps are left", left)
	} else {
		enough -= left
	}
	t.Logf("%d steps", enough)
	if few := enough - 1; m.Match(s, &few) || few >= 0 {
		t.Errorf("a match with %d steps, which leaves %d", enough-1, few)
	}
	if !m.Match(s, &enough) || enough != 0 {
		t.Errorf("no match when it is used again, or %d steps are left", enough)
	}
}

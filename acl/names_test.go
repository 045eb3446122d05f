package acl

import (
	"net/netip"
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/barnabas-broker/barnabas/auth"
)

// Clients choose the names of topics and users. In the authorizer's log line, in its explanation
// and in the command that would grant the access, a name is printable text on one line.
func TestNamesArePrintable(t *testing.T) {
	for _, name := range []string{"a b", "it's", `a "quoted" word`, "$HOME", "a;b", "*", `back\slash`, "-x", "two\nlines", "tab\tbell\a", "\u2028", "\xff"} {
		a := NewStandardAuthorizer(Options{})
		q := Action{Principal: auth.Principal{Type: "User", Name: name}, Host: netip.MustParseAddr("10.0.0.1"),
			Operation: Read, Resource: Topic(name), API: "Fetch", RefCount: 1}
		d := a.Authorize(q.Principal, q.Host, q.Operation, q.Resource)
		grant, advice := q.GrantCommand(d)
		for what, text := range map[string]string{"log line": string(q.AppendLog(nil, d)), "command": grant,
			"explanation": strings.ReplaceAll(a.Explain(q).String(), "\n", "")} {
			if i := strings.IndexFunc(text, func(c rune) bool { return !strconv.IsPrint(c) }); i >= 0 || !utf8.ValidString(text) {
				t.Errorf("the %s of %q: %q", what, name, text)
			}
		}
		if lines := strings.Count(a.Explain(q).String(), "\n"); lines > 3 {
			t.Errorf("the explanation of %q has %d lines", name, lines)
		}
		if (grant == "") == (advice == "") {
			t.Errorf("%q has the command %q and the advice %q", name, grant, advice)
		}
	}
}

func TestExplanationSuggestsNoWiderGrant(t *testing.T) {
	a := NewStandardAuthorizer(Options{})
	denials := []Binding{{GroupResource, "closed", Literal, "User:*", "*", All, Deny}, {GroupResource, "hr-", Prefixed, "User:app", "*", All, Deny}}
	a.Swap(a.Snapshot().Apply(denials, nil))
	for _, c := range [][2]string{{"app", "*"}, {"app", "* "}, {"app", "*\x00"}, {"app", "billing "}, {"*", "g"}, {"bob ", "g"}, {"ANONYMOUS", "g"},
		{"app", "closed"}, {"app", "hr-1"}} {
		if x := a.Explain(Action{Principal: auth.User(c[0]), Operation: Read, Resource: Group(c[1])}); x.Grant != "" || x.Advice == "" {
			t.Errorf("%q: %s", c, x)
		}
	}
}

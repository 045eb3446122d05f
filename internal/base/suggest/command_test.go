package suggest

import (
	"strings"
	"testing"
)

func TestCommand(t *testing.T) {
	for want, line := range map[string]Line{
		"barnabas group describe billing":              Command("barnabas group describe %s", "billing"),
		"barnabas group describe 'a b;$(c)'":           Command("barnabas group describe %s", "a b;$(c)"),
		"barnabas group describe 'größe'":              Command("barnabas group describe %s", "größe"),
		"barnabas cluster reassign t:3 --cancel":       Command("barnabas cluster reassign %s:%d --cancel", "t", 3),
		"barnabas config set topic -- -t a=1 'b=x y'":  Command("barnabas config set topic %s %s", "-t", []string{"a=1", "b=x y"}),
		"barnabas consume -p 1 --exit -- -t > out":     Command("barnabas consume %s %s --exit > %s", "-t", Options{"-p", "1"}, "out"),
		"barnabas acl create --group --help":           Command("barnabas acl create --group %s", "--help"),
		`barnabas consume t --filter 'a == "it'\''s"'`: Unlogged("barnabas consume t --filter %s", `a == "it's"`),
		"(a && b) | c": Join("|", Join("&&", Command("a"), Command("b")).Subshell(), Command("c")),
	} {
		if line.Text() != want || line.OrComment() != want || line.String() != "`"+want+"`" || line.Reason() != "" {
			t.Errorf("got %#v, want %s", line, want)
		}
	}
}

func TestNoCommandForNameThatCouldChange(t *testing.T) {
	names := []string{"", "*\x00", "a'b", `a"b`, "a`b", `a\b`, " hr", "hr ", "a  b", "a\tb", "a\nb", "\x1b[2J", "a&b", "<default>", "\xff", "a\u202eb",
		"a\u00a0b", strings.Repeat("x", maxNameBytes+1)}
	for _, name := range names {
		for _, value := range []any{name, []string{"a", name}, Options{"--topic", name}} {
			line := Join("&&", Command("barnabas topic list"), Command("barnabas group delete %s --execute", value))
			isExplained := strings.HasPrefix(line.OrComment(), "# no command is suggested, because") && line.String() == "group delete ... --execute ("+line.Reason()+")"
			if line.Text() != "" || !isExplained {
				t.Errorf("%q: %#v", value, line)
			}
		}
	}
	if line := Unlogged("barnabas produce t %s", "a\x00b"); line.Text() != "" {
		t.Errorf("a zero byte: %#v", line)
	}
}

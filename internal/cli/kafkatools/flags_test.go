package kafkatools

import (
	"slices"
	"strings"
	"testing"
)

func TestFlagsMixWithArguments(t *testing.T) {
	var s string
	var n int64
	var a, b bool
	f := &toolFlags{}
	f.String(&s, "name", 'n', "NAME", "")
	f.Int64(&n, "count", 0, "N", "")
	f.Bool(&a, "all", 'a', "")
	f.Bool(&b, "big", 'b', "")
	rest, err := f.parse(strings.Fields("one --count=-3 -nval two -ab three -- -x --y"))
	if err != nil || s != "val" || n != -3 || !a || !b || !slices.Equal(rest, []string{"one", "two", "three", "-x", "--y"}) {
		t.Errorf("%q %d %v %v %q %v", s, n, a, b, rest, err)
	}
	if _, err := f.parse([]string{"--all=false", "-"}); err != nil || a {
		t.Errorf("%v, %v", a, err)
	}
	for _, bad := range []string{"--nothing", "-x", "--name", "--count=x", "--all=perhaps", "-axb"} {
		if _, err := f.parse([]string{bad}); err == nil {
			t.Errorf("%s was taken", bad)
		}
	}
}

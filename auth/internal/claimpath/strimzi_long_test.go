//go:build long

package claimpath

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// Each operator gets each pair of values. Every result that is no error must be Strimzi's.
func TestResultsAreStrimzis(t *testing.T) {
	var lines []string
	add := func(fields ...string) { lines = append(lines, strings.Join(fields, "\t")) }
	for _, e := range examples {
		add(e.kind, e.query, exampleClaims)
	}
	values := strings.Fields(`null true false 0 1 1.0 2.5 9007199254740993 "" "a" "ab" "1" "true" [] ["a"] ["a","b"] [1,null] [{"x":"a"}] {"x":"a"}`)
	addFilter := func(query, claims string) {
		add("filter", query, claims)
		add("filter", "!("+query+")", claims)
	}
	for _, a := range values {
		claims := `{"a":` + a + `}`
		for operator := range strings.FieldsSeq("== != < >= in nin contains anyof noneof subsetof size empty") {
			addFilter("@.absent "+operator+" @.a", claims)
			addFilter("@.a "+operator+" @.absent", claims)
			for _, b := range values {
				addFilter("@.a "+operator+" "+b, claims)
				addFilter(b+" "+operator+" @.a", claims)
				addFilter("@.a "+operator+" @.b", `{"a":`+a+`,"b":`+b+`}`)
			}
		}
		for path := range strings.FieldsSeq(`.a .a.x .a[0] .a.[-1] .a[5] .a[0].x .a.* .a[*].x .a[?(@.x)].x .a[?(@=='a')] .absent[0] .absent[*] ["a"]`) {
			add("path", "$"+path, claims)
			add("path", "$.concat($"+path+`, "-", $`+path+")", claims)
			for _, rest := range []string{"", " == null", " != 'a'", " =~ /a|1|true/", " =~ /.*/", " contains 'a'", " noneof ['a']", " empty true"} {
				addFilter("@"+path+rest, claims)
			}
		}
	}
	for separator := range strings.FieldsSeq(": / @ . | # + = _ 1 user- a.b") {
		add("path", `$.concat($.team, "`+separator+`", $.level)`, exampleClaims)
		add("path", `$.concat("`+separator+`",$.team)`, exampleClaims)
	}
	classPath, err := peers.CacheFor(t).JavaWithStrimziOAuth("auth/internal/claimpath/testdata/Claims.java")
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("java", slices.Concat(peers.ToolJVM, []string{"-cp", classPath, "Claims"})...)
	cmd.Stdin = strings.NewReader(strings.Join(lines, "\n"))
	out, err := cmd.Output()
	results := strings.Fields(string(out))
	if err != nil || len(results) != len(lines) {
		t.Fatalf("%d results for %d lines: %v", len(results), len(lines), err)
	}
	counts := map[string]int{}
	for i, line := range lines {
		fields := strings.Split(line, "\t")
		switch got, want := evaluate(fields[0], fields[1], fields[2]), results[i]; {
		case got == want, got == "error" && want == "false", got == "false" && want == "error" && fields[0] == "filter":
			counts["same"]++
		case got == "error", got == "unsupported":
			counts[got]++
		default:
			t.Errorf("%s: got %s, and Strimzi %s", line, got, want)
		}
	}
	t.Log(counts)
}

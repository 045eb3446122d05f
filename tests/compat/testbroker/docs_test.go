package testbroker_test

import (
	"regexp"
	"strings"
	"testing"
)

const guide = "../../../docs/guides/testing.md"

// example is what the page on testing shows for one language.
type example struct {
	files   map[string]string
	changes map[string]string // files after the change that makes the test pass
	setup   string            // commands that build and install our package
	command string            // runs the test
	fails   string            // what the failing test prints
}

var failure = regexp.MustCompile("`([^`]+)`\\sfails:\\s`([^`]+)`")

// exampleOf reads the section of a language. The word behind the language of a block is the file's name; a named block of sh has the
// commands that install our package.
func exampleOf(t *testing.T, title string) example {
	t.Helper()
	_, section, ok := strings.Cut(read(t, guide), "\n## "+title+"\n")
	if !ok {
		t.Fatalf("docs/guides/testing.md has no section %s", title)
	}
	section, _, _ = strings.Cut(section, "\n##") // also ends at a subsection
	e := example{files: map[string]string{}, changes: map[string]string{}}
	if m := failure.FindStringSubmatch(section); m != nil {
		e.command, e.fails = m[1], m[2]
	}
	for i, block := range strings.Split(section, "```") {
		first, content, _ := strings.Cut(block, "\n")
		kind, name, named := strings.Cut(first, " ")
		if i%2 == 0 || !named {
			continue
		}
		if kind == "sh" {
			e.setup = content
			continue
		}
		if kind != "diff" {
			e.files[name] = content
			continue
		}
		lines := strings.SplitN(content, "\n", 3)
		before, after := strings.TrimPrefix(lines[0], "-"), strings.TrimPrefix(lines[1], "+")
		e.changes[name] = strings.Replace(e.files[name], before, after, 1)
		if e.changes[name] == e.files[name] {
			t.Errorf("the change of %s changes nothing", name)
		}
	}
	if len(e.files) < 2 || len(e.changes) != 1 || e.fails == "" {
		t.Fatalf("section %s has %d files, %d changes and the failure %q", title, len(e.files), len(e.changes), e.fails)
	}
	return e
}

// run runs the example's test, which fails as the page says, changes the application, and runs the test again. It returns the output of the failure.
func (e example) run(t *testing.T, env []string) string {
	t.Helper()
	dir := t.TempDir()
	write(t, dir, e.files)
	failed, err := shell(t, dir, env, e.command)
	if err == nil || !strings.Contains(failed, e.fails) {
		t.Fatalf("the test does not fail with %q: %v\n%s", e.fails, err, failed)
	}
	write(t, dir, e.changes)
	out, err := shell(t, dir, env, e.command)
	if err != nil {
		t.Fatalf("the test does not pass after the change: %v\n%s", err, out)
	}
	if strings.Contains(out, requestsHeading) {
		t.Errorf("a test that passes prints requests:\n%s", out)
	}
	return failed
}

const requestsHeading = "Requests to the broker"

// cutProduce is the line of the request to which the rule of the examples applies.
var cutProduce = regexp.MustCompile(`client ".*" to broker 1: Produce v\d+ \{.*\} \| rule 1 \|`)

func checkRequestsArePrinted(t *testing.T, output string) {
	t.Helper()
	if !strings.Contains(output, requestsHeading) || !cutProduce.MatchString(output) {
		t.Errorf("the test that fails does not print the requests:\n%s", output)
	}
}

package references_test

import (
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/tests/internal/markdown"
)

// skipNotice begins the paragraph in which a guide says which of its commands no test runs, and why.
const skipNotice = "Not run by the tests:"

// runnerComment is how a guide names the test that runs one of its scripts; see package walk.
var runnerComment = regexp.MustCompile(`(?m)^<!-- (sh(?: [\w-]+)?): (Test\w+) -->$`)

func TestEachScriptOfAGuideHasATestOrAReason(t *testing.T) {
	tr := theTree(t)
	for _, page := range slices.Sorted(maps.Keys(tr.text)) {
		if path.Dir(page) != "docs/guides" && page != "docs/tutorial.md" {
			continue
		}
		for _, problem := range tr.untestedIn(tr.text[page]) {
			t.Errorf("%s: %s", page, problem)
		}
	}
}

func TestUntestedScriptsAreFound(t *testing.T) {
	tr := theTree(t)
	const script = "```sh a\nls\n```\n\n"
	for page, want := range map[string]int{
		script + "<!-- sh a: TestApplyGuideRunsAsWritten -->": 0,
		script + "<!-- sh a: TestGone -->":                    1,
		script + "<!-- sh: TestApplyGuideRunsAsWritten -->":   2,
		script:                  1,
		"```\nls\n```":          1,
		"```console\n$ ls\n```": 1,
		"```text\n$ ls\n```":    1,
		"```sh skip\nls\n```":   1,
		"```sh skip\nls\n```\n\n" + skipNotice + " a reason.": 0,
	} {
		if found := tr.untestedIn(page); len(found) != want {
			t.Errorf("%q: %q is reported, want %d", page, found, want)
		}
	}
}

// untestedIn describes each block of a page that may hold commands, and has neither a test nor a reason.
func (tr *tree) untestedIn(page string) (problems []string) {
	scripts, hasNotice := set{}, false
	for _, b := range markdown.Blocks(page) {
		if b.Kind != markdown.Code {
			hasNotice = hasNotice || strings.HasPrefix(b.Text(), skipNotice)
			continue
		}
		info, isFenced := strings.CutPrefix(strings.TrimSpace(b.Lines[0]), "```")
		language, _, _ := strings.Cut(info, " ")
		hasPrompt := slices.ContainsFunc(b.Lines, func(line string) bool { return strings.HasPrefix(strings.TrimSpace(line), "$ ") })
		switch {
		case !isFenced || hasPrompt || slices.Contains([]string{"", "bash", "shell", "console"}, language):
			problems = append(problems, fmt.Sprintf("line %d: commands belong in a block of sh, and each block needs a language", b.Line))
		case language == "sh":
			scripts[info] = true
		}
	}
	if scripts["sh skip"] && !hasNotice {
		problems = append(problems, fmt.Sprintf("no paragraph begins with %q", skipNotice))
	}
	delete(scripts, "sh skip")
	for _, m := range runnerComment.FindAllStringSubmatch(page, -1) {
		script, test := m[1], m[2]
		if !scripts[script] {
			problems = append(problems, fmt.Sprintf("a comment names the script %q, which is not there", script))
		}
		if !tr.hasTest(test) {
			problems = append(problems, fmt.Sprintf("there is no test %s", test))
		}
		delete(scripts, script)
	}
	for _, script := range slices.Sorted(maps.Keys(scripts)) {
		problems = append(problems, fmt.Sprintf("no comment says what runs the script %q", script))
	}
	return problems
}

func (tr *tree) hasTest(name string) bool {
	for file, text := range tr.text {
		if strings.HasSuffix(file, "_test.go") && strings.Contains(text, "\nfunc "+name+"(t *testing.T) {") {
			return true
		}
	}
	return false
}

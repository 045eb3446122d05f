package tests

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
)

// inRoot runs a command in the root of the repository.
func inRoot(name string, args ...string) (string, error) {
	cmd := exec.Command(name, args...)
	cmd.Dir = ".."
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// filesInRoot returns the files that match a pattern, by their paths from the root of the repository.
func filesInRoot(t *testing.T, pattern string) []string {
	t.Helper()
	paths, _ := filepath.Glob("../" + pattern)
	if len(paths) == 0 {
		t.Fatalf("there is no %s", pattern)
	}
	for i := range paths {
		paths[i] = strings.TrimPrefix(paths[i], "../")
	}
	return paths
}

func TestWorkflowsPassActionlint(t *testing.T) {
	bin := tools.FromCondaForge(t, "actionlint=1.7.12", "shellcheck=0.11.0")
	actionlint, shellcheck := filepath.Join(bin, "actionlint"), filepath.Join(bin, "shellcheck")
	if out, err := inRoot(actionlint, append([]string{"-shellcheck", shellcheck}, filesInRoot(t, ".github/workflows/*.yml")...)...); err != nil {
		t.Errorf("actionlint: %v\n%s", err, out)
	}
	if out, err := inRoot(shellcheck, append(filesInRoot(t, ".github/*.sh"), ".ci/run")...); err != nil {
		t.Errorf("shellcheck: %v\n%s", err, out)
	}
}

func TestNightlyRunsTargetsAndScenariosThatExist(t *testing.T) {
	read := func(paths ...string) (all string) {
		for _, path := range paths {
			content, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			all += string(content)
		}
		return all
	}
	targets, scenarios := read("../Makefile", "tests.mk"), read("faults/scenarios.go")
	suites := regexp.MustCompile(`(?m)^ {10}- (.*)$`).FindAllStringSubmatch(read("../.github/workflows/nightly.yml"), -1)
	if len(suites) == 0 {
		t.Fatal("nightly.yml has no suites")
	}
	for _, suite := range suites {
		for _, word := range strings.Fields(suite[1]) {
			name, value, isVariable := strings.Cut(word, "=")
			if !isVariable && !strings.Contains(targets, "\n"+name+":") {
				t.Errorf("make has no target %s", name)
			}
			if name == "SCENARIO" && !strings.Contains(scenarios, `{"`+value+`",`) {
				t.Errorf("there is no scenario %s", value)
			}
		}
	}
}

func TestReleaseNotesComeFromChangelog(t *testing.T) {
	if out, err := inRoot(".github/release-notes.sh", "0.1.0"); err != nil || !strings.Contains(out, "\n- ") || strings.Contains(out, "\n## ") {
		t.Errorf("the notes of 0.1.0: %v\n%s", err, out)
	}
	if out, err := inRoot(".github/release-notes.sh", "0.0.1"); err == nil {
		t.Errorf("a version that the changelog lacks has notes:\n%s", out)
	}
}

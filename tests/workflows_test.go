package tests

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// inRoot runs a command in the root of the repository.
func inRoot(name string, args ...string) (string, error) {
	cmd := exec.Command(name, args...)
	cmd.Dir = ".."
	out, err := cmd.CombinedOutput()
	return string(out), err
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
	out, _ := inRoot(".github/release-notes.sh", "0.1.0")
	for _, link := range regexp.MustCompile(`\]\([^:)]*\)`).FindAllString(out, -1) {
		t.Errorf("the link %s would not work on the release page", link)
	}
	if out, err := inRoot(".github/release-notes.sh", "0.0.1"); err == nil {
		t.Errorf("a version that the changelog lacks has notes:\n%s", out)
	}
}

// The build and the tests run the code of many libraries. None of them may get the permission to publish or to sign.
func TestJobsThatMayWriteHaveNoSources(t *testing.T) {
	paths, _ := filepath.Glob("../.github/workflows/*.yml")
	writers := 0
	for _, path := range paths {
		var workflow struct {
			Permissions map[string]string
			Jobs        map[string]struct {
				Permissions map[string]string
				Uses        string
				Steps       []struct{ Uses string }
			}
		}
		content, err := os.ReadFile(path)
		if err == nil {
			err = yaml.Unmarshal(content, &workflow)
		}
		if err != nil {
			t.Fatal(err)
		}
		if len(workflow.Permissions) != 1 || workflow.Permissions["contents"] != "read" {
			t.Errorf("%s gives all jobs %v", path, workflow.Permissions)
		}
		for name, job := range workflow.Jobs {
			if job.Permissions == nil {
				continue
			}
			writers++
			hasSources := job.Uses != ""
			for _, step := range job.Steps {
				hasSources = hasSources || strings.HasPrefix(step.Uses, "actions/checkout")
			}
			if hasSources {
				t.Errorf("%s: the job %s has the sources and %v", path, name, job.Permissions)
			}
		}
	}
	if writers == 0 {
		t.Error("no job may publish")
	}
}

package tests

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"go.yaml.in/yaml/v3"
)

// inRoot runs a command in the root of the repository.
func inRoot(name string, args ...string) (string, error) {
	cmd := exec.Command(name, args...)
	cmd.Dir = ".."
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// newTieredRepository creates a repository with tier.sh, and with tests of each tier in two modules.
func newTieredRepository(t *testing.T) (dir string) {
	script, err := os.ReadFile("tier.sh")
	if err != nil {
		t.Fatal(err)
	}
	testFile := func(constraint, name string) *fstest.MapFile {
		return &fstest.MapFile{Data: []byte("//go:build " + constraint + "\n\npackage p\n\nfunc " + name + "(t *testing.T) {}\n")}
	}
	dir = t.TempDir()
	if err := os.CopyFS(dir, fstest.MapFS{
		"tests/tier.sh":          {Data: script, Mode: 0o755},
		"go.mod":                 {},
		"a/quick_test.go":        testFile("!long", "TestQuick"),
		"a/java_test.go":         testFile("peers", "TestJava"),
		"a/helper_test.go":       testFile("long", "helper"),
		"a/new_long_test.go":     testFile("long", "TestNew"),
		"b/soak_long_test.go":    testFile("linux && long", "TestSoak"),
		"other/go.mod":           {},
		"other/c/c_long_test.go": testFile("long && !race", "TestOther"),
	}); err != nil {
		t.Fatal(err)
	}
	return dir
}

// inRepository runs a script in a new repository of [newTieredRepository].
func inRepository(t *testing.T, script string) (string, error) {
	cmd := exec.Command("bash", "-eo", "pipefail", "-c", "git -c init.defaultBranch=main init -q\n"+script)
	cmd.Dir = newTieredRepository(t)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func TestNewLongTestEntersNightlyRun(t *testing.T) {
	var workflow struct {
		Jobs map[string]struct{ Steps []struct{ Run string } }
	}
	content, err := os.ReadFile("../.github/workflows/nightly.yml")
	if err != nil {
		t.Fatal(err)
	}
	if err := yaml.Unmarshal(content, &workflow); err != nil {
		t.Fatal(err)
	}
	steps := workflow.Jobs["list"].Steps
	got, err := inRepository(t, "GITHUB_OUTPUT=output\n"+steps[len(steps)-1].Run+"cat output")
	want := `jobs=["test-long ONLY=a/new_long_test.go","test-long ONLY=b/soak_long_test.go","test-long ONLY=other/c/c_long_test.go"]` + "\n"
	if err != nil || got != want {
		t.Errorf("got %s, %v; want %s", got, err, want)
	}
}

func TestTierRunsOnlyItsTests(t *testing.T) {
	for arguments, want := range map[string]string{
		"peers -- printf '[%s]'":        "[-run][^(TestJava)$][./a]",
		"long a b -- printf '[%s]'":     "[-run][^(TestNew|TestSoak)$][./a][./b]",
		"long :!other -- printf '[%s]'": "[-run][^(TestNew|TestSoak)$][./a][./b]",
		"long other -- printf '[%s]'":   "[-run][^(TestOther)$][./c]",
	} {
		if got, err := inRepository(t, "tests/tier.sh run "+arguments); err != nil || got != want {
			t.Errorf("%s: got %s, %v; want %s", arguments, got, err, want)
		}
	}
	for _, arguments := range []string{"long -- false", "long missing -- true"} {
		if _, err := inRepository(t, "tests/tier.sh run "+arguments); err == nil {
			t.Errorf("%s has passed", arguments)
		}
	}
}

func TestReleaseNeedsTheTagOfTheGoModule(t *testing.T) {
	var workflow struct {
		Jobs map[string]struct{ Steps []struct{ Name, Run string } }
	}
	content, err := os.ReadFile("../.github/workflows/release.yml")
	if err != nil {
		t.Fatal(err)
	}
	if err := yaml.Unmarshal(content, &workflow); err != nil {
		t.Fatal(err)
	}
	check := ""
	for _, step := range workflow.Jobs["build"].Steps {
		if step.Name == "Check the tag of the Go module" {
			check = step.Run
		}
	}
	const history = `GITHUB_REF_NAME=v1.2.3
git config user.name a && git config user.email a@example.com && git config commit.gpgSign false && git config tag.gpgSign false
git commit -q --allow-empty -m one && git commit -q --allow-empty -m two && git tag v1.2.3
`
	for tagging, isValid := range map[string]bool{
		"git tag testbroker/v1.2.3":           true,
		"git tag -m module testbroker/v1.2.3": true,
		"git tag testbroker/v1.2.3 HEAD~":     false,
		"git tag testbroker/v1.2.2":           false,
	} {
		if out, err := inRepository(t, history+tagging+"\n"+check); (err == nil) != isValid {
			t.Errorf("%s: %v\n%s", tagging, err, out)
		}
	}
}

func TestReleaseNotesComeFromChangelog(t *testing.T) {
	if err := testkit.DependOn("../.github/release-notes.sh", "../CHANGELOG.md"); err != nil {
		t.Fatal(err)
	}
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

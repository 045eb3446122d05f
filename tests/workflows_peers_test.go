//go:build peers

package tests

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
)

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
	if out, err := inRoot(shellcheck, append(filesInRoot(t, ".github/*.sh"), ".ci/run", "tests/rerun.sh")...); err != nil {
		t.Errorf("shellcheck: %v\n%s", err, out)
	}
}

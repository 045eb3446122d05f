//go:build peers

package tools

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func init() { hasPeersTag = true }

// Need fails the test if one of the tools is not installed. On Ubuntu it skips a test that lacks Chromium, which [Install] cannot add there.
func Need(t testing.TB, names ...string) {
	t.Helper()
	missing := find(names)
	if len(missing) == 0 {
		return
	}
	release, _ := os.ReadFile("/etc/os-release")
	if isUbuntu(string(release)) && slices.Equal(names, []string{notOnUbuntu}) {
		t.Skipf("SKIPPED, NOT TESTED: Ubuntu has %s as a snap only", notOnUbuntu)
	}
	t.Fatalf("%s not installed; `make tools` installs all that tests use", describe(missing))
}

// FromCondaForge installs packages that Debian lacks into a directory of the test, and returns the directory of their programs.
// It skips the test if micromamba is missing. micromamba keeps its downloads, so only the first call needs much time.
func FromCondaForge(t testing.TB, packages ...string) string {
	t.Helper()
	if !HaveMicromamba() {
		t.Skipf("SKIPPED, NOT TESTED: micromamba is not installed, which installs %s from conda-forge", strings.Join(packages, " and "))
	}
	prefix := filepath.Join(t.TempDir(), "env")
	args := append([]string{"create", "--quiet", "--yes", "--prefix", prefix, "--override-channels", "--channel", "conda-forge"}, packages...)
	if out, err := exec.Command("micromamba", args...).CombinedOutput(); err != nil {
		t.Fatalf("micromamba %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return filepath.Join(prefix, "bin")
}

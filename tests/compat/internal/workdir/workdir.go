// Package workdir gives a test a directory for the data and logs of the processes that it starts.
package workdir

import (
	"flag"
	"os"
	"testing"
)

var keep = flag.Bool("keep", false, "keep the directories of tests that pass")

// New creates a temporary directory. Unlike that of t.TempDir, it has a short path, and it is kept if the test fails
// or the flag -keep is set.
func New(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "barnabas-compat-")
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("data and logs are in %s", dir)
	t.Cleanup(func() {
		if t.Failed() || *keep {
			return
		}
		if err := os.RemoveAll(dir); err != nil {
			t.Log(err)
		}
	})
	return dir
}

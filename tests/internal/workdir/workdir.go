// Package workdir gives a test a directory for the data and logs of the processes that it starts.
package workdir

import (
	"flag"
	"os"
	"testing"
)

// Keep is the flag -keep of each test that imports this package.
var Keep = flag.Bool("keep", false, "keep the directories of tests that pass")

// New creates a temporary directory. Unlike that of t.TempDir, it has a short path, and it is kept if the test fails
// or the flag -keep is set.
func New(t testing.TB) string {
	t.Helper()
	return NewIn(t, "")
}

// NewIn is [New] in a parent directory; "" is the default for temporary files.
func NewIn(t testing.TB, parent string) string {
	t.Helper()
	dir, err := os.MkdirTemp(parent, "barnabas-")
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("data and logs are in %s", dir)
	t.Cleanup(func() {
		if t.Failed() || *Keep {
			return
		}
		if err := os.RemoveAll(dir); err != nil {
			t.Log(err)
		}
	})
	return dir
}

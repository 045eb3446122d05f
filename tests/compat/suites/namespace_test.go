//go:build peers

package suites

import (
	"encoding/json"
	"os"
	"path/filepath"

	"github.com/barnabas-broker/barnabas/tests/internal/netns"
)

const (
	// dirVariable passes the job's directory to the process in the network namespace.
	dirVariable = "BARNABAS_SUITE_DIR"
	// resultsFile, in that directory, passes the results back.
	resultsFile = "results.json"
)

// runInNamespace runs the job's subtest in a child process with its own network, where all ports are free and no other machine exists.
// The child reaches no package registry, so everything must be installed.
func (j *job) runInNamespace() []result {
	t := j.t
	t.Setenv(dirVariable, j.dir)
	if err := netns.RerunTest(t, netns.Options{Subtests: j.wanted.String()}); err != nil {
		t.Error(err)
	}
	data, err := os.ReadFile(filepath.Join(j.dir, resultsFile))
	if err != nil {
		t.Fatal(err)
	}
	var results []result
	if err := json.Unmarshal(data, &results); err != nil {
		t.Fatal(err)
	}
	return results
}

// runForParent is the child's side of runInNamespace.
func (j *job) runForParent() {
	t := j.t
	if err := netns.BringUpLoopback(); err != nil {
		t.Fatal(err)
	}
	j.dir = os.Getenv(dirVariable)
	results := j.run()
	data, err := json.Marshal(results)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(j.dir, resultsFile), data, 0o644); err != nil {
		t.Fatal(err)
	}
}

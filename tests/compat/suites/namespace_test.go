//go:build peers

package suites

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/barnabas-broker/barnabas/tests/internal/netns"
)

const (
	// dirVariable passes the job's directory to the process in the network namespace.
	dirVariable = "BARNABAS_SUITE_DIR"
	// resultsFile, in that directory, passes the results back.
	resultsFile = "results.json"
)

// runInNamespace runs the job's subtest in a child process with its own network, where all ports are free.
// The child reaches no package registry, so everything must be installed.
func (j *job) runInNamespace() []result {
	t := j.t
	t.Setenv(dirVariable, j.dir)
	test, _, _ := strings.Cut(t.Name(), "/")
	args := []string{fmt.Sprintf("-test.run=^%s$/^%s$/(%s)", test, j.suite.name, j.wanted)}
	flag.Visit(func(f *flag.Flag) {
		if !strings.HasPrefix(f.Name, "test.") {
			args = append(args, fmt.Sprintf("-%s=%s", f.Name, f.Value))
		}
	})
	if code := netns.RunInside(args...); code != 0 {
		t.Errorf("the process in the network namespace exited with code %d", code)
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

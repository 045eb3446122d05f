//go:build peers

package suites

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

// testProgram runs the program of a Go test to its end and returns what it printed of its
// tests. Tests that began and did not end have failed.
func (j *job) testProgram(log string, timeout time.Duration, env []string, args ...string) ([]result, error) {
	out, err := os.Create(filepath.Join(j.dir, log))
	if err != nil {
		return nil, err
	}
	defer out.Close()
	args = append([]string{"-test.v", "-test.timeout", timeout.String()}, args...)
	cmd := exec.Command(j.program.path, args...)
	cmd.Dir = j.program.dir
	cmd.Env = append(os.Environ(), env...)
	cmd.Stdout, cmd.Stderr = out, out
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	err = cmd.Run()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		return nil, err
	}
	return parseGoTest(out.Name())
}

// testNames are the tests that a program of a Go test has, those that are wanted and not
// to be skipped.
func (j *job) testNames() ([]string, error) {
	cmd := exec.Command(j.program.path, "-test.list", "^(Test|Fuzz)")
	cmd.Dir = j.program.dir
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("list the tests of %s: %w", j.program.path, err)
	}
	names := strings.Fields(string(out))
	return slices.DeleteFunc(names, func(name string) bool {
		return j.skip[name] || !j.wanted.MatchString(name)
	}), nil
}

// exactly is a regular expression that matches these names only.
func exactly(names []string) string { return "^(" + strings.Join(names, "|") + ")$" }

// Package overlay builds and runs tests with changed source files, for example with a planted bug. The changes exist only
// in an overlay of the go command, so no file of the repository changes.
package overlay

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// BuildTests compiles tests and returns the path of the program. sources has the contents of the files to replace or to
// add, by their paths. args are arguments of go test: build flags, then a package or its files.
func BuildTests(t *testing.T, sources map[string]string, args ...string) string {
	t.Helper()
	return BuildTestsIn(t, nil, sources, args...)
}

// BuildTestsIn is [BuildTests] with further environment variables, each as NAME=VALUE.
func BuildTestsIn(t *testing.T, environment []string, sources map[string]string, args ...string) string {
	t.Helper()
	dir := t.TempDir()
	write := func(name string, content []byte) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	replace := map[string]string{}
	for path, source := range sources {
		replace[path] = write(fmt.Sprintf("%d.go", len(replace)), []byte(source))
	}
	config, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		t.Fatal(err)
	}
	program := filepath.Join(dir, "overlay.test")
	build := Command(t, "go", "test", "-c", "-vet=off", "-overlay", write("overlay.json", config), "-o", program)
	build.Args = append(build.Args, args...)
	build.Env = append(os.Environ(), environment...)
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build with the overlay: %v\n%s", err, out)
	}
	return program
}

// Command returns a command that is killed when the test ends, or shortly before it times out.
func Command(t *testing.T, program string, args ...string) *exec.Cmd {
	ctx := t.Context()
	if deadline, ok := t.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, deadline.Add(-5*time.Second))
		t.Cleanup(cancel)
	}
	return exec.CommandContext(ctx, program, args...)
}

// Patch replaces text in the entry of sources for a file. Without an entry, it reads the file first. The test fails
// unless text occurs exactly once.
func Patch(t *testing.T, sources map[string]string, path, text, replacement string) {
	t.Helper()
	source, ok := sources[path]
	if !ok {
		b, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		source = string(b)
	}
	if n := strings.Count(source, text); n != 1 {
		t.Fatalf("%s has %q %d times instead of once: adapt the patch to the code", path, text, n)
	}
	sources[path] = strings.Replace(source, text, replacement, 1)
}

// Plant is [Patch] for a planted bug. In the replacement, BUG is true if the variable PLANTED_BUG has the bug's number, which
// counts from 1. The file's package must have the name of its folder.
func Plant(t *testing.T, sources map[string]string, number int, path, text, replacement string) {
	t.Helper()
	Patch(t, sources, path, text, strings.ReplaceAll(replacement, "BUG", fmt.Sprintf("(plantedBug == %d)", number)))
	dir := filepath.Dir(path)
	sources[filepath.Join(dir, "planted_bug.go")] = "package " + filepath.Base(dir) +
		`; import ("os"; "strconv"); var plantedBug, _ = strconv.Atoi(os.Getenv("PLANTED_BUG"))`
}

package program

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
)

// neededGo is the release of Go in the program's go.mod. Only messages use it: the go command decides whether it can build.
const neededGo = "1.27"

// buildOnce returns the path of the program in dir. It builds the program unless that is up to date, or another process builds it.
func buildOnce(s source, dir string) (string, error) {
	path, stampFile := filepath.Join(dir, "barnabas"), filepath.Join(dir, "built-from")
	if runtime.GOOS == "windows" {
		path += ".exe"
	}
	// The stamp includes the program's size. A full disk or a restored CI cache can leave a truncated program, which would crash.
	presentStamp := func() string {
		info, err := os.Stat(path)
		if err != nil {
			return "no program"
		}
		return fmt.Sprint(s.stamp, " ", info.Size())
	}
	isUpToDate := func() bool {
		stamp, _ := os.ReadFile(stampFile)
		return string(stamp) == presentStamp()
	}
	if isUpToDate() {
		return path, nil
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	held, err := lock(filepath.Join(dir, "lock"), func() { announce("waiting for another process that builds " + s.String()) })
	if err != nil {
		return "", err
	}
	defer held.Close() //nolint:errcheck // the file has no content
	if isUpToDate() {
		return path, nil
	}
	announce(fmt.Sprintf("building %s into %s. This happens once, and can take minutes. To do it before the tests: go run %s/cmd/prebuild",
		s, dir, ownModule))

	// A process that was killed during its build has left its files, and its compilers may still write to them. So each build
	// has a directory of its own, and removes those of the others as far as it can.
	allScratch := filepath.Join(dir, "scratch")
	defer os.RemoveAll(allScratch) //nolint:errcheck // the next build tries again
	if err := os.MkdirAll(allScratch, 0o755); err != nil {
		return "", err
	}
	scratch, err := os.MkdirTemp(allScratch, "")
	if err != nil {
		return "", err
	}
	built := filepath.Join(scratch, filepath.Base(path))
	if err := build(s, scratch, built); err != nil {
		return "", err
	}
	if err := os.Rename(built, path); err != nil {
		return "", err
	}
	return path, os.WriteFile(stampFile, []byte(presentStamp()), 0o644)
}

// announce tells the user why the tests have not begun. For a list of packages, go test shows standard error only afterwards, and
// only if a test has failed. So the message also goes to the terminal, if there is one.
func announce(message string) {
	line := "testbroker: " + message + "\n"
	fmt.Fprint(os.Stderr, line)
	if info, err := os.Stderr.Stat(); err == nil && info.Mode()&os.ModeCharDevice != 0 {
		return
	}
	if terminal, err := os.OpenFile("/dev/tty", os.O_WRONLY, 0); err == nil {
		fmt.Fprint(terminal, line)
		_ = terminal.Close()
	}
}

// build compiles the program into the file out. The program's own module is the main one, so the application's go.mod has no say.
func build(s source, scratch, out string) error {
	// With this file, a command in scratch belongs to no other module, even if the cache is inside the application's directory.
	if err := os.WriteFile(filepath.Join(scratch, "go.mod"), []byte("module scratch\n"), 0o644); err != nil {
		return err
	}
	// An empty variable would let a value from `go env -w` apply, so each of these has a value.
	env := append(withoutVariables(atStart.env, "GOEXPERIMENT=", "GOFIPS140="), "GOFLAGS=-buildvcs=false", "GOWORK=off", "GO111MODULE=on",
		"CGO_ENABLED=0", "GOOS="+runtime.GOOS, "GOARCH="+runtime.GOARCH, "GOTMPDIR="+scratch)
	goIn := func(dir string, args ...string) ([]byte, error) {
		cmd := exec.Command("go", args...)
		cmd.Dir, cmd.Env = dir, append(env, "PWD="+dir)
		return output(cmd)
	}
	root, version := s.clone, s.version
	if s.clone != "" {
		version = describe(s.clone)
	} else {
		listed, err := goIn(scratch, "mod", "download", "-json", rootModule+"@"+s.version)
		var module struct{ Dir, Error string }
		decodeErr := json.Unmarshal(listed, &module)
		switch {
		case module.Error != "":
			return errors.New(module.Error)
		case err != nil:
			return err
		case decodeErr != nil:
			return fmt.Errorf("go mod download: %w", decodeErr)
		}
		root = module.Dir
	}
	// These are the flags of the Makefile. Without debug information, the build is faster and the program smaller.
	_, err := goIn(root, "build", "-mod=readonly", "-trimpath", "-gcflags=all=-dwarf=false", "-ldflags=-s -w -X main.version="+version,
		"-o", out, "./cmd/barnabas")
	return err
}

// maxErrorLines limits the output of a failed command in an error. Without a network, go prints a line for each import.
const maxErrorLines = 10

// output runs a command of go, and returns its standard output. An error has the end of its standard error.
func output(cmd *exec.Cmd) ([]byte, error) {
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := runAsChild(cmd); err != nil {
		lines := strings.Split(strings.TrimSpace(stderr.String()), "\n")
		if len(lines) > maxErrorLines {
			lines = lines[len(lines)-maxErrorLines:]
		}
		return stdout.Bytes(), fmt.Errorf("go %s: %w\n%s", cmd.Args[1], err, strings.Join(lines, "\n"))
	}
	return stdout.Bytes(), nil
}

// withoutVariables returns env without the entries that begin with one of the prefixes.
func withoutVariables(env []string, prefixes ...string) []string {
	kept := []string{}
entries:
	for _, entry := range env {
		for _, prefix := range prefixes {
			if strings.HasPrefix(entry, prefix) {
				continue entries
			}
		}
		kept = append(kept, entry)
	}
	return kept
}

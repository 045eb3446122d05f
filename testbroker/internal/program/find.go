package program

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"time"
)

// variable names a program that is used whatever its version is.
const variable = "BARNABAS_PROGRAM"

// atStart is the state of the process before any test has run. Tests change the working directory, and point HOME to a temporary
// directory. A build that followed them would download and compile everything again, and be removed with that directory.
var atStart = captureState()

type processState struct {
	dir      string
	env      []string
	cache    string
	cacheErr error
}

func captureState() processState {
	s := processState{env: os.Environ()}
	s.dir, _ = os.Getwd() // without it, commands run in the current directory
	s.cache, s.cacheErr = os.UserCacheDir()
	return s
}

// matching is the result of findMatching. An error is kept too: otherwise each test would repeat a build that fails.
var matching struct {
	once sync.Once
	path string
	err  error
}

// Find returns the absolute path of the program: the one that BARNABAS_PROGRAM names, else the one on the PATH if it matches this
// module, else the one in the user's cache, which it builds if necessary.
func Find() (string, error) {
	if named := os.Getenv(variable); named != "" {
		path, err := exec.LookPath(named)
		if err != nil {
			return "", fmt.Errorf("%s does not name a program: %w", variable, err)
		}
		return filepath.Abs(path)
	}
	matching.once.Do(func() { matching.path, matching.err = findMatching(compiledDir()) })
	return matching.path, matching.err
}

// findMatching returns the program that matches this module, which was compiled in moduleDir.
func findMatching(moduleDir string) (string, error) {
	s, err := findSource(moduleDir)
	if err != nil {
		return "", fmt.Errorf("cannot determine which version of barnabas to start: %w\nInstall barnabas from %s, and set %s to its path",
			err, releasesPage, variable)
	}
	dir := ""
	if atStart.cacheErr == nil {
		dir = filepath.Join(atStart.cache, "barnabas", "testbroker", s.name()+"-"+runtime.GOOS+"-"+runtime.GOARCH)
	}
	// The result is absolute, because LookPath rejects a program that it finds through a relative entry of the PATH.
	onPath, err := exec.LookPath("barnabas")
	if err == nil && matchesRemembered(s, onPath, dir) {
		return onPath, nil
	}
	path, err := "", atStart.cacheErr
	if err == nil {
		path, err = buildOnce(s, dir)
	}
	if err != nil {
		return "", fmt.Errorf("cannot build %s: %w\n%s", s, err, advice(s, onPath))
	}
	return path, nil
}

const releasesPage = "https://" + rootModule + "/releases"

// advice says what to install after a build has failed. The parameter onPath is a program that does not match, or "".
func advice(s source, onPath string) string {
	text := "The build needs Go " + neededGo + " or newer (https://go.dev/dl), a cache directory that it can write to, and the network to download modules.\n"
	if s.clone == "" {
		text += fmt.Sprintf("Without them, install barnabas %s from %s, and put it on the PATH or set %s to its path.", s.version, releasesPage, variable)
	} else {
		text += fmt.Sprintf("Without them, install barnabas from %s or run `make build` on another machine, and set %s to its path.", releasesPage, variable)
	}
	if onPath != "" {
		text += fmt.Sprintf("\n%s is not used, because its version, %q, does not match.", onPath, versionOf(onPath))
	}
	return text
}

// matchesRemembered reports whether a program matches the source. Asking the program takes almost as long as the start of a
// broker, so the result is kept in the directory dir until the program or the source changes. If dir is "", it is not kept.
func matchesRemembered(s source, path, dir string) bool {
	identity := identify(path)
	if identity == "" || dir == "" {
		return s.matches(versionOf(path))
	}
	file, question := filepath.Join(dir, "on-path"), identity+" "+s.stamp+" "
	remembered, _ := os.ReadFile(file)
	switch string(remembered) {
	case question + "true":
		return true
	case question + "false":
		return false
	}
	version := versionOf(path)
	matches := s.matches(version)
	if version != "" && os.MkdirAll(dir, 0o755) == nil {
		// After a failed or concurrent write, the file has neither of the two texts above, and the next process asks again.
		_ = os.WriteFile(file, []byte(fmt.Sprint(question, matches)), 0o644)
	}
	return matches
}

// maxShimBytes is larger than any script that starts the program, and far smaller than the program.
const maxShimBytes = 1 << 20

// identify returns a text that changes when the program at path is replaced. It returns "" for the shim of a version manager,
// which is a script or a link to the manager: a shim stays the same while the version behind it changes.
func identify(path string) string {
	target, err := filepath.EvalSymlinks(path)
	if err != nil || filepath.Base(target) != filepath.Base(path) {
		return ""
	}
	info, err := os.Stat(target)
	if err != nil || info.Size() <= maxShimBytes {
		return ""
	}
	return fmt.Sprintf("%s %d %d", target, info.Size(), info.ModTime().UnixNano())
}

// versionTimeout keeps a program on the PATH that hangs from blocking the tests without a message. It is a variable for tests.
var versionTimeout = 20 * time.Second

// versionOf returns the version that a program reports, or "" if it reports none within versionTimeout.
func versionOf(path string) string {
	ctx, cancel := context.WithTimeout(context.Background(), versionTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, path, "version")
	cmd.WaitDelay = time.Second // a child of a script could keep the output open
	out, err := cmd.Output()
	words := strings.Fields(string(out))
	if err != nil || len(words) < 2 || words[0] != "barnabas" {
		return ""
	}
	return words[1]
}

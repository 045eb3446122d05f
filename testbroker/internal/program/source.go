package program

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
)

const (
	rootModule = "github.com/barnabas-broker/barnabas" // has the program
	ownModule  = rootModule + "/testbroker"
)

// source is where this module has come from. Exactly one of version and clone is set.
type source struct {
	version string // published version, which both modules have, such as v1.2.3
	clone   string // root of a clone of the repository
	stamp   string // changes when the program's sources do
}

// String names the program for a message.
func (s source) String() string {
	if s.clone != "" {
		return "barnabas from " + s.clone
	}
	return "barnabas " + s.version
}

// name returns a file name that no other source has.
func (s source) name() string {
	if s.clone != "" {
		return fmt.Sprintf("clone-%.8x", sha256.Sum256([]byte(s.clone)))
	}
	return s.version
}

// compiledDir returns the directory of this module as the compiler has recorded it, with slashes.
func compiledDir() string {
	_, file, _, _ := runtime.Caller(0)
	return path.Dir(path.Dir(path.Dir(file)))
}

// findSource returns the source of this module, which was compiled in dir. It asks the go command only as a last resort, because
// that takes half as long as the start of a broker. The build information is of no use: that of a test lists no modules.
func findSource(dir string) (source, error) {
	_, version, hasVersion := strings.Cut(path.Base(dir), "@")
	if filepath.IsAbs(dir) {
		if hasVersion { // in the module cache
			return published(version), nil
		}
		if root := filepath.Dir(dir); isClone(root) {
			return cloned(root)
		}
	}
	// The module is vendored, or was compiled with -trimpath. In the second case, the name has the version that the application
	// requires, even if go.mod replaces that version with a clone. So that version is only used if go cannot be asked.
	s, err := askGo()
	if err != nil && hasVersion && version != placeholderVersion {
		return published(version), nil
	}
	return s, err
}

// placeholderVersion is what go mod tidy requires of a module that is replaced with a directory.
const placeholderVersion = "v0.0.0-00010101000000-000000000000"

// askGo returns the source that the application's go.mod or workspace selects.
func askGo() (source, error) {
	type module struct{ Version, Dir string }
	var listed struct {
		module
		Replace *module
	}
	cmd := exec.Command("go", "list", "-m", "-json", ownModule)
	cmd.Dir, cmd.Env = atStart.dir, atStart.env
	out, err := output(cmd)
	if err != nil {
		return source{}, err
	}
	if err := json.Unmarshal(out, &listed); err != nil {
		return source{}, fmt.Errorf("go list: %w", err)
	}
	m := listed.module
	if listed.Replace != nil {
		m = *listed.Replace
	}
	if m.Version != "" {
		return published(m.Version), nil
	}
	if root := filepath.Dir(m.Dir); m.Dir != "" && isClone(root) {
		return cloned(root)
	}
	return source{}, fmt.Errorf("the module %s is in %q, which is not in a clone of its repository", ownModule, m.Dir)
}

func published(version string) source { return source{version: version, stamp: version} }

// isClone reports whether a directory has the sources of the program.
func isClone(root string) bool {
	mod, _ := os.ReadFile(filepath.Join(root, "go.mod"))
	words := strings.Fields(string(mod))
	return len(words) > 1 && words[0] == "module" && words[1] == rootModule
}

func cloned(root string) (source, error) {
	stamp, err := stampOf(root, inProgram)
	if err != nil {
		return source{}, fmt.Errorf("read the clone: %w", err)
	}
	return source{clone: root, stamp: stamp}, nil
}

// inProgram has the entries of the repository's root from which the program is built.
var inProgram = map[string]bool{"go.mod": true, "go.sum": true, "acl": true, "auth": true, "broker": true, "brokertest": true, "cmd": true,
	"internal": true, "log": true, "metadata": true, "protocol": true, "replication": true, "zkstore": true}

// stampOf returns a hash of the name, size and time of each file below dir that can be a part of the program. If only is not nil, it
// skips all other entries of dir. The first start of each test process waits for this, and the clone has thousands of files. So
// stampOf reads no file, and examines the directories concurrently.
func stampOf(dir string, only map[string]bool) (string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return "", err
	}
	stamps, errs := make([]string, len(entries)), make([]error, len(entries))
	var wg sync.WaitGroup
	for i, entry := range entries {
		i, name := i, entry.Name()
		isIgnoredByBuild := name == "testdata" || strings.HasSuffix(name, "_test.go") || name[0] == '.'
		switch {
		case isIgnoredByBuild || (only != nil && !only[name]):
		case entry.IsDir():
			wg.Add(1)
			go func() {
				defer wg.Done()
				stamps[i], errs[i] = stampOf(filepath.Join(dir, name), nil)
			}()
		default:
			stamps[i], errs[i] = stampOfFile(entry)
		}
	}
	wg.Wait()
	hash := sha256.New()
	for i, stamp := range stamps {
		if stamp != "" {
			fmt.Fprintln(hash, entries[i].Name(), stamp)
		}
	}
	return fmt.Sprintf("%x", hash.Sum(nil)), errors.Join(errs...)
}

func stampOfFile(file os.DirEntry) (string, error) {
	info, err := file.Info()
	if err != nil {
		return "", err
	}
	return fmt.Sprint(info.Size(), info.ModTime().UnixNano()), nil
}

// matches reports whether a program that reports this version was built from the source.
func (s source) matches(version string) bool {
	wanted := s.version
	if s.clone != "" {
		wanted = describe(s.clone)
	}
	// The version of a clone with uncommitted changes does not say which changes they are.
	if wanted == "" || strings.HasSuffix(wanted, "-dirty") {
		return false
	}
	return strings.TrimPrefix(version, "v") == strings.TrimPrefix(wanted, "v") // the files of a release have no v
}

// describe returns the version that `make build` gives the program in a clone, or "" if git cannot tell.
func describe(clone string) string {
	// Without --git-dir, git would describe another repository if the clone is a copy inside that one. The variables of a git hook
	// that runs the application's tests would have the same effect.
	cmd := exec.Command("git", "--git-dir=.git", "describe", "--tags", "--match=v*", "--always", "--dirty")
	cmd.Dir, cmd.Env = clone, withoutVariables(atStart.env, "GIT_")
	out, _ := cmd.Output()
	return strings.TrimSpace(string(out))
}

//go:build unix

package program

import (
	"archive/zip"
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// asFinder makes the test binary call findMatching for the directory in this variable, as a test process of an application does.
const asFinder = "TESTBROKER_FIND_IN"

func TestMain(m *testing.M) {
	dir := os.Getenv(asFinder)
	if dir == "" {
		os.Exit(m.Run())
	}
	path, err := findMatching(dir)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	fmt.Print(path)
}

// standIn is a repository whose program only prints its version. The real one takes minutes to build.
var standIn = map[string]string{
	"go.mod":            "module " + rootModule + "\n\ngo 1.20\n",
	"testbroker/go.mod": "module " + ownModule + "\n\ngo 1.20\n",
	"testbroker/doc.go": "package testbroker\n",
	"cmd/barnabas/main.go": `package main

import "os"

var version string

func main() { os.Stdout.WriteString("barnabas " + version + "\nfirst\n") }
`,
}

// machine is a user's machine with an empty cache, a clone of standIn, and a proxy that has standIn as v1.2.3.
type machine struct {
	*testing.T
	root string
	env  []string
}

func newMachine(t *testing.T) *machine {
	t.Parallel()
	root, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	m := &machine{T: t, root: root}
	t.Cleanup(func() { // the module cache is read-only
		filepath.WalkDir(root, func(path string, _ fs.DirEntry, _ error) error { return os.Chmod(path, 0o700) })
	})
	var archive bytes.Buffer
	zipped := zip.NewWriter(&archive)
	for name, content := range standIn {
		m.write("clone/"+name, content)
		if !strings.HasPrefix(name, "testbroker/") {
			w, _ := zipped.Create(rootModule + "@v1.2.3/" + name)
			w.Write([]byte(content))
		}
	}
	zipped.Close()
	m.write("proxy/"+rootModule+"/@v/v1.2.3.zip", archive.String())
	m.write("proxy/"+rootModule+"/@v/v1.2.3.mod", standIn["go.mod"])
	m.write("proxy/"+rootModule+"/@v/v1.2.3.info", `{"Version":"v1.2.3"}`)
	m.write("app/go.mod", "module example.com/app\n\ngo 1.20\n")
	m.write("goenv", "")
	goCache := m.run("app", "go", "env", "GOCACHE")
	m.write("home/.config/go/telemetry/mode", "off") // otherwise go starts a process that writes to HOME after the test
	for _, name := range []string{"go", "git"} {     // the PATH has nothing else, so that an installed barnabas does not disturb
		path, err := exec.LookPath(name)
		if err != nil {
			t.Fatal(err)
		}
		m.write("bin/"+name, fmt.Sprintf("#!/bin/sh\necho %s \"$1\" >> '%s'\nexec '%s' \"$@\"\n", name, m.path("calls"), path))
	}
	m.env = []string{"PATH=" + m.path("bin"), "HOME=" + m.path("home"), "GOCACHE=" + goCache, "GOENV=" + m.path("goenv"),
		"GOPROXY=file://" + m.path("proxy"), "GOSUMDB=off", "GOTOOLCHAIN=local"}
	return m
}

func (m *machine) path(name string) string { return filepath.Join(m.root, name) }

func (m *machine) write(name, content string) {
	m.Helper()
	if err := os.MkdirAll(filepath.Dir(m.path(name)), 0o755); err != nil {
		m.Fatal(err)
	}
	// A parallel test can start a process while the file is open. That process would inherit the descriptor for a moment, and
	// executing the file would fail with ETXTBSY. So another process writes the file.
	cmd := exec.Command("sh", "-c", `cat > "$0" && chmod +x "$0"`, m.path(name))
	cmd.Stdin = strings.NewReader(content)
	if out, err := cmd.CombinedOutput(); err != nil {
		m.Fatalf("%v: %s", err, out)
	}
}

func (m *machine) run(dir, name string, args ...string) string {
	m.Helper()
	cmd := exec.Command(name, args...)
	cmd.Dir, cmd.Env = m.path(dir), m.env
	out, err := cmd.CombinedOutput()
	if err != nil {
		m.Fatalf("%s %s: %v\n%s", name, args, err, out)
	}
	return strings.TrimSpace(string(out))
}

// calls returns how often a command, such as "go build", has run.
func (m *machine) calls(command string) int {
	calls, _ := os.ReadFile(m.path("calls"))
	return strings.Count(string(calls), command+"\n")
}

// install puts a program on the PATH that reports a version. It has the size of a real program, unless it is a shim.
func (m *machine) install(version string, isShim bool) {
	script := fmt.Sprintf("#!/bin/sh\necho barnabas \"$1\" >> '%s'\necho barnabas %s\nexit\n", m.path("calls"), version)
	if !isShim {
		script += strings.Repeat("\n", maxShimBytes)
	}
	m.write("bin/barnabas", script)
}

// finder is a test process that looks for the program.
type finder struct {
	*exec.Cmd
	path, messages strings.Builder
}

func (m *machine) startFinder(moduleDir string) *finder {
	m.Helper()
	self, err := os.Executable()
	if err != nil {
		m.Fatal(err)
	}
	f := &finder{Cmd: exec.Command(self)}
	f.Dir, f.Env, f.Stdout, f.Stderr = m.path("app"), append([]string{asFinder + "=" + moduleDir}, m.env...), &f.path, &f.messages
	f.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // keeps its messages off the terminal
	if err := f.Start(); err != nil {
		m.Fatal(err)
	}
	return f
}

func (m *machine) find(moduleDir string) (path, messages string) {
	m.Helper()
	f := m.startFinder(moduleDir)
	if err := f.Wait(); err != nil {
		m.Fatalf("%v\n%s", err, &f.messages)
	}
	return f.path.String(), f.messages.String()
}

// inModuleCache is where the compiler finds the published module.
const inModuleCache = "/go/pkg/mod/" + ownModule + "@v1.2.3"

func TestVariableNamesTheProgram(t *testing.T) {
	t.Setenv(variable, "/bin/sh")
	if path, err := Find(); path != "/bin/sh" || err != nil {
		t.Errorf("got %s, %v", path, err)
	}
	t.Setenv(variable, filepath.Join(t.TempDir(), "missing"))
	if path, err := Find(); err == nil || !strings.Contains(err.Error(), variable) {
		t.Errorf("got %s, %v", path, err)
	}
}

func TestProgramOnPathIsUsedIfItsVersionMatches(t *testing.T) {
	m := newMachine(t)
	for _, c := range []struct {
		version         string
		isShim, matches bool
		wantQuestions   int // in two processes
	}{
		{"1.2.3", false, true, 1},
		{"1.2.30", false, false, 1},
		{"v1.2.3", false, true, 1},
		{"1.2.3", true, true, 2},
		{"1.2.4", true, false, 2},
	} {
		m.install(c.version, c.isShim)
		before := m.calls("barnabas version")
		for i := 0; i < 2; i++ {
			if path, _ := m.find(inModuleCache); (path == m.path("bin/barnabas")) != c.matches {
				t.Errorf("%+v: the program is %s", c, path)
			}
		}
		if asked := m.calls("barnabas version") - before; asked != c.wantQuestions {
			t.Errorf("%+v: the program was asked %d times", c, asked)
		}
	}
}

func TestProgramOnPathMatchesACloneWithoutChanges(t *testing.T) {
	m := newMachine(t)
	m.run("clone", "git", "init", "--quiet")
	m.run("clone", "git", "add", ".")
	m.run("clone", "git", "-c", "user.name=a", "-c", "user.email=a@example.com", "commit", "--quiet", "--message", "one")
	m.run("clone", "git", "tag", "testbroker/v1.2.3")
	m.run("clone", "git", "tag", "v1.2.3")
	m.env = append(m.env, "GIT_DIR="+m.path("app/.git"), "GIT_INDEX_FILE="+m.path("app/index")) // as in a hook of the application
	m.install("1.2.3", false)
	if path, _ := m.find(m.path("clone/testbroker")); path != m.path("bin/barnabas") {
		t.Errorf("the program is %s", path)
	}
	m.write("clone/cmd/barnabas/main.go", standIn["cmd/barnabas/main.go"]+"\n")
	m.install("v1.2.3-dirty", false)
	if path, _ := m.find(m.path("clone/testbroker")); path == m.path("bin/barnabas") {
		t.Error("the program on the PATH is used for a changed clone")
	}
}

func TestBuildIgnoresTheApplication(t *testing.T) {
	m := newMachine(t)
	m.write("app/go.mod", "module example.com/app\n\nreplace "+rootModule+" => ./missing\n")
	m.write("go.work", "go 1.20\n\nuse ./app\n")
	m.write("goenv", "GOFLAGS=-modfile=missing.mod\nGOOS=plan9\nGO111MODULE=off\n")
	m.env = append(m.env, "GOFLAGS=-race -mod=vendor", "GOWORK="+m.path("go.work"), "GOEXPERIMENT=missing", "HOME="+m.path("app/home"))
	m.write("app/home/.config/go/telemetry/mode", "off")
	for moduleDir, version := range map[string]string{inModuleCache: "v1.2.3", m.path("clone/testbroker"): ""} {
		path, _ := m.find(moduleDir)
		if got := m.run("app", path); got != "barnabas "+version+"\nfirst" {
			t.Errorf("the program of %s prints %q", moduleDir, got)
		}
	}
	if entries, _ := os.ReadDir(m.path("app")); len(entries) != 2 {
		t.Errorf("the application has the files %v", entries)
	}
}

func TestParallelProcessesShareOneBuild(t *testing.T) {
	m := newMachine(t)
	var finders []*finder
	for i := 0; i < 4; i++ {
		finders = append(finders, m.startFinder(inModuleCache))
	}
	announced := 0
	for _, f := range finders {
		if err := f.Wait(); err != nil || f.path.String() != finders[0].path.String() {
			t.Errorf("got %s, %v\n%s", &f.path, err, &f.messages)
		}
		announced += strings.Count(f.messages.String(), "testbroker: building barnabas v1.2.3 into "+m.path("home"))
	}
	if _, messages := m.find(inModuleCache); messages != "" || announced != 1 || m.calls("go build") != 1 {
		t.Errorf("%d builds have run, and %d were announced; a later process prints %q", m.calls("go build"), announced, messages)
	}
}

func TestKilledBuildDoesNotBlockTheNext(t *testing.T) {
	m := newMachine(t)
	realGo, _ := os.ReadFile(m.path("bin/go"))
	m.write("bin/go", fmt.Sprintf("#!/bin/sh\necho go stuck >> '%s'\nexec /bin/sleep 60\n", m.path("calls")))
	stuck := m.startFinder(inModuleCache)
	for deadline := time.Now().Add(time.Minute); m.calls("go stuck") == 0 && time.Now().Before(deadline); {
		time.Sleep(10 * time.Millisecond)
	}
	stuck.Process.Kill()
	stuck.Wait()
	m.write("bin/go", string(realGo))
	path, _ := m.find(inModuleCache)
	if _, err := os.Stat(filepath.Join(filepath.Dir(path), "scratch")); err == nil {
		t.Error("the files of the killed build are left")
	}
}

func TestCloneIsBuiltAgainOnlyAfterAChange(t *testing.T) {
	m := newMachine(t)
	m.find(m.path("clone/testbroker"))
	for _, name := range []string{"docs/a.txt", "bin/barnabas", "cmd/barnabas/a_test.go", "cmd/barnabas/testdata/a"} {
		m.write("clone/"+name, "package main\n")
	}
	m.find(m.path("clone/testbroker"))
	if m.calls("go build") != 1 {
		t.Errorf("%d builds have run", m.calls("go build"))
	}
	m.write("clone/cmd/barnabas/main.go", strings.Replace(standIn["cmd/barnabas/main.go"], "first", "later", 1))
	if path, _ := m.find(m.path("clone/testbroker")); !strings.HasSuffix(m.run("app", path), "later") {
		t.Error("the program lacks the change")
	}
}

// With -trimpath, or in a vendor directory, the name of the module's directory does not say where the module has come from.
func TestTruncatedProgramIsBuiltAgain(t *testing.T) {
	m := newMachine(t)
	path, _ := m.find(m.path("clone/testbroker"))
	if err := os.Truncate(path, 1000); err != nil {
		t.Fatal(err)
	}
	if path, _ := m.find(m.path("clone/testbroker")); !strings.HasSuffix(m.run("app", path), "first") {
		t.Error("the program does not run")
	}
}

func TestProgramThatHangsHasNoVersion(t *testing.T) {
	path := filepath.Join(t.TempDir(), "barnabas")
	if err := os.WriteFile(path, []byte("#!/bin/sh\nexec sleep 3600\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	defer func(before time.Duration) { versionTimeout = before }(versionTimeout)
	versionTimeout = 100 * time.Millisecond
	if version := versionOf(path); version != "" {
		t.Errorf("the version is %q", version)
	}
}

func TestGoIsAskedForTheSource(t *testing.T) {
	m := newMachine(t)
	check := func(moduleDir, want string) {
		t.Helper()
		if path, _ := m.find(moduleDir); !strings.HasPrefix(filepath.Base(filepath.Dir(path)), want) {
			t.Errorf("the program for %s is %s, want that of %s", moduleDir, path, want)
		}
	}
	required := "module example.com/app\n\ngo 1.20\n\nrequire " + ownModule + " v1.2.3\n"
	m.write("app/app.go", "package app\n\nimport _ \""+ownModule+"\"\n")
	m.write("app/go.mod", required+"\nreplace "+ownModule+" => ../clone/testbroker\n")
	check(ownModule+"@v1.2.3", "clone")

	m.run("app", "go", "mod", "vendor")
	check(m.path("app/vendor/"+ownModule), "clone")

	m.write("app/go.mod", required)
	m.write("app/vendor/modules.txt", "# "+ownModule+" v1.2.3\n## explicit; go 1.20\n"+ownModule+"\n")
	check(m.path("app/vendor/"+ownModule), "v1.2.3")

	m.write("go.work", "go 1.20\n\nuse ./app\nuse ./clone/testbroker\n")
	check(ownModule, "clone")

	os.Remove(m.path("bin/go")) // a test binary that was copied to another machine
	check(ownModule+"@v1.2.3", "v1.2.3")
}

func TestErrorSaysWhatToInstall(t *testing.T) {
	m := newMachine(t)
	check := func(moduleDir string, want ...string) {
		t.Helper()
		f := m.startFinder(moduleDir)
		err := f.Wait()
		for _, text := range append(want, variable, releasesPage) {
			if err == nil || !strings.Contains(f.messages.String(), text) {
				t.Errorf("the error lacks %q: %v\n%s", text, err, &f.messages)
			}
		}
	}
	m.write("clone/go.mod", "module "+rootModule+"\n\ngo 1.999\n")
	check(m.path("clone/testbroker"), "requires go >= 1.999", "needs Go "+neededGo+" or newer")

	m.env = append(m.env, "GOPROXY=off")
	m.install("1.0.0", false)
	check(inModuleCache, "GOPROXY=off", "the network", "install barnabas v1.2.3", `its version, "1.0.0", does not match`)

	os.Remove(m.path("bin/go"))
	check(inModuleCache, `"go": executable file not found`, "needs Go")
	check(ownModule+"@"+placeholderVersion, "cannot determine which version")

	m.env = append(m.env, "HOME=")
	check(inModuleCache, "$HOME", "a cache directory")
}

func TestConstantsDescribeThisRepository(t *testing.T) {
	const root = "../../.."
	mod, err := os.ReadFile(root + "/go.mod")
	if err != nil || !isClone(root) || !strings.Contains(string(mod), "\ngo "+neededGo+".") {
		t.Errorf("go.mod does not begin with %s, or needs another Go than %s: %v", rootModule, neededGo, err)
	}
	if bytes.Contains(mod, []byte("\nreplace ")) {
		t.Error("go.mod replaces a module, perhaps with a directory that the published module lacks")
	}
	cmd := exec.Command("go", "list", "-deps", "./cmd/barnabas")
	cmd.Dir = root
	packages, err := output(cmd)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range strings.Fields(string(packages)) {
		name, isOurs := strings.CutPrefix(name, rootModule+"/")
		if folder, _, _ := strings.Cut(name, "/"); isOurs && !inProgram[folder] {
			t.Errorf("a change of %s would not build the program again; add %s to inProgram", name, folder)
		}
	}
}

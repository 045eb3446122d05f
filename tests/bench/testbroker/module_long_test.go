//go:build long && peers && linux

package testbroker

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

const (
	rootModule = "github.com/barnabas-broker/barnabas"

	maxBuildRatio = 0.03 // of the CPU time that the import of brokertest adds
	maxStartRatio = 1.5  // of the time that the program alone takes
	startRounds   = 41
)

// application is a module that can import both test brokers. It has a build cache of its own, and builds with Go's default flags.
type application struct {
	*testing.T
	root, dir string
	env       []string
}

func newApplication(t *testing.T) application {
	root, err := filepath.Abs("../../..")
	if err != nil {
		t.Fatal(err)
	}
	a := application{T: t, root: root, dir: t.TempDir(),
		env: []string{"GOCACHE=" + t.TempDir(), "GOFLAGS=-mod=mod -buildvcs=false", "GOWORK=off", "CGO_ENABLED=0"}}
	a.run(nil, "cp", root+"/go.mod", root+"/go.sum", ".")
	a.run(nil, "go", "mod", "edit", "-module=example.com/app", "-require="+rootModule+"@v0.0.0", "-replace="+rootModule+"="+root,
		"-require="+rootModule+"/testbroker@v0.0.0", "-replace="+rootModule+"/testbroker="+root+"/testbroker")
	return a
}

// run runs a command in the module, and returns its output and the CPU time of all its processes.
func (a application) run(env []string, name string, args ...string) (string, time.Duration) {
	a.Helper()
	var stderr strings.Builder
	cmd := exec.Command(name, args...)
	cmd.Dir, cmd.Env, cmd.Stderr = a.dir, append(os.Environ(), env...), &stderr
	out, err := cmd.Output()
	if err != nil {
		a.Fatalf("%s %s: %v\n%s%s", name, args, err, out, &stderr)
	}
	return strings.TrimSpace(string(out)), cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
}

// buildTest compiles a test that uses net/http and encoding/json, and returns the CPU time of the build. If pkg is not empty, the
// test also starts a broker with that package.
func (a application) buildTest(name, pkg string) time.Duration {
	a.Helper()
	imported, start := "", ""
	if pkg != "" {
		imported, start = strconv.Quote(rootModule+"/"+pkg), pkg+".Start(t)"
	}
	source := fmt.Sprintf(`package app

import ("encoding/json"; "net/http"; "testing"; %s)

func Test%s(t *testing.T) {
	response, _ := http.Get("http://localhost")
	json.NewDecoder(response.Body).Decode(new(any))
	%s
}`, imported, name, start)
	if err := os.WriteFile(a.dir+"/app_test.go", []byte(source), 0o644); err != nil {
		a.Fatal(err)
	}
	_, cpu := a.run(a.env, "go", "test", "-c", "-vet=off", "-o", name)
	return cpu
}

// TestCostOfTheGoModule measures what an application pays for the module testbroker: in a cold build, and at each start.
func TestCostOfTheGoModule(t *testing.T) {
	a := newApplication(t)

	// A cold build with an import compiles what a cold build without it does, and more. So the common part is compiled once, and
	// each later build shows what its import adds. Separate cold builds would differ more by chance than by the import of testbroker.
	cold := a.buildTest("Cold", "")
	again := a.buildTest("Again", "")
	module := a.buildTest("Module", "testbroker") - again
	inProcess := a.buildTest("InProcess", "brokertest") - again
	ratio := module.Seconds() / inProcess.Seconds()
	t.Logf("a cold build takes %.1f s of CPU time; testbroker adds %.2f s, and brokertest %.1f s: %.4f", cold.Seconds(), module.Seconds(),
		inProcess.Seconds(), ratio)
	if ratio > maxBuildRatio {
		t.Errorf("the goal is %v", maxBuildRatio)
	}
	a.compareStarts()
}

// compareStarts measures the time from a start to the first acknowledged record, for each way in which the module finds the program.
// Each round has a new process, because only the first start of a process has to look for the program.
func (a application) compareStarts() {
	if err := os.CopyFS(a.dir+"/start", os.DirFS("testdata/start")); err != nil {
		a.Fatal(err)
	}
	a.run(a.env, "go", "build", "-o", "cloned", "./start")

	// The module takes its version from the name of its directory, as in the module cache.
	published := a.TempDir() + "/testbroker@v1.2.3"
	if err := os.CopyFS(published, os.DirFS(a.root+"/testbroker")); err != nil {
		a.Fatal(err)
	}
	a.run(nil, "sed", "-i", "s|"+a.root+"/testbroker|"+published+"|", "go.mod")
	a.run(a.env, "go", "build", "-o", "published", "./start")

	bin := a.TempDir()
	program := bin + "/barnabas"
	a.run([]string{"CGO_ENABLED=0"}, "go", "build", "-C", a.root, "-trimpath", "-ldflags=-s -w -X main.version=1.2.3", "-o", program, "./cmd/barnabas")
	goCache, _ := a.run(nil, "go", "env", "GOCACHE")
	common := []string{"XDG_CACHE_HOME=" + a.TempDir(), "GOCACHE=" + goCache, "BARNABAS_PROGRAM="}
	sides := []struct {
		name, command string
		env           []string
		first, second []time.Duration
	}{
		{name: "the program alone", command: "./cloned", env: []string{"ALONE=" + program}},
		{name: "by the variable", command: "./cloned", env: []string{"BARNABAS_PROGRAM=" + program}},
		{name: "on the PATH", command: "./published", env: []string{"PATH=" + bin}},
		{name: "built from a clone", command: "./cloned"},
	}
	for round := range startRounds {
		for turn := range sides {
			side := &sides[(round+turn)%len(sides)]
			out, _ := a.run(slices.Concat(common, side.env), side.command)
			var first, second time.Duration
			if _, err := fmt.Sscan(out, &first, &second); err != nil {
				a.Fatal(err, out)
			}
			side.first, side.second = append(side.first, first), append(side.second, second)
		}
	}
	median := func(all []time.Duration) float64 { return (&samples{wall: all}).median().Seconds() * 1000 }
	for _, side := range sides {
		first, second := median(side.first)/median(sides[0].first), median(side.second)/median(sides[0].second)
		a.Logf("%-18s first start %.1f ms (%.2f times), second %.1f ms (%.2f times)", side.name, median(side.first), first, median(side.second), second)
		if max(first, second) > maxStartRatio {
			a.Errorf("the goal is %v times", maxStartRatio)
		}
	}
}

//go:build long

package tests

import (
	"bytes"
	"cmp"
	"flag"
	"go/ast"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"
)

// totalFuzzTime is what all targets share equally, unless -fuzz.time is set.
const totalFuzzTime = 130 * time.Minute

var (
	fuzzTime    = flag.Duration("fuzz.time", 0, "time for each fuzz target; by default all targets share "+totalFuzzTime.String())
	fuzzWorkers = flag.Int("fuzz.workers", runtime.GOMAXPROCS(0), "number of inputs that run at once")
)

type fuzzTarget struct {
	pkg  string // relative to the root
	name string
}

// TestFuzzTargets fuzzes each target of the repository in a subtest, such as protocol/FuzzValidate. A panic fails a target,
// and so does an input that costs more than package fuzzcost allows. The input is then saved in the package's testdata/fuzz.
func TestFuzzTargets(t *testing.T) {
	var targets []fuzzTarget
	for _, s := range sources(t) {
		for _, declaration := range s.file.Decls {
			if f, ok := declaration.(*ast.FuncDecl); ok && s.isTest() && f.Recv == nil && strings.HasPrefix(f.Name.Name, "Fuzz") {
				targets = append(targets, fuzzTarget{pkg: s.pkg(), name: f.Name.Name})
			}
		}
	}
	if len(targets) == 0 {
		t.Fatal("found no fuzz target")
	}
	each := cmp.Or(*fuzzTime, totalFuzzTime/time.Duration(len(targets)))
	for _, target := range targets {
		t.Run(target.pkg+"/"+target.name, func(t *testing.T) { target.fuzz(t, each) })
	}
}

func (f fuzzTarget) fuzz(t *testing.T, duration time.Duration) {
	const maxAttempts = 3
	for attempt := 1; ; attempt++ {
		cmd := exec.CommandContext(t.Context(), "go", "test", "-run", "^$", "-fuzz", "^"+f.name+"$",
			"-fuzztime", duration.String(), "-fuzzminimizetime", "10s", "-parallel", strconv.Itoa(*fuzzWorkers))
		cmd.Dir = filepath.Join("..", f.pkg)
		out, err := cmd.CombinedOutput()
		if err == nil {
			lastProgress := bytes.LastIndex(out, []byte("fuzz: elapsed"))
			if lastProgress < 0 {
				t.Fatalf("the target has not run:\n%s", out)
			}
			t.Logf("%s", out[lastProgress:])
			return
		}
		if attempt == maxAttempts || !isEngineTimeout(out) {
			t.Fatalf("%v\n%s", err, out)
		}
		t.Log("the fuzzing engine failed at its own deadline; running the target again")
	}
}

// isEngineTimeout reports whether the fuzzing engine has mistaken the end of its time for a failure of the target, as it
// sometimes does. It saves no input then.
func isEngineTimeout(out []byte) bool {
	return regexp.MustCompile(`(?m)^ *context deadline exceeded$`).Match(out) && !bytes.Contains(out, []byte("Failing input written"))
}

package cluster

import (
	"errors"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// logTailBytes is how much of each node's log a failed test shows.
const logTailBytes = 6000

// Start returns a cluster of [NewForTest] whose nodes run and whose brokers are all known.
func Start(t testing.TB, options Options) *Cluster {
	t.Helper()
	c := NewForTest(t, options)
	check(t, c.StartAll())
	check(t, c.Connect())
	return c
}

// NewForTest is [New] for a test, whose directory and output are the defaults of Dir and Log. The cluster is closed when the
// test ends. A test that has failed shows the end of each node's log.
func NewForTest(t testing.TB, options Options) *Cluster {
	t.Helper()
	if options.Dir == "" {
		options.Dir = t.TempDir()
	}
	if options.Log == nil {
		options.Log = t.Output()
	}
	c, err := New(options)
	check(t, err)
	t.Cleanup(func() {
		c.Close()
		if !t.Failed() {
			return
		}
		for _, n := range c.nodes {
			if text, err := os.ReadFile(filepath.Join(n.Dir, "broker.log")); err == nil {
				t.Logf("the log of %s in %s ends with:\n%s", n.Kind, n.Dir, text[max(0, len(text)-logTailBytes):])
			}
		}
	})
	return c
}

func check(t testing.TB, err error) {
	t.Helper()
	if errors.Is(err, peers.ErrNoMicromamba) {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// KeptDir returns a temporary directory that is kept if the test fails, or always.
func KeptDir(t testing.TB, always bool) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "barnabas-faults-")
	check(t, err)
	t.Cleanup(func() {
		if always || t.Failed() {
			t.Logf("data and logs are kept in %s", dir)
		} else if err := os.RemoveAll(dir); err != nil {
			t.Log(err)
		}
	})
	return dir
}

// insideVariable is set in the environment of a test that runs in namespaces.
const insideVariable = "BARNABAS_CLUSTER_INSIDE"

// RanInNamespaces keeps the mounts and devices of Options.Machines and Options.FileSystems off the host. If the options have one
// of these, it runs the test again in a process with namespaces of its own, takes over the result, and reports true: the caller
// must then return. In that process it reports false. Without root it skips the test.
func RanInNamespaces(t testing.TB, options Options) bool {
	t.Helper()
	if (!options.Machines && !options.FileSystems) || os.Getenv(insideVariable) != "" {
		return false
	}
	if os.Geteuid() != 0 {
		t.Skip("networks and file systems for the nodes need root")
	}
	program := install(t, options)
	self, err := os.Executable()
	check(t, err)
	args := []string{"--mount", "--pid", "--fork", "--kill-child", "--mount-proc", "--propagation", "private"}
	if options.Machines {
		args = append(args, "--net")
	}
	args = append(args, self, "-test.v", "-test.run=^"+strings.ReplaceAll(regexp.QuoteMeta(t.Name()), "/", "$/^")+"$")
	flag.Visit(func(f *flag.Flag) {
		if !strings.HasPrefix(f.Name, "test.") {
			args = append(args, "-"+f.Name+"="+f.Value.String())
		}
	})
	cmd := exec.CommandContext(t.Context(), "unshare", args...)
	cmd.Env = append(os.Environ(), insideVariable+"=1", "BARNABAS_PROGRAM="+program)
	cmd.Stdout = t.Output()
	cmd.Stderr = cmd.Stdout
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	check(t, cmd.Run())
	return true
}

// install installs what a cluster needs, because a new network reaches no registry. It returns the program of this tree.
func install(t testing.TB, options Options) string {
	t.Helper()
	cache, err := peers.OpenCache(t.Output())
	check(t, err)
	for _, kind := range append([]peers.Kind{options.ControllerKind}, options.Kinds...) {
		check(t, cache.ForLongRun(kind, new(peers.BrokerOptions)))
	}
	if options.Tiering > 0 {
		check(t, installStore(cache))
	}
	program, err := cache.Barnabas()
	check(t, err)
	return program
}

package cluster

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
	"github.com/barnabas-broker/barnabas/tests/internal/netns"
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

// RanInNamespaces keeps the mounts and devices of Options.Machines and Options.FileSystems off the host. If the options have one
// of these, it runs the test again in a process with namespaces of its own, takes over the result, and reports true: the caller
// must then return. In that process it reports false. Without root it skips the test.
func RanInNamespaces(t testing.TB, options Options) bool {
	t.Helper()
	if (!options.Machines && !options.FileSystems) || netns.HasOwnMounts() {
		return false
	}
	if os.Geteuid() != 0 {
		t.Skip("networks and file systems for the nodes need root")
	}
	t.Setenv("BARNABAS_PROGRAM", install(t, options))
	check(t, netns.RerunTest(t, netns.Options{OwnMounts: true, HostNetwork: !options.Machines}))
	return true
}

// install installs what a cluster needs, because a new network reaches no registry. It returns the program of this tree.
func install(t testing.TB, options Options) string {
	t.Helper()
	cache := peers.CacheFor(t)
	for _, kind := range append([]peers.Kind{options.ControllerKind}, options.Kinds...) {
		check(t, cache.ForLongRun(kind, new(peers.BrokerOptions)))
	}
	if options.ZooKeeper { // its jars come with that broker
		check(t, cache.ForLongRun(peers.Apache39OverZK, new(peers.BrokerOptions)))
	}
	if options.XFS {
		check(t, tools.Install(t.Output(), "mkfs.xfs"))
	}
	if options.Tiering > 0 {
		check(t, installStore(cache))
	}
	program, err := cache.Barnabas()
	check(t, err)
	return program
}

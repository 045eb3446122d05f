//go:build peers

package zookeeper_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// The last broker of an ISR comes back with an empty disk. It does not start until another replica leads, or the operator
// gives the records up.
func TestLastReplicaInSyncDoesNotStartOnAnEmptyDisk(t *testing.T) {
	t.Parallel()
	c := startCluster(t, nil, peers.Barnabas, peers.Barnabas)
	c.CreateTopic("orders", []int32{1, 2})
	c.Produce("orders", 1, "at first")
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	one, two := c.Brokers[1], c.Brokers[2]
	must(two.Stop(time.Minute))
	c.WaitForISR("orders", 1, 1)
	one.Kill()
	startOnEmptyDisk(t, one)
	must(two.Start())
	program := c.Cluster.Program
	testkit.Eventually(t, "the election of broker 2", func() bool {
		_ = exec.Command(program, "cluster", "elect", "orders", "--unclean", "--execute", "-b", two.Addr).Run() // it fails until there is a controller
		p, ok := c.Partition("orders", 0)
		return ok && p.Leader == 2
	}, testkit.Within(2*time.Minute), testkit.Every(100*time.Millisecond))
	must(one.Start())
	c.WaitForISR("orders", 1, 1, 2)
	c.CheckRecords("orders")

	must(one.Stop(time.Minute))
	must(two.Stop(time.Minute))
	must(exec.Command("sh", "-c", startOnEmptyDisk(t, two)).Run())
	must(two.Start())
}

// A broker with two disks gets a new one in place of the disk that had the only in-sync replica of a partition.
func TestLastReplicaInSyncDoesNotStartWithOneEmptyDisk(t *testing.T) {
	t.Parallel()
	c := startCluster(t, nil, peers.Barnabas, peers.Barnabas)
	c.CreateTopic("orders", []int32{1, 2})
	c.Produce("orders", 1, "at first")
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	one, two := c.Brokers[1], c.Brokers[2]
	must(two.Stop(time.Minute))
	c.WaitForISR("orders", 1, 1)
	must(one.Stop(time.Minute))

	// Adding a disk does not prevent the start.
	path := filepath.Join(one.Options.Dir, "server.properties")
	settings, err := os.ReadFile(path)
	must(err)
	must(os.WriteFile(path, fmt.Appendf(settings, "\nlog.dirs=%s,%s\n", t.TempDir(), one.DataDir), 0o600))
	must(one.Start())
	c.WaitForISR("orders", 1, 1)
	must(one.Stop(time.Minute))

	must(exec.Command("sh", "-c", startOnEmptyDisk(t, one)).Run())
	must(one.Start())
}

// The directory with the only in-sync replica of a partition is removed from log.dirs.
func TestLastReplicaInSyncDoesNotStartWithoutItsDirectory(t *testing.T) {
	t.Parallel()
	c := startCluster(t, nil, peers.Barnabas, peers.Barnabas)
	c.CreateTopic("orders", []int32{1, 2})
	c.Produce("orders", 1, "at first")
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	one, two := c.Brokers[1], c.Brokers[2]
	must(two.Stop(time.Minute))
	c.WaitForISR("orders", 1, 1)
	must(one.Stop(time.Minute))
	path, added := filepath.Join(one.Options.Dir, "server.properties"), t.TempDir()
	settings, err := os.ReadFile(path)
	must(err)
	must(os.WriteFile(path, fmt.Appendf(settings, "\nlog.dirs=%s,%s\n", added, one.DataDir), 0o600))
	must(one.Start())
	must(one.Stop(time.Minute))

	must(os.WriteFile(path, fmt.Appendf(settings, "\nlog.dirs=%s\n", added), 0o600))
	must(exec.Command("sh", "-c", startOnEmptyDisk(t, one)).Run())
	must(one.Start())
}

// startOnEmptyDisk empties a broker's DataDir, and expects its start to fail. It returns the command that the log names.
func startOnEmptyDisk(t *testing.T, b *cluster.Node) string {
	t.Helper()
	if err := errors.Join(os.RemoveAll(b.DataDir), os.WriteFile(b.LogPath, nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	if err := b.StartOnly(); err != nil {
		t.Fatal(err)
	}
	select {
	case <-b.Done():
	case <-time.After(time.Minute):
		t.Fatal("the broker runs on an empty disk")
	}
	log, err := os.ReadFile(b.LogPath)
	_, words, ok := strings.Cut(string(log), "a data directory is new")
	if !ok {
		t.Fatalf("%v: %s", err, log)
	}
	return regexp.MustCompile(`\(echo .*meta\.properties|rm .*dir-count`).FindString(words)
}

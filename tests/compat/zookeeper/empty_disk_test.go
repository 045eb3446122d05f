//go:build peers

package zookeeper_test

import (
	"io"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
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
			t.Fatal(err, c.Logs())
		}
	}
	one, two := c.Brokers[1], c.Brokers[2]
	// refused starts a broker on an empty disk, and returns the command that its log names.
	refused := func(b *peers.Broker) string {
		t.Helper()
		must(os.RemoveAll(b.DataDir))
		must(os.WriteFile(b.LogPath, nil, 0o600))
		must(b.StartOnly())
		select {
		case <-b.Done():
		case <-time.After(time.Minute):
			t.Fatal("the broker runs on an empty disk")
		}
		log, err := os.ReadFile(b.LogPath)
		must(err)
		_, words, ok := strings.Cut(string(log), "the data directories are empty")
		if !ok {
			t.Fatalf("%s", log)
		}
		return regexp.MustCompile(`\(echo .*meta\.properties`).FindString(words)
	}
	must(two.Stop(time.Minute))
	c.WaitForISR("orders", 1, 1)
	one.Kill()
	refused(one)
	must(two.Start())
	cache, err := peers.OpenCache(io.Discard)
	must(err)
	program, err := cache.Barnabas()
	must(err)
	waitUntil(t, "the election of broker 2", func() bool {
		_ = exec.Command(program, "cluster", "elect", "orders", "--unclean", "--execute", "-b", two.Addr).Run() // it fails until there is a controller
		p, ok := c.Partition("orders", 0)
		return ok && p.Leader == 2
	})
	must(one.Start())
	c.WaitForISR("orders", 1, 1, 2)
	c.CheckRecords("orders")

	must(one.Stop(time.Minute))
	must(two.Stop(time.Minute))
	must(exec.Command("sh", "-c", refused(two)).Run())
	must(two.Start())
}

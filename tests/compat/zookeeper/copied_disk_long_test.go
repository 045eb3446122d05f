//go:build long

package zookeeper_test

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// A machine is started from a snapshot of a running broker, with the same id and another address. Later the broker's znode is
// replaced by hand.
func TestCopyOfADiskDoesNotDisplaceItsBroker(t *testing.T) {
	t.Parallel()
	admin := peers.HoldAddress(t)
	c := startCluster(t, map[string]string{"zookeeper.session.timeout.ms": "4000", "barnabas.admin.listener": admin}, peers.Barnabas)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	running, dir := c.Brokers[1], t.TempDir()
	c.CreateTopic("orders", []int32{1})
	c.Produce("orders", 1, "before the snapshot")
	must(running.Signal(syscall.SIGSTOP))
	must(exec.Command("cp", "-a", running.DataDir, filepath.Join(dir, "data")).Run())
	must(running.Signal(syscall.SIGCONT))
	c.Produce("orders", 1, "after the snapshot")

	settings := fmt.Sprintf("broker.id=1\nlisteners=PLAINTEXT://%s\nlog.dirs=%s/data\nzookeeper.connect=%s/kafka\nzookeeper.session.timeout.ms=4000\n"+
		"barnabas.admin.listener=\n", peers.HoldAddress(t), dir, c.Cluster.ZooKeeperAddress())
	must(os.WriteFile(filepath.Join(dir, "server.properties"), []byte(settings), 0o600))
	second := exec.CommandContext(t.Context(), c.Cluster.Program, "start", filepath.Join(dir, "server.properties"))
	limit := time.AfterFunc(time.Minute, func() { second.Process.Kill() })
	out, _ := second.CombinedOutput()
	limit.Stop()
	if code := second.ProcessState.ExitCode(); code != 78 || !strings.Contains(string(out), "broker 1 is already running at "+running.Addr) {
		t.Fatalf("the copy exits with %d:\n%s", code, out)
	}
	c.CheckRecords("orders")

	waitForProbe := func(want string) {
		t.Helper()
		testkit.Eventually(t, "/readyz to say "+want, func() bool {
			resp, err := http.Get("http://" + admin + "/readyz")
			must(err)
			defer resp.Body.Close()
			text, _ := io.ReadAll(resp.Body)
			return strings.HasPrefix(string(text), want) && (resp.StatusCode == http.StatusOK) == (want == "ok")
		}, testkit.Within(cluster.WaitTimeout))
	}
	waitForProbe("ok")
	conn, _, err := zk.Connect([]string{c.Cluster.ZooKeeperAddress()}, time.Minute, zk.WithLogInfo(false))
	must(err)
	defer conn.Close()
	const path = "/kafka/brokers/ids/1"
	_, err = conn.Multi(&zk.DeleteRequest{Path: path, Version: -1}, &zk.CreateRequest{Path: path, Acl: zk.WorldACL(zk.PermAll)})
	must(err)
	waitForProbe("this broker has lost its registration in ZooKeeper")
	must(conn.Delete(path, -1))
	waitForProbe("ok")
	c.Produce("orders", 1, "registered again")
	c.CheckRecords("orders")
}

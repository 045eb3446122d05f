package cli_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/config"
)

func TestPlanForZooKeeperAlsoHoldsForLaterNodes(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, []byte("content"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, flags := range [][]string{{"--secure=false"}, {"--secure"}, {"--secure", "--zookeeper-ca", file, "--zookeeper-login", file}} {
		dir := filepath.Join(t.TempDir(), "cluster")
		plan(t, 2, append(flags, "--hosts", "a", "--zookeeper", "zk:2181", "--out", dir)...)
		plan(t, 0, append(flags, "--hosts", "a,b,c", "--zookeeper", "zk:2181/kafka", "--out", dir)...)
		plan(t, 1, "--hosts", "d", "--zookeeper", "zk:2181/other", "--out", dir)
		out := plan(t, 0, "--hosts", "d", "--out", dir)
		c, notes, err := config.Check(config.Options{File: dir + "/d/server.properties", SecureListeners: true})
		if err != nil {
			t.Fatal(err)
		}
		for _, n := range notes {
			if n.Warn() {
				t.Errorf("%s: %s", flags, n)
			}
		}
		if z := c.Broker().ZooKeeper; z.Connect != "zk:2181/kafka" || z.SetACL != c.IsStrict() || c.IsSet("process.roles") {
			t.Errorf("%s: %+v", flags, z)
		}
		if got := strings.Join(c.Broker().Group.RebalanceProtocols, ","); got != "classic,consumer,streams" {
			t.Errorf("%s: a new cluster gets the groups %s", flags, got)
		}
		copies, _ := filepath.Glob(dir + "/d/zookeeper*")
		if hasLogin := len(flags) > 1; (len(copies) == 3) != hasLogin || strings.Contains(out, "KAFKA_OPTS") != hasLogin {
			t.Errorf("%s: %s\n%s", flags, copies, out)
		}
	}
}

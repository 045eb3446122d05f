//go:build peers

package deploy_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// sites is two clusters that one Prometheus watches, under one job. West has three nodes. East has one, with an object
// store, a tenant, and a mirror of the topic orders of west.
type sites struct {
	t            *testing.T
	dir, program string
	west         [3]node
	east         node
	prometheus   string // address
}

type node struct {
	address, admin string
	process        *os.Process
}

func startSites(t *testing.T) *sites {
	s := &sites{t: t, dir: t.TempDir()}
	run(t, "dpkg-deb", "-x", packageOf(t, "deb", newVersion), s.dir)
	s.program = filepath.Join(s.dir, "usr/bin/barnabas")
	controllers := []string{peers.HoldAddress(t), peers.HoldAddress(t), peers.HoldAddress(t)}
	for i := range s.west {
		address := peers.HoldAddress(t)
		s.west[i] = s.startNode(address, fmt.Sprint("node.id=", i+1), "process.roles=broker,controller",
			"listeners=PLAINTEXT://"+address+",CONTROLLER://"+controllers[i], "controller.listener.names=CONTROLLER",
			fmt.Sprintf("controller.quorum.voters=1@%s,2@%s,3@%s", controllers[0], controllers[1], controllers[2]),
			"offsets.topic.num.partitions=3", "barnabas.cluster.secret=0123456789abcdef0123456789abcdef")
	}
	address := peers.HoldAddress(t)
	s.east = s.startNode(address, "listeners=PLAINTEXT://"+address, "barnabas.remote.storage.url=file://"+t.TempDir())
	s.command(s.west[0], "cluster", "status", "--brokers", "3", "--wait", "2m")
	s.command(s.east, "cluster", "status", "--wait", "2m")
	s.command(s.west[0], "topic", "create", "orders", "-p", "3", "-r", "3")
	s.command(s.east, "config", "set", "cluster", "barnabas.tenant.rules=shop. max.topics=10 max.partitions=20 max.stored.bytes=100MB")
	s.command(s.east, "mirror", "create", "west", "orders", "--from", s.west[0].address, "--execute")
	return s
}

func (s *sites) startNode(address string, settings ...string) node {
	dir, n := s.t.TempDir(), node{address: address, admin: peers.HoldAddress(s.t)}
	file := filepath.Join(dir, "server.properties")
	settings = append(settings, "log.dirs="+filepath.Join(dir, "data"), "barnabas.admin.listener="+n.admin)
	if err := os.WriteFile(file, []byte(strings.Join(settings, "\n")), 0o600); err != nil {
		s.t.Fatal(err)
	}
	n.process = start(s.t, dir, s.program, "start", file)
	waitForPort(s.t, n.admin, filepath.Join(dir, "barnabas.log"))
	return n
}

func (s *sites) command(n node, args ...string) {
	s.t.Helper()
	run(s.t, s.program, append(args, "--bootstrap-server", n.address)...)
}

func (s *sites) startPrometheus() {
	rules, err := filepath.Abs("monitoring")
	if err != nil {
		s.t.Fatal(err)
	}
	config := fmt.Sprintf(`global: {scrape_interval: 1s, evaluation_interval: 1s}
rule_files: [%[1]s/barnabas-rules.yaml, %[1]s/cruise-control-rules.yaml]
scrape_configs:
- job_name: barnabas
  static_configs: [{targets: [%q, %q, %q, %q]}]
`, rules, s.west[0].admin, s.west[1].admin, s.west[2].admin, s.east.admin)
	file := filepath.Join(s.dir, "prometheus.yml")
	if err := os.WriteFile(file, []byte(config), 0o644); err != nil {
		s.t.Fatal(err)
	}
	s.prometheus = peers.HoldAddress(s.t)
	start(s.t, s.dir, "prometheus", "--config.file="+file, "--storage.tsdb.path="+filepath.Join(s.dir, "tsdb"), "--web.listen-address="+s.prometheus)
}

// ask calls the API of Prometheus.
func (s *sites) ask(path string, response any) error {
	resp, err := http.Get("http://" + s.prometheus + "/api/v1/" + path)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	return json.NewDecoder(resp.Body).Decode(response)
}

// await waits until an expression has series, and returns the labels of each.
func (s *sites) await(expr string) (series []map[string]string) {
	s.t.Helper()
	s.waitForPrometheus(func() error {
		var response struct {
			Error string
			Data  struct {
				Result []struct{ Metric map[string]string }
			}
		}
		if err := s.ask("query?query="+url.QueryEscape(expr), &response); err != nil {
			return err
		}
		for _, r := range response.Data.Result {
			series = append(series, r.Metric)
		}
		if len(series) == 0 {
			return fmt.Errorf("nothing to show for %s %s", expr, response.Error)
		}
		return nil
	})
	return series
}

// waitForPrometheus waits until a check of Prometheus passes, and shows its log after a timeout. Prometheus reads and evaluates
// once a second, and a rate needs two readings.
func (s *sites) waitForPrometheus(check func() error) {
	s.t.Helper()
	if err := testkit.Poll(s.t.Context(), "Prometheus", check, testkit.Within(2*time.Minute), testkit.Every(200*time.Millisecond)); err != nil {
		log, _ := os.ReadFile(filepath.Join(s.dir, "prometheus.log"))
		s.t.Fatalf("%v\n%s", err, log)
	}
}

// clusterOf returns the label cluster_id of a node.
func (s *sites) clusterOf(n node) string {
	s.t.Helper()
	return s.await(fmt.Sprintf("barnabas_cluster_info{instance=%q}", n.admin))[0]["cluster_id"]
}

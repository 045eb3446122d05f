//go:build long

package oncall

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// healthy begins each client id, group and topic that no incident may name.
const healthy = "shop-"

const password = "secret-of-the-test"

// scene is three brokers, with healthy clients of each library.
type scene struct {
	*cluster.Cluster
	t         *testing.T
	libraries []library
	services  []service

	hasSlowBroker bool
}

// library is the process that runs the clients of one library.
type library struct {
	t        *testing.T
	name     string
	commands io.Writer
}

// service is a topic with six producers, and a group of the same name with four members.
type service struct {
	library
	topic, role, protocol string
}

const membersOfService = 4

// startBrokers starts a scene without clients.
func startBrokers(t *testing.T, configure func(*cluster.Node, *peers.BrokerOptions) error) *scene {
	t.Setenv("STATE_DIR", t.TempDir())
	t.Setenv("PASSWORD", password)
	s := &scene{t: t, Cluster: cluster.Start(t, cluster.Options{Brokers: 3, SparePorts: 2, Configure: configure})}
	s.run("user create apps --mechanism SCRAM-SHA-256 --iterations 4096 --password-env PASSWORD")
	return s
}

func (s *scene) startPython() {
	pythonPath, err := peers.CacheFor(s.t).Librdkafka()
	s.must(err)
	s.t.Setenv("PYTHONPATH", pythonPath)
	s.startLibrary("python", "python3", "testdata/applications.py")
}

// startScene starts so many services for each library.
func startScene(t *testing.T, services int) *scene {
	s := startBrokers(t, configure)
	classPath, err := peers.CacheFor(t).JavaStreams("4.4.0", "tests/faults/oncall/testdata/Applications.java")
	s.must(err)
	s.startLibrary("java", "java", "-Xmx1g", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Dorg.slf4j.simpleLogger.defaultLogLevel=off",
		"-cp", classPath, "Applications")
	s.startPython()
	for _, l := range s.libraries {
		for i := range services {
			v := service{library: l, topic: fmt.Sprint(healthy, l.name, "-", i), role: "consume", protocol: []string{"classic", "consumer"}[i%2]}
			if i == 0 {
				v.role = "work"
			}
			s.must(s.CreateTopic(v.topic, membersOfService, nil))
			s.services = append(s.services, v)
		}
	}
	for _, v := range s.services {
		for i, role := range []string{"produce", "produce", "produce", "produce", "produce", "transact"} {
			v.send(role, fmt.Sprint(v.topic, "-writer-", i), v.topic, v.topic, "-")
		}
		for i := range membersOfService {
			v.startMember(i)
		}
		// On a small machine, the logins of all clients at once would time out.
		testkit.Eventually(t, "the clients of "+v.topic, func() bool { return strings.Count(s.run("client list "+v.topic), v.topic) == 10 },
			testkit.Within(5*time.Minute), testkit.Every(time.Second))
	}
	return s
}

// configure adds a listener with SCRAM for the applications, and the console.
func configure(n *cluster.Node, o *peers.BrokerOptions) error {
	o.Unset = append(o.Unset, "group.initial.rebalance.delay.ms")
	for _, topic := range []string{"offsets.topic", "transaction.state.log", "share.coordinator.state.topic"} {
		o.Config[topic+".replication.factor"] = "3"
	}
	o.Config["min.insync.replicas"] = "2"
	o.Config["listeners"] += ",CLIENTS://" + n.SpareAddress(0)
	o.Config["advertised.listeners"] += ",CLIENTS://" + n.SpareAddress(0)
	o.Config["listener.security.protocol.map"] += ",CLIENTS:SASL_PLAINTEXT"
	o.Config["sasl.enabled.mechanisms"] = "SCRAM-SHA-256"
	o.Config["listener.name.clients.scram-sha-256.sasl.jaas.config"] = "org.apache.kafka.common.security.scram.ScramLoginModule required;"
	o.Config["barnabas.console.listener"] = "HTTP://" + n.SpareAddress(1)
	o.Config["listener.name.console.barnabas.sasl.anonymous.enable"] = "true"
	return nil
}

func (s *scene) startLibrary(name, program string, args ...string) {
	var addresses []string
	for _, n := range s.Nodes() {
		addresses = append(addresses, n.SpareAddress(0))
	}
	process := exec.CommandContext(s.t.Context(), program, append(args, strings.Join(addresses, ","), "apps", password)...)
	process.Stderr = s.t.Output()
	commands, err := process.StdinPipe()
	s.must(err)
	s.must(process.Start())
	exited := make(chan struct{})
	go func() {
		defer close(exited)
		err := process.Wait()
		if s.t.Context().Err() == nil {
			s.t.Errorf("the clients of %s have exited: %v", name, err)
		}
	}()
	s.t.Cleanup(func() { <-exited })
	s.libraries = append(s.libraries, library{t: s.t, name: name, commands: commands})
}

func (l library) send(words ...string) {
	if _, err := fmt.Fprintln(l.commands, strings.Join(words, " ")); err != nil {
		l.t.Fatal(err)
	}
}

func (v service) member(i int) string { return fmt.Sprint(v.topic, "-reader-", i) }

func (v service) startMember(i int) { v.send(v.role, v.member(i), v.topic, v.topic, v.protocol) }

func (s *scene) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// run runs a command of barnabas, which must succeed, and returns its output.
func (s *scene) run(line string) string {
	s.t.Helper()
	command := exec.CommandContext(s.t.Context(), s.Program, append(strings.Fields(line), "-b", s.Addresses()[0])...)
	command.Stderr = s.t.Output()
	out, err := command.Output()
	if err != nil {
		s.t.Fatalf("barnabas %s: %v\n%s", line, err, out)
	}
	return string(out)
}

type status struct {
	Healthy           bool
	Problems, Notices []string
}

func (s *scene) status() (out status) {
	s.t.Helper()
	s.must(json.Unmarshal([]byte(s.run("cluster status -o json")), &out))
	out.Notices = slices.DeleteFunc(out.Notices, func(line string) bool { return strings.Contains(line, "% full") }) // the disk of this machine
	return out
}

func (s *scene) url(path string) string { return "http://" + s.Nodes()[0].SpareAddress(1) + path }

// page returns the HTML of a page of the console.
func (s *scene) page(path string) string {
	s.t.Helper()
	resp, err := http.Get(s.url(path))
	s.must(err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		s.t.Fatalf("%s: %s, %v\n%s", path, resp.Status, err, body)
	}
	return string(body)
}

// loggedIncidents returns the lines in which the brokers have logged an incident. They include those between two calls of status.
func (s *scene) loggedIncidents() (lines []string) {
	for _, n := range s.Nodes() {
		text, err := os.ReadFile(n.LogPath)
		s.must(err)
		for line := range strings.Lines(string(text)) {
			if strings.Contains(line, " since=") && strings.Contains(line, " do=") {
				lines = append(lines, line)
			}
		}
	}
	return lines
}

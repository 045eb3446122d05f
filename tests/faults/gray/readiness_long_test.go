//go:build long

package gray

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// probePort is the administration port. Each node has an address of its own.
const probePort = 9644

// TestReadiness checks /readyz, by which Kubernetes decides whether it may take another broker, and where it sends clients.
func TestReadiness(t *testing.T) {
	with := func(o cluster.Options, more ...string) cluster.Options {
		o.Configure = func(n *cluster.Node, b *peers.BrokerOptions) error {
			if !n.Kind.IsApache() {
				b.Config["barnabas.admin.listener"] = fmt.Sprint("0.0.0.0:", probePort)
			}
			for i := 0; i < len(more); i += 2 {
				b.Config[more[i]] = more[i+1]
			}
			return nil
		}
		return o
	}
	runCases(t, *cellsFlag, []testCase{
		{name: "empty-broker", options: with(cluster.Options{}), run: emptyBrokerIsNotReady},
		{name: "isolated-broker", options: with(cluster.Options{}), run: isolatedBrokerIsNotReady},
		{name: "last-broker", run: lastBrokerIsReadyAndStays,
			options: with(cluster.Options{VoterNames: true}, "barnabas.ready.brokers.dns.name", "ready.test", "barnabas.shutdown.wait.ms", "600000")},
		{name: "own-controller", options: with(cluster.Options{Controllers: 1}), run: cutFromControllers},
		{name: "apache-controller", options: with(cluster.Options{Controllers: 1, ControllerKind: peers.Apache44}), run: cutFromControllers},
		{name: "zookeeper", options: with(cluster.Options{ZooKeeper: true, Faults: true}), run: cutFromZooKeeper},
	})
}

// checkReady returns an error unless the node's /readyz succeeds or fails as wanted.
func checkReady(n *cluster.Node, want bool) error {
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: session} // without a proxy
	resp, err := client.Get("http://" + n.Address(probePort) + "/readyz")
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	page, err := io.ReadAll(resp.Body)
	if (resp.StatusCode == http.StatusOK) != want {
		return fmt.Errorf("/readyz of broker %d: %s: %q", n.ID, resp.Status, page)
	}
	return err
}

func (s *scene) awaitReady(want bool, nodes ...*cluster.Node) {
	s.Helper()
	began := time.Now()
	for _, n := range nodes {
		testkit.Eventually(s, fmt.Sprintf("ready=%v", want), func() error { return checkReady(n, want) }, testkit.Within(10*session))
	}
	s.Logf("ready=%v after %v", want, time.Since(began).Round(100*time.Millisecond))
}

func (s *scene) expectReadyFor(period time.Duration, want bool, nodes ...*cluster.Node) {
	s.Helper()
	for end := time.Now().Add(period); time.Now().Before(end); time.Sleep(200 * time.Millisecond) {
		for _, n := range nodes {
			s.must(checkReady(n, want))
		}
	}
}

// separate cuts a node off from the other brokers, or connects it again. Clients and probes still reach it.
func (s *scene) separate(n *cluster.Node, isCut bool) {
	s.must(n.Block(isCut, s.c.Nodes()...))
	for _, other := range s.brokersBut(n) {
		s.must(other.Block(isCut, n))
	}
}

// A broker comes back with an empty disk, on a machine that reaches no other.
func emptyBrokerIsNotReady(s *scene) {
	s.startWriter()
	empty := s.c.Nodes()[2]
	empty.Kill()
	s.must(empty.EmptyDisks())
	s.must(empty.DropOutgoing(cluster.ControllerListener))
	s.must(empty.DropIncoming(cluster.ControllerListener))
	started := make(chan error, 1)
	go func() { started <- empty.Start() }()
	s.awaitReady(false, empty)
	s.expectReadyFor(time.Minute, false, empty)
	s.must(empty.ClearFirewall())
	s.must(<-started)
	s.awaitReady(true, empty)
}

func isolatedBrokerIsNotReady(s *scene) {
	s.startWriter()
	s.awaitReady(true, s.c.Nodes()...)
	sick := s.activeController() // so the others go through an election
	s.separate(sick, true)
	s.expectReadyFor(2*session, true, s.brokersBut(sick)...)
	s.awaitReady(false, sick)
	s.expectReadyFor(session, false, sick)
	s.separate(sick, false)
	s.awaitReady(true, sick)
	s.expectRecovery(func() error { return nil })
}

// The other two machines go silent. The hosts file stands for the DNS of Kubernetes.
func lastBrokerIsReadyAndStays(s *scene) {
	hostsFile := filepath.Join(s.c.Dir, "hosts")
	hosts, err := os.ReadFile(hostsFile)
	s.must(err)
	publishReady := func(nodes ...*cluster.Node) {
		text := string(hosts)
		for _, n := range nodes {
			text += fmt.Sprintf("10.77.0.%d ready.test\n", n.ID)
		}
		s.must(os.WriteFile(hostsFile, []byte(text), 0o644))
	}
	s.awaitReady(true, s.c.Nodes()...)
	last := s.c.Nodes()[0]
	publishReady(s.c.Nodes()...)
	s.separate(last, true)
	s.awaitReady(false, last)
	publishReady(last)
	s.awaitReady(true, last)
	s.must(last.Signal(syscall.SIGTERM))
	s.expectReadyFor(3*session, true, last) // it has no permission to stop
	for _, n := range s.c.Nodes() {
		n.Kill()
	}
}

// One broker loses the controller, and is fenced. Then all lose it, and none is.
func cutFromControllers(s *scene) {
	s.startWriter()
	s.awaitReady(true, s.c.Nodes()...)
	sick := s.c.Nodes()[0]
	s.must(sick.CutFromControllers(true))
	s.awaitReady(false, sick)
	s.must(sick.CutFromControllers(false))
	s.awaitReady(true, s.c.Nodes()...)
	s.c.ControllerNodes()[0].Kill()
	s.expectReadyFor(4*session, true, s.c.Nodes()...)
}

func cutFromZooKeeper(s *scene) {
	s.startWriter()
	s.awaitReady(true, s.c.Nodes()...)
	for _, sick := range []func() *cluster.Node{s.otherBroker, s.activeController} {
		n := sick()
		connect := n.CutFromZooKeeper()
		s.awaitReady(false, n)
		s.expectReadyFor(session, false, n)
		connect()
		s.awaitReady(true, s.c.Nodes()...)
	}
	s.c.KillZooKeeper()
	s.expectReadyFor(4*session, true, s.c.Nodes()...)
}

//go:build long

package overload

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"flag"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
	"github.com/barnabas-broker/barnabas/tests/internal/procfs"
	"github.com/barnabas-broker/barnabas/tests/internal/workdir"
)

const (
	floodConnections = 5000 // at a time
	floodRate        = 500  // connections that are opened per second; those that the broker has closed are opened again
	floodRounds      = 3    // the round with the median throughput counts
	measureTime      = 5 * time.Second
	minThroughput    = 0.8 // the part of their throughput that clients must keep
	maxGrowthMB      = 128.0
)

var childArgs = flag.String("unauthenticated", "", "set by the test for its child process: what to send, and the addresses without and with TLS")

// TestMain lets the test binary also serve as the process of the unauthenticated clients.
func TestMain(m *testing.M) {
	flag.Parse()
	if *childArgs == "" {
		m.Run()
	} else if err := runUnauthenticatedClients(strings.Split(*childArgs, ",")); err != nil {
		log.Fatal(err)
	}
}

const jaas = `org.apache.kafka.common.security.plain.PlainLoginModule required username="alice" password="` + password + `" user_alice="` + password + `";`

// target is a broker with a listener of each kind.
type target struct {
	*cluster.Node
	plaintext, encrypted string
	ca                   []byte
}

func startTarget(t *testing.T) *target {
	dir := workdir.New(t)
	kind := peers.Kind(*brokerKind)
	nodes := cluster.NewForTest(t, cluster.Options{Dir: dir, Brokers: 1, Kinds: []peers.Kind{kind}, Standalone: !kind.IsApache(), SparePorts: 1})
	n := nodes.Nodes()[0]
	ca, err := tlsconf.NewDevCA("flood", nil)
	if err != nil {
		t.Fatal(err)
	}
	pair, err := ca.Issue(tlsconf.DevCertificate{CommonName: "broker", Hosts: []string{"127.0.0.1"}, Server: true})
	if err != nil {
		t.Fatal(err)
	}
	b := &target{Node: n, plaintext: n.Address(n.Port), encrypted: n.SpareAddress(0), ca: ca.Certificate()}
	for name, data := range map[string][]byte{"key.pem": pair.Joined(), "ca.pem": b.ca} {
		if err := os.WriteFile(filepath.Join(dir, name), data, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	listeners := "SASL_PLAINTEXT://" + b.plaintext + ",SASL_SSL://" + b.encrypted
	config := map[string]string{
		"advertised.listeners": listeners, "listeners": listeners,
		"inter.broker.listener.name": "SASL_PLAINTEXT", "sasl.mechanism.inter.broker.protocol": "PLAIN", "sasl.enabled.mechanisms": "PLAIN",
		"listener.name.sasl_plaintext.plain.sasl.jaas.config": jaas, "listener.name.sasl_ssl.plain.sasl.jaas.config": jaas,
		"ssl.keystore.type": "PEM", "ssl.keystore.location": filepath.Join(dir, "key.pem"),
		"ssl.truststore.type": "PEM", "ssl.truststore.location": filepath.Join(dir, "ca.pem"),
		// What they produce goes again at once. Otherwise the page cache grows all along, and
		// how long a page takes depends on where the machine has it from.
		"log.segment.bytes": "16777216", "log.retention.bytes": "33554432", "log.retention.check.interval.ms": "1000", "log.segment.delete.delay.ms": "1000",
	}
	if kind.IsApache() {
		config["listeners"] += ",CONTROLLER://" + n.Address(n.ControllerPort)
		config["listener.security.protocol.map"] = "SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL,CONTROLLER:PLAINTEXT"
	}
	nodes.Config = config
	if err := n.Start(); err != nil {
		t.Fatal(err)
	}
	return b
}

func (b *target) logIn(t *testing.T, isEncrypted bool) *peers.Conn {
	var c *peers.Conn
	if isEncrypted {
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(b.ca)
		c = mustDial(t, b.encrypted)
		c.Conn = tls.Client(c.Conn, &tls.Config{RootCAs: roots, ServerName: "127.0.0.1"})
	} else {
		c = mustDial(t, b.plaintext)
	}
	if _, err := logInOn(c, "alice"); err != nil {
		t.Fatal(err)
	}
	return c
}

// floodWithoutLogin opens thousands of unauthenticated connections to the TLS and SASL listeners of a broker, while eight
// authenticated clients produce, half of them over TLS.
//
// The unauthenticated clients are a process of their own, with addresses of their own. They share the machine with the broker, so
// they run only when nothing else needs a CPU. The log has their number and cost.
//
// It fails, for Barnabas, if the producers lose too much throughput, the broker's memory grows too much, or descriptors are left.
func floodWithoutLogin(t *testing.T) {
	b := startTarget(t)
	var connections []*peers.Conn
	for i := range 8 {
		connections = append(connections, b.logIn(t, i%2 == 1))
	}
	load := startTimedProducers(t, connections, 1024, 0)
	time.Sleep(3 * time.Second) // to warm up
	for _, what := range []string{"random bytes", "slow bytes", "large frames", "all of it"} {
		t.Run(what, func(t *testing.T) { testFlood(t, b, load, what) })
	}
}

func testFlood(t *testing.T, b *target, load *timedProducers, what string) {
	report := t.Errorf
	if b.Kind.IsApache() {
		report = t.Logf // it is only measured
	}
	var rounds []round
	for range floodRounds {
		r, err := measureRound(b, load, what)
		if err != nil {
			t.Fatal(err)
		}
		rounds = append(rounds, r)
		if growth := r.highest - r.memory; growth > maxGrowthMB {
			report("the broker grew by %.0f MB, want at most %.0f", growth, maxGrowthMB)
		}
		if r.left > 50 {
			report("%d descriptors are left", r.left)
		}
	}
	slices.SortFunc(rounds, func(x, y round) int { return cmp.Compare(x.kept(), y.kept()) })
	r := &rounds[len(rounds)/2]
	const figures = "%s: %.0f requests/s, %.1f µs of CPU time each, p99 %v, RSS %.1f MB"
	t.Logf(figures, "before", r.alone.perSecond(), r.costAlone, r.alone.quantile(0.99), r.memory)
	t.Logf(figures, "during", r.during.perSecond(), r.cost, r.during.quantile(0.99), r.highest)
	t.Logf("after: %.0f requests/s; %.0f%% of the throughput was kept", r.after.perSecond(), 100*r.kept())
	t.Logf("flood: %d connections open, %.0f opened per second, %.2f CPUs; broker: %.2f CPUs", r.held, r.opened, r.theirs, r.cpu)
	if r.kept() < minThroughput {
		report("the clients kept %.2f of their throughput, want at least %.2f", r.kept(), minThroughput)
	}
}

// round is one measurement.
type round struct {
	alone, during, after latencies
	costAlone, cost      float64 // of the broker's CPU time, in µs for one request
	memory, highest      float64 // MB
	held                 int     // unauthenticated connections that the broker had open at a time
	left                 int     // descriptors, once they were gone
	cpu, theirs          float64 // processors
	opened               float64 // connections a second
}

func (r *round) kept() float64 {
	return r.during.perSecond() / ((r.alone.perSecond() + r.after.perSecond()) / 2)
}

// measureRound measures before, during and after a flood.
func measureRound(b *target, load *timedProducers, what string) (r round, err error) {
	sample := func(pid int) (s procfs.Sample) {
		if err == nil {
			s, err = procfs.Read(pid)
		}
		return s
	}
	cpu := func(from, to procfs.Sample) float64 { return float64(to.CPU-from.CPU) / float64(to.At.Sub(from.At)) }
	load.take()
	idle := sample(b.Pid)
	time.Sleep(measureTime)
	r.alone = load.take()
	before := sample(b.Pid)
	r.costAlone = cpu(idle, before) * 1e6 / r.alone.perSecond()
	clients, failed := startUnauthenticatedClients(what, b)
	if failed != nil {
		return r, failed
	}
	defer clients.stop()
	// Until they have all been there once, and are at what they do.
	time.Sleep(floodConnections*time.Second/floodRate + time.Second)
	load.take()
	from, theirs := sample(b.Pid), sample(clients.pid())
	highest, opened := from.RSSAnon, clients.opened.Load()
	for began := time.Now(); time.Since(began) < measureTime; time.Sleep(200 * time.Millisecond) {
		s := sample(b.Pid)
		highest, r.held = max(highest, s.RSSAnon), max(r.held, s.OpenFiles-before.OpenFiles)
	}
	r.during = load.take()
	r.opened = float64(clients.opened.Load()-opened) / r.during.over.Seconds()
	to := sample(b.Pid)
	r.cpu, r.theirs = cpu(from, to), cpu(theirs, sample(clients.pid()))
	r.cost = r.cpu * 1e6 / r.during.perSecond()
	r.memory, r.highest = mb(before.RSSAnon), mb(highest)
	clients.stop()
	time.Sleep(time.Second)
	load.take()
	time.Sleep(measureTime)
	r.after = load.take()
	// After a timeout, r.left reports the connections that remain.
	_ = testkit.Poll(context.Background(), "the broker to close the connections", func() bool {
		r.left = sample(b.Pid).OpenFiles - before.OpenFiles
		return r.left <= 10
	}, testkit.Within(20*time.Second), testkit.Every(100*time.Millisecond))
	if failed := load.failure(); failed != nil && err == nil {
		err = fmt.Errorf("a client that has logged in: %w", failed)
	}
	return r, err
}

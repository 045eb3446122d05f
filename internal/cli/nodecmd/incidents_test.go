package nodecmd

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/base/clock"
	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/base/loggers"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/internal/node/extensions"
	"github.com/barnabas-broker/barnabas/internal/node/health"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/log"
)

// These tests make each incident of docs/guides/troubleshooting.md happen to real nodes. The last 20 lines of a log then have
// to name the cause and the next command.

// watched is a node with the log that `barnabas start` writes.
type watched struct {
	isContainer bool

	t       *testing.T
	options []string
	file    string // its server.properties, or empty
	server  *node.Node
	watch   *health.Watch
	ahead   time.Duration // of the clock that the watch reads
	clock   *clock.Clock  // of records and sessions; nil for the system's
	disk    fillableDisk
	memory  int64 // the limit in bytes; 0 for that of the process

	mu  sync.Mutex
	log bytes.Buffer
}

// fillableDisk is the real file system, whose free bytes can be taken away.
type fillableDisk struct {
	log.OS
	full atomic.Bool
	// room, if it is not 0, is how many bytes the segments in the directory may take before the disk is full.
	room atomic.Int64
}

func (d *fillableDisk) Usage(name string) (total, usable int64, err error) {
	var used int64
	segments, _ := filepath.Glob(filepath.Join(name, "*-0", "*.log"))
	for _, path := range segments {
		if info, err := os.Stat(path); err == nil {
			used += info.Size()
		}
	}
	if room := d.room.Load(); d.full.Load() || (room > 0 && used > room) {
		return 1 << 40, 0, nil
	}
	return d.OS.Usage(name)
}

func newWatched(t *testing.T, options ...string) *watched {
	n := &watched{t: t,
		options: append([]string{"listeners=PLAINTEXT://127.0.0.1:0", "log.dirs=" + t.TempDir(), "group.initial.rebalance.delay.ms=0"}, options...)}
	t.Cleanup(n.stop)
	return n
}

// newWatchedCluster returns three nodes that are not started. They stop without a word to the controller, as if killed.
func newWatchedCluster(t *testing.T) (nodes []*watched) {
	host := fmt.Sprintf("127.%d.%d.%d", 1+rand.IntN(254), rand.IntN(256), 1+rand.IntN(254)) // no other test has its ports
	voters := []string{host + ":19091", host + ":19092", host + ":19093"}
	for i, voter := range voters {
		settings := testkit.QuorumNode(i+1, "broker,controller", voters, "listeners=PLAINTEXT://"+host+":0,CONTROLLER://"+voter,
			"barnabas.cluster.secret=the secret of the cluster of a test", "controlled.shutdown.enable=false")
		nodes = append(nodes, newWatched(t, settings...))
	}
	return nodes
}

func (n *watched) Write(line []byte) (int, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.log.Write(line)
}

func (n *watched) open(ctx context.Context) error {
	c, err := config.Load(config.Options{File: n.file, Overrides: n.options, MapEnvironment: n.isContainer, SecureListeners: true})
	if err != nil {
		return err
	}
	registry := loggers.New(rootLogLevel("INFO"))
	n.server, err = node.Open(ctx,
		node.Options{Config: c, Extensions: extensions.All{}, Loggers: registry, Clock: n.clock,
			Logger: registry.Logger(loggers.Root, newLogHandler(n, "kafka")), Env: env.Env{FS: &n.disk}, MemoryBytes: n.memory, ManualChecks: true})
	if err == nil {
		n.watch = n.server.Watch()
		n.check()
	}
	return err
}

func startWatched(t *testing.T, nodes ...*watched) {
	t.Helper()
	var starting sync.WaitGroup
	for _, n := range nodes {
		starting.Go(func() {
			if err := n.open(t.Context()); err != nil {
				t.Error(err)
			}
		})
	}
	starting.Wait()
	if t.Failed() {
		t.FailNow()
	}
}

func (n *watched) stop() {
	if n.server != nil {
		n.server.Close(context.Background())
		n.server, n.watch = nil, nil
	}
}

func (n *watched) check() {
	n.watch.Check(func() time.Time { return time.Now().Add(n.ahead) })
}

func (n *watched) address() string { return n.server.Broker().Listeners()[0].Address }

func (n *watched) client(options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(n.address()), adminapi.ClientOption())...)
	if err != nil {
		n.t.Fatal(err)
	}
	n.t.Cleanup(client.Close)
	return client
}

func (n *watched) tail() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	lines := slices.Collect(strings.Lines(n.log.String()))
	return strings.Join(lines[max(0, len(lines)-20):], "")
}

// says waits until one of the last 20 lines matches a regular expression. It calls each before each look.
func (n *watched) says(line string, each ...func()) {
	n.t.Helper()
	wanted := regexp.MustCompile(line)
	testkit.Eventually(n.t, "a log line that matches "+line, func() error {
		tail := n.tail()
		if wanted.MatchString(tail) {
			return nil
		}
		for _, do := range each {
			do()
		}
		if n.watch != nil {
			n.check()
		}
		return fmt.Errorf("the last 20 lines are:\n%s", tail)
	}, testkit.Within(2*time.Minute), testkit.Every(20*time.Millisecond))
	n.t.Log(wanted.FindString(n.tail()))
}

func TestLogNamesIncidentsOfACluster(t *testing.T) {
	t.Parallel()
	nodes := newWatchedCluster(t)
	startWatched(t, nodes...)
	var controller int32
	testkit.Eventually(t, "a controller and three live brokers", func() bool {
		image := nodes[0].server.Store().Image()
		controller = image.ControllerID()
		return controller > 0 && image.IsAlive(1) && image.IsAlive(2) && image.IsAlive(3)
	}, testkit.Within(2*time.Minute))
	if _, err := kadm.NewClient(nodes[0].client()).CreateTopic(t.Context(), 3, 1, nil, "orders"); err != nil {
		t.Fatal(err)
	}
	dead, read, other := nodes[controller-1], nodes[controller%3], nodes[(controller+1)%3]

	read.ahead = 10 * time.Minute
	read.says(`WARN The clock of this machine is (9m5\ds|10m0s) ahead of that of the controller.* do=.*NTP`)

	dead.stop()
	read.says(fmt.Sprintf(`INFO The controller has moved from node %d .* do=.*barnabas cluster status`, controller))
	gone := fmt.Sprintf(`WARN Broker %d is down\. 1 partition is offline since=.* do=.*barnabas cluster drain %[1]d`, controller)
	read.says(gone)
	read.says(fmt.Sprintf(`WARN 1 partition has no leader, .*: orders-\d waits .* brokers \[%d\] .* do=.*barnabas topic describe --unavailable`, controller))

	other.stop()
	read.says(`WARN The metadata quorum is lost.* do=.*barnabas doctor`)

	startWatched(t, dead, other)
	read.says(fmt.Sprintf(`INFO Resolved: Broker %d is down`, controller))
}

func TestLogNamesAWrongSecret(t *testing.T) {
	t.Parallel()
	nodes := newWatchedCluster(t)
	nodes[1].options = append(nodes[1].options, "barnabas.cluster.secret=another secret than the others have")
	ctx, cancel := context.WithCancel(t.Context())
	var starting sync.WaitGroup
	defer starting.Wait()
	defer cancel()
	for _, n := range nodes {
		starting.Go(func() { n.open(ctx) })
	}
	nodes[1].says(`the other node has another barnabas.cluster.secret.* do=.*barnabas doctor`)
}

func TestLogNamesAFullDisk(t *testing.T) {
	t.Parallel()
	n := newWatched(t)
	startWatched(t, n)
	n.disk.full.Store(true)
	n.says(`WARN The disk of \S+ is full.* do=.*barnabas cluster log-dirs --partitions.*shows what can be deleted`)
	n.disk.full.Store(false)
	n.says(`INFO Resolved: The disk of \S+ is full`, func() { n.ahead += time.Minute })
}

func TestLogNamesAnExpiredCertificate(t *testing.T) {
	t.Parallel()
	ca, err := tlsconf.NewDevCA("authority", nil)
	if err != nil {
		t.Fatal(err)
	}
	pair, err := ca.Issue(tlsconf.DevCertificate{CommonName: "kafka-1", Hosts: []string{"127.0.0.1"}, Server: true, Validity: 24 * time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	store := filepath.Join(t.TempDir(), "broker.pem")
	if err := os.WriteFile(store, pair.Joined(), 0o600); err != nil {
		t.Fatal(err)
	}
	n := newWatched(t, "listeners=PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0", "ssl.keystore.type=PEM", "ssl.keystore.location="+store)
	startWatched(t, n)
	n.says(`WARN The certificate CN=kafka-1 of listener SSL expires at`)
	n.ahead = 25 * time.Hour
	n.says(`WARN The certificate CN=kafka-1 of listener SSL has expired .* do=.*barnabas cert server`)
}

func TestLogNamesAStuckConsumer(t *testing.T) {
	t.Parallel()
	n := newWatched(t, "offsets.topic.num.partitions=1")
	startWatched(t, n)
	consumer := n.client(kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit(),
		kgo.DefaultProduceTopic("orders"), kgo.AllowAutoTopicCreation(),
		kgo.MetadataMinAge(10*time.Millisecond))
	for range 5 {
		if err := consumer.ProduceSync(t.Context(), kgo.StringRecord("order")).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	// A group without members is not stuck.
	offsets := kadm.Offsets{}
	offsets.AddOffset("orders", 0, 0, -1)
	if err := kadm.NewClient(n.client()).CommitAllOffsets(t.Context(), "stopped", offsets); err != nil {
		t.Fatal(err)
	}
	commitOne := func() {
		if err := consumer.CommitRecords(t.Context(), consumer.PollRecords(t.Context(), 1).Records()...); err != nil {
			t.Fatal(err)
		}
	}
	for range 2 { // a slow one is not stuck either
		commitOne()
		n.pass(4 * time.Minute)
	}
	if strings.Contains(n.tail(), "stuck") {
		t.Fatalf("a consumer that goes on is called stuck:\n%s", n.tail())
	}
	n.pass(2 * time.Minute)
	n.says(`WARN A consumer is stuck: group "billing" .* offset 2 of orders-0, with 3 records left\. ` +
		`Client "kgo" at \S+ has the partition .* do=.*barnabas consume orders -p 0 --offset 2 --max 1`)
	n.command(0, "cluster status --wait 1m", `group billing is stuck in orders-0`)
	stuck := n.advice(incident.KindStuck)
	stuck.with("GROUP", "billing").run("group describe", 0, "kgo-")
	stuck.run("consume", 0, "order")
	if degraded := n.server.Problems(); slices.Contains(degraded, "A consumer is stuck") {
		t.Errorf("/readyz has %q for the trouble of an application", degraded)
	}
	commitOne()
	n.pass(10 * time.Second)
	n.says(`INFO Resolved: A consumer is stuck: group "billing"`)
}

func TestLogNamesAFloodOfConnections(t *testing.T) {
	t.Parallel()
	for limit, line := range map[string]string{
		"max.connections.per.ip=5": `WARN A flood of connections: \d+ were refused .* from 127.0.0.1 .* do=.*barnabas config describe broker 1`,
		"max.connections=5": `WARN A flood of connections: .* new ones wait. 127.0.0.1 has the most, ` +
			`5 of 5 .* do=.*barnabas config set cluster max.connections.per.ip`,
	} {
		n := newWatched(t, limit)
		startWatched(t, n)
		opened := 0
		n.says(line, func() {
			for i := 0; i < 50 && (opened < 50 || strings.Contains(limit, "per.ip")); i++ {
				conn, err := net.Dial("tcp", n.address())
				if err != nil {
					t.Fatal(err)
				}
				opened++
				if opened > 50 {
					conn.Close()
				} else {
					t.Cleanup(func() { conn.Close() })
				}
			}
		})
	}
}

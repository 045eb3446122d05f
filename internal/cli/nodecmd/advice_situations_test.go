package nodecmd

import (
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/brokertest"
	_ "github.com/barnabas-broker/barnabas/brokertest/full"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/internal/node/extensions"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/twmb/franz-go/pkg/kgo"
)

// These tests cause incidents, and follow their advice. testsOfAdvice lists the commands.

// quickUploads are the settings with which tiered storage acts at once.
var quickUploads = []string{"barnabas.remote.storage.copy.interval.ms=1", "barnabas.remote.storage.checkpoint.interval.ms=100",
	"barnabas.remote.storage.verify.delay.ms=20", "remote.log.manager.task.interval.ms=20"}

func writeProperties(t *testing.T, settings []string) (path string) {
	path = filepath.Join(t.TempDir(), "server.properties")
	if err := os.WriteFile(path, []byte(strings.Join(settings, "\n")+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// passMinute moves the clock of the watch, for an incident that begins or ends with a delay.
func (n *watched) passMinute() { n.ahead += time.Minute }

func (n *watched) dataDir() string { return n.server.Broker().Parts().Logs.Dirs()[0].Path }

func (n *watched) await(what string, condition func() bool) {
	n.t.Helper()
	testkit.Eventually(n.t, what, condition, testkit.Within(2*time.Minute), testkit.Every(20*time.Millisecond))
}

func TestAdviceForAFullDisk(t *testing.T) {
	t.Parallel()
	n := newWatched(t, slices.Concat(quickUploads, []string{"barnabas.remote.storage.url=file://" + t.TempDir(),
		"log.retention.ms=-1", "log.segment.bytes=1048576", "log.retention.check.interval.ms=50"})...)
	startWatched(t, n)
	n.command(0, "topic create tiered -p 1 -c remote.storage.enable=true")
	n.command(0, "topic create plain -p 1")
	const size = 600_000 // each record gets a segment
	client := n.client(kgo.ProducerBatchCompression(kgo.NoCompression()))
	for _, topic := range []string{"tiered", "plain"} {
		for _, age := range []time.Duration{300 * 24 * time.Hour, 48 * time.Hour, 0} {
			record := &kgo.Record{Topic: topic, Key: []byte(age.String()), Value: make([]byte, size), Timestamp: time.Now().Add(-age)}
			if err := client.ProduceSync(t.Context(), record).FirstErr(); err != nil {
				t.Fatal(err)
			}
		}
	}

	n.disk.room.Store(5 * size)
	full := n.advice(incident.KindFull, n.passMinute)
	full.run("cluster log-dirs", 0, "tiered", "plain")
	full.run("remote status", 0, "state: owned")
	full.with("TOPIC", "tiered").run("config set topic", 0)
	full.awaitEnd()
	if out := n.command(0, "consume tiered --from-beginning --exit"); len(out) < 3*size {
		t.Errorf("a consumer of the tiered topic gets %d bytes", len(out))
	}

	n.disk.room.Store(3 * size)
	full = n.advice(incident.KindFull, n.passMinute)
	full.with("TOPIC", "tiered").run("topic delete-records", 0, "up to 300d old", "frees no disk")
	full.with("TOPIC", "plain").run("topic delete-records", 0, "would delete 2 offsets in 1 partition, about 1.1 MiB, up to 300d old")
	full.with("TOPIC", "plain").confirm("topic delete-records")
	full.awaitEnd()
	n.command(0, "produce plain more")
}

func TestAdviceForAFailedDirectory(t *testing.T) {
	t.Parallel()
	second := t.TempDir()
	n := newWatched(t, "log.dirs="+t.TempDir()+","+second)
	startWatched(t, n)
	n.command(0, "topic create orders -p 2")
	n.server.Broker().Parts().Logs.FailDir(second, syscall.EIO)
	failed := n.advice(incident.KindFailed)
	failed.run("cluster can-restart", 0)
	n.stop()
	startWatched(t, n)
	failed.awaitEnd()
}

func TestAdviceForAFailingAndALostStore(t *testing.T) {
	t.Parallel()
	store := filepath.Join(t.TempDir(), "store")
	if err := os.Mkdir(store, 0o700); err != nil {
		t.Fatal(err)
	}
	settings := slices.Concat(quickUploads, []string{"listeners=PLAINTEXT://127.0.0.1:0", "log.dirs=" + t.TempDir(), "log.local.retention.bytes=0",
		"barnabas.remote.storage.url=file://" + store})
	b := brokertest.Start(t, settings...)
	n := &watched{t: t, server: inspect.Node(b)}
	server := func() *node.Node { return n.server }
	n.command(0, "topic create orders -p 1 -c remote.storage.enable=true")
	n.command(0, "produce orders lost")
	l := n.logOf("orders")
	n.await("the record to leave the disk", func() bool { return l.Size() == 0 })

	if err := os.Rename(store, store+"-away"); err != nil {
		t.Fatal(err)
	}
	n.command(0, "produce orders kept")
	failing := awaitAdvice(t, incident.KindRemote, server, func() { b.Advance(time.Minute) })
	failing.run("remote status", 1, "Tiered storage fails")
	failing.with("doctor", "doctor "+writeProperties(t, settings)).run("doctor", 1, store)

	b.Stop()
	b = brokertest.Start(t, append(settings, "barnabas.remote.storage.url=file://"+t.TempDir())...)
	n.server = inspect.Node(b)
	n.command(0, "remote take-over --execute")
	lost := awaitAdvice(t, incident.KindRemoteLoss, server, func() {})
	lost.run("remote accept-loss", 0, "would pass over 1 offset in 1 partition")
	lost.confirm("remote accept-loss")
	lost.awaitEnd()
	if out := n.command(0, "consume orders --from-beginning --exit"); !strings.HasPrefix(out, "kept") {
		t.Errorf("a consumer gets %q", out)
	}
}

func TestAdviceForADamagedFile(t *testing.T) {
	t.Parallel()
	n := newWatched(t)
	file := writeProperties(t, n.options)
	c, err := config.Load(config.Options{File: file, SecureListeners: true})
	if err == nil {
		n.server, err = node.Open(t.Context(), node.Options{Config: c, Extensions: extensions.All{}, ManualChecks: true})
	}
	if err == nil {
		err = os.Rename(writeProperties(t, append(n.options, "num.partitions=many")), file)
	}
	if err != nil {
		t.Fatal(err)
	}
	n.watch = n.server.Watch()
	n.command(4, "cluster can-restart 1") // it reads the file now
	n.advice(incident.KindStart).with("doctor", "doctor "+file).run("doctor", 1, "num.partitions")
}

func TestAdviceForAnExpiringCertificate(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	n := newWatched(t, "listeners=PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0", "ssl.keystore.type=PEM",
		"ssl.keystore.location="+filepath.Join(dir, "127.0.0.1.pem"))
	before := advice{t: t, server: func() *node.Node { return nil }}
	before.execute("cert ca --dir "+dir, 0, nil)
	before.execute("cert server 127.0.0.1 --days 1 --dir "+dir, 0, nil)
	startWatched(t, n)
	expiring := n.advice(incident.KindExpiring)
	expiring.with("HOST", "127.0.0.1 --dir "+dir).run("cert server", 0)
	expiring.awaitEnd()
}

func TestAdviceForAFloodOfConnections(t *testing.T) {
	t.Parallel()
	n := newWatched(t, "max.connections=20")
	startWatched(t, n)
	flood := func(kind incident.Kind, cause string) advice {
		var opened []net.Conn
		for range 40 {
			conn, err := net.Dial("tcp", n.address())
			if err != nil {
				t.Fatal(err)
			}
			opened = append(opened, conn)
		}
		a := n.advice(kind, func() { n.ahead += time.Second })
		if !strings.Contains(a.Text(), cause) {
			t.Fatal(a.Text())
		}
		for _, conn := range opened { // the advice begins with the stop of the client
			conn.Close()
		}
		a.check = func() {
			n.passMinute()
			n.check()
		}
		a.awaitEnd()
		return a
	}
	flood(incident.KindConnections, "new ones wait").with("=N", "=10").run("config set cluster", 0)
	flood(incident.KindFlood, "were refused").run("config describe broker", 0, "max.connections.per.ip")
}

// derivedAdvice returns the advice that a tool gives for a symptom if brokers report no incident.
func derivedAdvice(reported advice, seen ops.Symptoms) advice {
	reported.Incident = ops.Problems(nil, seen)[0]
	return reported
}

func TestAdviceForLostBrokers(t *testing.T) {
	t.Parallel()
	nodes := newWatchedCluster(t)
	n, follower, leader := nodes[0], nodes[1], nodes[2]
	startWatched(t, nodes...)
	n.command(0, "cluster status --brokers 3 --wait 2m")
	n.command(0, "topic create orders --assignment 3:2 -c min.insync.replicas=1")
	n.command(0, "topic create wide --assignment 1:2:3")
	leader.logOf("orders")
	leader.command(0, "produce orders first")
	var one ops.PartitionTally
	one.Add(&ops.Partition{Topic: "orders"})

	follower.stop()
	behind := n.advice(incident.KindBehind)
	behind.run("topic describe --under-replicated", 0, "orders")
	derivedAdvice(behind, ops.Symptoms{Behind: one}).run("topic describe --under-replicated", 0, "orders")
	leader.command(0, "produce orders only-on-the-leader")

	leader.stop()
	startWatched(t, follower)
	leaderless := n.advice(incident.KindLeaderless)
	leaderless.run("topic describe --unavailable", 0, "orders")
	derivedAdvice(leaderless, ops.Symptoms{Leaderless: one}).run("topic describe --unavailable", 0, "orders")
	n.await("broker 2", func() bool { return n.server.Store().Image().IsAlive(2) })
	leaderless.run("cluster elect", 0, "orders", "lost", "--execute")
	leaderless.confirm("cluster elect")
	leaderless.awaitEnd()

	startWatched(t, leader)
	saved := leader.advice(incident.KindSaved)
	files, err := filepath.Glob(filepath.Join(leader.dataDir(), "*.saved*-stray", "*.log"))
	if err != nil {
		t.Fatal(err)
	}
	saved.with("FILE", strings.Join(files, ",")).run("kafka-dump-log.sh", 0, "only-on-the-leader")

	leader.stop()
	down := n.advice(incident.KindBroker + " 3")
	down.run("cluster drain", 1, "wide") // no other broker is left for its third replica
	n.command(0, "topic delete wide -x")
	n.await("the deletion", func() bool { return n.server.Store().Image().Topic("wide") == nil })
	down.run("cluster drain", 0)
	down.awaitEnd()
	n.command(0, "consume orders --from-beginning --exit", "first")
}

func TestAdviceForUnknownSettings(t *testing.T) {
	t.Parallel()
	voters, secret := []string{peers.HoldAddress(t)}, "barnabas.cluster.secret=the secret of the cluster of a test"
	n := newWatched(t, testkit.QuorumNode(1, "broker,controller", voters, secret)...)
	lost := newWatched(t, testkit.QuorumNode(2, "broker", voters, secret)...)
	startWatched(t, n, lost)
	n.command(0, "cluster status --brokers 2 --wait 2m")

	// A broker that starts has not seen the settings of one that is down.
	lost.stop()
	n.await("the end of broker 2", func() bool { return !n.server.Store().Image().IsAlive(2) })
	n.stop()
	startWatched(t, n)
	uncompared := n.advice(incident.KindUncompared, n.passMinute)
	uncompared.run("cluster remove", 0, "--execute")
	uncompared.confirm("cluster remove")
	uncompared.awaitEnd()
}

func TestAdviceForDifferingSettingsAndALostQuorum(t *testing.T) {
	t.Parallel()
	nodes := newWatchedCluster(t)
	n := nodes[0]
	nodes[2].options = append(nodes[2].options, "log.retention.hours=720")
	startWatched(t, nodes...)
	n.command(0, "cluster status --brokers 3 --wait 2m --available")
	n.command(0, "topic create orders --assignment 1")
	n.command(0, "topic create ledger --assignment 1 -c retention.ms=-1")
	differing := n.advice(incident.KindSettings + " 3")
	for _, topic := range []string{"orders", "ledger"} {
		n.logOf(topic)
		n.produceOld(topic)
	}

	// The longest retention has applied so far, and the advice names the usual one.
	differing.run("config set cluster", 1, "the change drops 1 offset in 1 partition")
	differing.confirm("config set cluster")
	differing.awaitEnd()
	l := n.logOf("orders")
	n.await("the expiry", func() bool {
		l.DeleteOldSegments()
		return l.LogStartOffset() == 1
	})
	n.command(0, "config set broker 3 log.retention.ms=30d")
	differing = n.advice(incident.KindSettings + " 3")
	differing.run("config delete broker", 0)
	differing.awaitEnd()

	nodes[1].stop()
	nodes[2].stop()
	lost := n.advice(incident.KindQuorum).with("server.properties", writeProperties(t, n.options)).with("DIR", n.dataDir())
	lost.run("doctor", 0, "19092 cannot be reached", "19093 cannot be reached")
	n.stop()
	lost.run("cluster recover", 0, "What may be lost")
	lost.confirm("cluster recover")
	startWatched(t, n)
	lost.awaitEnd()
	n.logOf("ledger")
	n.command(0, "consume ledger --from-beginning --exit", "old")
}

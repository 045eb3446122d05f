//go:build unix

package nodecmd

import (
	"context"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/internal/node/extensions"
	"github.com/barnabas-broker/barnabas/internal/node/objectstore/s3store"
	"github.com/barnabas-broker/barnabas/internal/testkit"
)

// leakedSecret stands in damaged files. No incident may quote it.
const leakedSecret = "Tr0ub4dor"

// files is a directory with what a node reads at its start.
type files struct {
	t   *testing.T
	dir string
}

func (f files) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f files) path(name string) string { return filepath.Join(f.dir, name) }

func (f files) write(name, content string) (path string) {
	f.must(os.WriteFile(f.path(name), []byte(content), 0o700))
	return f.path(name)
}

func (f files) read(name string) string {
	content, err := os.ReadFile(f.path(name))
	f.must(err)
	return string(content)
}

// newKey replaces a file with one that has only a new key.
func (f files) newKey(name string) (path string) {
	f.must(os.RemoveAll(f.path(name)))
	_, err := keys.CreateFile(f.path(name))
	f.must(err)
	return f.path(name)
}

func TestCanRestartRejectsWhileAStartWouldFail(t *testing.T) {
	t.Parallel()
	f := files{t, t.TempDir()}
	ca, err := tlsconf.NewDevCA("authority", nil)
	f.must(err)
	pair, err := ca.Issue(tlsconf.DevCertificate{CommonName: "broker", Server: true})
	f.must(err)
	trusted, err := tlsconf.TruststorePKCS12(ca.Certificate(), "ca", "changeit")
	f.must(err)
	jaas := f.write("jaas", `KafkaServer { org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="a password"; };`)
	properties := strings.Join([]string{
		"listeners=PLAINTEXT://127.0.0.1:0,SASL_SSL://localhost:0", "log.dirs=" + t.TempDir(), "sasl.enabled.mechanisms=PLAIN",
		"config.providers=file", "config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider",
		"ssl.keystore.type=PEM", "ssl.keystore.location=" + f.write("keystore", string(pair.Joined())),
		"ssl.truststore.type=PKCS12", "ssl.truststore.location=" + f.write("truststore", string(trusted)),
		"ssl.truststore.password=${file:" + f.write("passwords", "trust=changeit") + ":trust}",
		"barnabas.encryption.key.file=" + f.newKey("key"),
		"barnabas.audit.log.file=" + filepath.Join(t.TempDir(), "audit"), "barnabas.audit.key.file=" + f.newKey("audit.key"),
		"barnabas.remote.storage.url=s3://bucket", "barnabas.remote.storage.endpoint=http://127.0.0.1:1",
		"barnabas.remote.storage.credentials.file=" + f.write("credentials", "[default]\naws_access_key_id=a\naws_secret_access_key=0123456789abcdef\n"),
		"barnabas.scram.users.file=" + f.write("users", "SCRAM-SHA-256=[name=bob,password=a-long-password]"),
		"barnabas.apply.files=" + f.write("topics.yaml", "topics:\n  - name: orders\n    partitions: 1\n"),
	}, "\n") + "\n"
	c, err := config.Load(config.Options{File: f.write("server.properties", properties), SecureListeners: true,
		Environ: []string{"KAFKA_OPTS=-Djava.security.auth.login.config=" + jaas}})
	f.must(err)
	n := newWatched(t)
	n.server, err = node.Open(t.Context(), node.Options{Config: c, Extensions: extensions.All{}, ManualChecks: true})
	f.must(err)
	n.command(0, "cluster can-restart 1")

	f.newKey("other.key")
	for _, tt := range []struct{ file, content, want string }{
		{"key", f.read("other.key"), "the cluster is encrypted with the key"},
		{"key", leakedSecret, "key for encryption"},
		{"audit.key", leakedSecret, "barnabas.audit.key.file"},
		{"credentials", "[default]\n" + leakedSecret, "credentials.file"},
		{"keystore", leakedSecret, "listener SASL_SSL"},
		{"truststore", leakedSecret, "listener SASL_SSL"},
		{"passwords", "trust=" + leakedSecret, "listener SASL_SSL"},
		{"jaas", "KafkaServer { module " + leakedSecret + " };", "listener SASL_SSL"},
		{"users", leakedSecret, "barnabas.scram.users"},
		{"topics.yaml", leakedSecret + ": 1", "barnabas.apply.files"},
		{"server.properties", properties + "num.partitions=" + leakedSecret, "num.partitions"},
		{"server.properties", properties + "barnabas.sasl.anonymous.enable=true", "barnabas.security.reduction=listener:SASL_SSL"},
		{"server.properties", properties + "node.id=2", "data directories"},
		{"server.properties", properties + "barnabas.encryption.key.file=", "this node has no key"},
		{"server.properties", properties + "barnabas.audit.log.file=" + f.path("missing/audit"), "barnabas.audit.log.file"},
	} {
		good := f.read(tt.file)
		f.write(tt.file, tt.content)
		if out := n.command(4, "cluster can-restart 1", tt.want); strings.Contains(out, leakedSecret) {
			t.Errorf("the content of %s is shown:\n%s", tt.file, out)
		}
		f.write(tt.file, good)
	}
	n.command(0, "cluster can-restart 1")
}

func TestLostKeyOfACommandIsReportedUntilARotationSavesTheCluster(t *testing.T) {
	t.Parallel()
	f := files{t, t.TempDir()}
	command := "/bin/sh " + f.write("command", "echo >> "+f.path("runs")+"; cat "+f.newKey("key"))
	n := newWatched(t, "barnabas.encryption.key.command="+command)
	startWatched(t, n)
	f.newKey("key")
	runs := len(f.read("runs"))
	n.command(0, "cluster status")
	if len(f.read("runs")) != runs {
		t.Error("cluster status runs the key command")
	}

	n.command(4, "cluster can-restart 1", "the cluster is encrypted with the key")
	n.says(`WARN.*next start.*barnabas key rotate --execute`)
	if problems := strings.Join(n.server.Problems(), "\n"); !strings.Contains(problems, "key") {
		t.Errorf("/readyz would show %q", problems)
	}
	lostKey := n.advice(incident.KindStart)
	n.expectInAllViews(lostKey.Incident)
	lostKey.run("key rotate", 0)
	lostKey.awaitEnd()
	n.command(0, "cluster status")
	n.command(0, "cluster can-restart 1")
	n.stop()
	f.must(n.open(context.Background()))
}

func TestCanRestartAsksANodeThatIsOnlyAController(t *testing.T) {
	t.Parallel()
	f, nodes := files{t, t.TempDir()}, newWatchedCluster(t)
	f.newKey("key")
	f.write("controller.key", f.read("key"))
	for _, n := range nodes[:2] {
		n.options = append(n.options, "barnabas.encryption.key.file="+f.path("key"))
	}
	options := nodes[2].options
	for _, o := range nodes[2].options {
		if _, address, ok := strings.Cut(o, ",CONTROLLER://"); ok {
			options = append(options, "listeners=CONTROLLER://"+address)
		}
	}
	c, err := config.Load(config.Options{Overrides: append(options, "process.roles=controller", "barnabas.encryption.key.file="+f.path("controller.key"))})
	f.must(err)
	startBeside(t, nodes[2], c, nodes[:2]...)

	nodes[0].command(0, "cluster can-restart 3 --wait 2m")
	f.newKey("controller.key")
	nodes[0].command(4, "cluster can-restart 3", "the cluster is encrypted with the key")
	nodes[0].command(0, "cluster can-restart 1 --wait 2m")
}

func TestKeyStatusWaitsForACheckpointWithTheNewKey(t *testing.T) {
	t.Parallel()
	f := files{t, t.TempDir()}
	store := f.path("store")
	f.must(os.Mkdir(store, 0o700))
	n := newWatched(t, "barnabas.encryption.key.file="+f.newKey("key"), "barnabas.remote.storage.url=file://"+store,
		"barnabas.remote.storage.checkpoint.interval.ms=3600000")
	startWatched(t, n)
	hasMark := func() bool { return n.server.Store().Image().BucketOwnership().GCSnapshot.Key != "" }
	testkit.Eventually(t, "the end of the first sweep", hasMark, testkit.Within(2*time.Minute))
	n.command(0, "key status")
	rotate := func() {
		_, err := keys.AddToFile(f.path("key"))
		f.must(err)
		n.command(0, "key rotate --execute")
	}

	rotate()
	testkit.Eventually(t, "the store to have the new key", func() bool { return n.succeeds("key status") }, testkit.Within(2*time.Minute))
	newest, _, _ := strings.Cut(f.read("key"), "\n")
	c, err := config.Load(config.Options{Overrides: append(n.options, "barnabas.encryption.key.file="+f.write("newest", newest))})
	f.must(err)
	restore, err := node.NewRestore(t.Context(), c, s3store.Open)
	f.must(err)
	_, err = restore.Inspect(t.Context())
	f.must(err)

	f.must(os.Rename(store, f.path("moved")))
	rotate()
	n.command(1, "key status", "object store")
}

func (n *watched) succeeds(line string) bool {
	streams := cli.Streams{Stdout: io.Discard, Stderr: io.Discard, Getenv: func(string) string { return "" }}
	return cli.Run(append(strings.Fields(line), "-b", n.address()), streams) == 0
}

func TestStopWaitsUntilTheNodeCouldStartAgain(t *testing.T) {
	t.Parallel()
	for _, end := range []string{"repair", "second signal", "limit"} {
		t.Run(end, func(t *testing.T) {
			t.Parallel()
			f, limit := files{t, t.TempDir()}, "3600000"
			if end == "limit" {
				limit = "5000"
			}
			n := newWatched(t, "barnabas.encryption.key.file="+f.newKey("key"), "barnabas.admin.listener=", "barnabas.shutdown.wait.ms="+limit)
			c, err := config.Load(config.Options{Overrides: n.options})
			f.must(err)
			ctx, signal := context.WithCancel(t.Context())
			hurry, ended := make(chan struct{}), make(chan error, 1)
			go func() {
				ended <- node.Run(ctx, node.Options{Config: c, Extensions: extensions.All{}, Logger: slog.New(newLogHandler(n, "kafka")), Hurry: hurry})
			}()
			n.says("Kafka Server started")
			good := f.read("key")
			f.newKey("key")
			signal()
			n.says("delaying the shutdown.*key")
			switch end {
			case "repair":
				f.write("key", good)
			case "second signal":
				close(hurry)
			}
			f.must(<-ended)
			if gaveUp := strings.Contains(n.tail(), "shutting down although"); gaveUp == (end == "repair") {
				t.Errorf("the log ends with\n%s", n.tail())
			}
		})
	}
}

func TestCanRestartRejectsASecretThatTheOtherNodesLack(t *testing.T) {
	t.Parallel()
	f, nodes := files{t, t.TempDir()}, newWatchedCluster(t)
	properties := strings.Join(nodes[2].options, "\n") + "\n"
	c, err := config.Load(config.Options{File: f.write("server.properties", properties)})
	f.must(err)
	startBeside(t, nodes[2], c, nodes[:2]...)
	nodes[0].command(0, "cluster can-restart 3 --wait 2m")
	properties += "barnabas.cluster.secret=another secret, which no other node has\n"
	f.write("server.properties", properties)
	nodes[0].command(4, "cluster can-restart 3", "barnabas.cluster.secret.previous")
	f.write("server.properties", properties+"barnabas.cluster.secret.previous="+c.Broker().Metadata.Secret)
	nodes[0].command(0, "cluster can-restart 3 --wait 2m")
}

// startBeside starts n with a configuration of its own, together with the other nodes of its cluster.
func startBeside(t *testing.T, n *watched, c *config.Config, others ...*watched) {
	opened := make(chan error, 1)
	go func() {
		var err error
		n.server, err = node.Open(t.Context(), node.Options{Config: c, Extensions: extensions.All{}, ManualChecks: true})
		opened <- err
	}()
	startWatched(t, others...)
	if err := <-opened; err != nil {
		t.Fatal(err)
	}
}

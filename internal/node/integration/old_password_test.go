package integration

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/broker/interbroker"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/internal/node/extensions"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

const scramModule = "org.apache.kafka.common.security.scram.ScramLoginModule"

func scramLogin(user, password string) sasl.Mechanism {
	return scram.Auth{User: user, Pass: password}.AsSha512Mechanism()
}

// logInWith opens one connection, which is not replaced when the broker closes it.
func logInWith(t *testing.T, address string, mechanism sasl.Mechanism) (*interbroker.Conn, error) {
	c, err := interbroker.NewForeignDialer(nil, "test", nil, tlsconf.AltNamesOnly, mechanism).Connect(t.Context(), address)
	if err == nil {
		t.Cleanup(func() { c.Close() })
	}
	return c, err
}

func isServed(t *testing.T, c *interbroker.Conn) bool {
	_, err := c.Request(t.Context(), kmsg.NewPtrMetadataRequest())
	return err == nil
}

// statusAtRegistry asks the schema registry, and leaves the connection open.
func statusAtRegistry(client *http.Client, address string, logIn func(*http.Request)) int {
	r := orPanic(http.NewRequest("GET", "http://"+address+"/schemas/types", nil))
	logIn(r)
	resp := orPanic(client.Do(r))
	defer resp.Body.Close()
	orPanic(new(bytes.Buffer).ReadFrom(resp.Body))
	return resp.StatusCode
}

// runUserCommand runs `barnabas user` with a password on standard input.
func runUserCommand(t *testing.T, line, password string, connection ...string) {
	t.Helper()
	var out strings.Builder
	args := append(strings.Fields("user "+line), connection...)
	if password != "" {
		args = append(args, "--password-stdin")
	}
	if code := cli.Run(args, cli.Streams{Stdin: strings.NewReader(password), Stdout: &out, Stderr: &out, Getenv: func(string) string { return "" }}); code != 0 {
		t.Fatalf("user %s: exit code %d:\n%s", line, code, &out)
	}
}

func TestOldPasswordIsValidUntilItExpires(t *testing.T) {
	t.Parallel()
	auditFile := filepath.Join(t.TempDir(), "audit.log")
	b := brokertest.Start(t, "listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0", "sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512",
		"listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config="+scramModule+" required;",
		"listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config="+scramModule+" required;",
		"barnabas.sasl.close.on.password.change=true", "connection.failed.authentication.delay.ms=0",
		"barnabas.http.listeners=HTTP://127.0.0.1:0", "barnabas.audit.log.file="+auditFile, "barnabas.encryption.key.file="+newKeyFile(t),
		"barnabas.scram.users=SCRAM-SHA-256=[name=alice,password=a];SCRAM-SHA-512=[name=alice,password=a];SCRAM-SHA-512=[name=bob,password=b]")
	address := b.Address("SASL_PLAINTEXT")
	user := func(line, password string) { runUserCommand(t, line, password, "-b", b.Address()) }
	wantValid := func(when, valid string) {
		t.Helper()
		for _, password := range []string{"a", "b", "c"} {
			login := scram.Auth{User: "alice", Pass: password}
			for _, m := range []sasl.Mechanism{login.AsSha256Mechanism(), login.AsSha512Mechanism()} {
				if _, err := logInWith(t, address, m); (err == nil) != strings.Contains(valid, password) {
					t.Fatalf("%s: password %s with %s: %v", when, password, m.Name(), err)
				}
			}
		}
	}
	// Each password has an HTTP connection of its own, which remembers the login.
	clients := map[string]*http.Client{"a": {Transport: new(http.Transport)}, "b": {Transport: new(http.Transport)}}
	isValidOverHTTP := func(password string) bool {
		return statusAtRegistry(clients[password], b.Address("HTTP"), func(r *http.Request) { r.SetBasicAuth("alice", password) }) == http.StatusOK
	}

	user("password alice --keep-old 1h", "c")
	b.Restart()
	wantValid("after a restart with the first password in the settings", "ac")
	user("expire-old-password alice", "")
	wantValid("after expire-old-password", "c")
	user("password alice --keep-old 1h", "b")
	user("password alice", "a")
	wantValid("after AlterUserScramCredentials", "a")
	user("password alice --keep-old 1h", "b")
	user("delete alice", "")
	wantValid("after the deletion", "")

	user("create alice -m SCRAM-SHA-256,SCRAM-SHA-512", "a")
	before := orPanic(logInWith(t, address, scramLogin("alice", "a")))
	user("password alice --keep-old 1h", "b")
	wantValid("after the change", "ab")
	withOld, withNew := orPanic(logInWith(t, address, scramLogin("alice", "a"))), orPanic(logInWith(t, address, scramLogin("alice", "b")))

	// When a later change has closed bob's connection, the broker has checked alice's too.
	ofBob := orPanic(logInWith(t, address, scramLogin("bob", "b")))
	user("delete bob", "")
	testkit.Eventually(t, "the connection of a deleted user is closed", func() bool { return !isServed(t, ofBob) })
	if !isServed(t, before) || !isServed(t, withOld) || !isValidOverHTTP("a") || !isValidOverHTTP("b") {
		t.Fatal("a login has ended while its password is valid")
	}

	b.Advance(time.Hour)
	wantValid("after the expiry", "b")
	testkit.Eventually(t, "the connections of the old password are closed", func() bool { return !isServed(t, before) && !isServed(t, withOld) })
	if !isServed(t, withNew) || isValidOverHTTP("a") || !isValidOverHTTP("b") {
		t.Fatal("after the expiry, the logins with the new password must be the only ones")
	}

	b.Stop()
	for _, what := range []string{"user.change-password keepOldMs=3600000", "user.expire-old-password afterMs=0"} {
		if entry := `"resource":"User:alice","what":"` + what + `"`; !bytes.Contains(orPanic(os.ReadFile(auditFile)), []byte(entry)) {
			t.Errorf("the audit log lacks %s", entry)
		}
	}
}

func TestAuditLogMarksLoginsWithTheOldPassword(t *testing.T) {
	t.Parallel()
	auditFile := filepath.Join(t.TempDir(), "audit.log")
	b := brokertest.Start(t, "listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0", "sasl.enabled.mechanisms=SCRAM-SHA-512",
		"listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config="+scramModule+" required;", "barnabas.http.listeners=HTTP://127.0.0.1:0",
		"barnabas.audit.log.file="+auditFile, "barnabas.scram.users=SCRAM-SHA-512=[name=alice,password=a]")
	logIn := func(password string) {
		orPanic(logInWith(t, b.Address("SASL_PLAINTEXT"), scramLogin("alice", password)))
		statusAtRegistry(&http.Client{Transport: new(http.Transport)}, b.Address("HTTP"), func(r *http.Request) { r.SetBasicAuth("alice", password) })
	}
	logIn("a")
	runUserCommand(t, "password alice --keep-old 1h", "b", "-b", b.Address())
	for _, password := range []string{"b", "a", "b"} {
		logIn(password)
	}
	b.Stop()
	var out strings.Builder
	cli.Run([]string{"audit", "search", auditFile, "--old-password"}, cli.Streams{Stdout: &out, Stderr: &out, Getenv: func(string) string { return "" }})
	for _, want := range []string{"SCRAM-SHA-512 password=old\n", "Basic password=old\n"} {
		if found := out.String(); !strings.Contains(found, want) || strings.Count(found, "\n") != 2 {
			t.Errorf("want two entries, one with %q:\n%s", want, found)
		}
	}
}

// Most applications have logged in before the change, and stay connected. An operator who does not find them expires their password.
func TestAuditLogMarksConnectionsWhosePasswordHasBecomeOld(t *testing.T) {
	t.Parallel()
	auditFile := filepath.Join(t.TempDir(), "audit.log")
	b := brokertest.Start(t, "listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0", "sasl.enabled.mechanisms=SCRAM-SHA-512",
		"listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config="+scramModule+" required;",
		"barnabas.audit.log.file="+auditFile, "barnabas.scram.users=SCRAM-SHA-512=[name=alice,password=a]")
	before := orPanic(logInWith(t, b.Address("SASL_PLAINTEXT"), scramLogin("alice", "a")))
	runUserCommand(t, "password alice --keep-old 1h", "b", "-b", b.Address())
	after := orPanic(logInWith(t, b.Address("SASL_PLAINTEXT"), scramLogin("alice", "b")))
	search := func() string {
		if !isServed(t, before) || !isServed(t, after) {
			t.Fatal("a login has ended while its password is valid")
		}
		var out strings.Builder
		cli.Run([]string{"audit", "search", auditFile, "--old-password"}, cli.Streams{Stdout: &out, Stderr: io.Discard, Getenv: func(string) string { return "" }})
		return out.String()
	}
	testkit.Eventually(t, "an entry with the old password", func() bool { return strings.Contains(search(), "password=old") })
	if found := search(); strings.Count(found, "password=old") != 1 || !strings.Contains(found, "continued") {
		t.Errorf("want one entry, of the first connection:\n%s", found)
	}
}

// passwordCluster is three nodes that log in to each other as the Helm chart's do: with SCRAM on a listener of their own, and
// with a password from a file, which also creates their user.
type passwordCluster struct {
	t     *testing.T
	ports []int // three for each node
	dirs  [3]string
	nodes [3]*node.Node
}

func (c *passwordCluster) address(i, listener int) string {
	return fmt.Sprintf("127.0.0.1:%d", c.ports[3*i+listener])
}

func (c *passwordCluster) start(i int, password string) {
	if err := os.WriteFile(filepath.Join(c.dirs[i], "password"), []byte(password), 0o600); err != nil {
		c.t.Error(err)
	}
	variable := "${dir:" + c.dirs[i] + ":password}"
	voters := []string{c.address(0, 2), c.address(1, 2), c.address(2, 2)}
	settings := orPanic(config.Load(config.Options{SecureListeners: true, Overrides: testkit.QuorumNode(i+1, "broker,controller", voters,
		"log.dirs="+filepath.Join(c.dirs[i], "data"), "barnabas.admin.listener=",
		fmt.Sprintf("listeners=CLIENTS://%s,NODES://%s,CONTROLLER://%s", c.address(i, 0), c.address(i, 1), c.address(i, 2)),
		"listener.security.protocol.map=CLIENTS:SASL_PLAINTEXT,NODES:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
		"inter.broker.listener.name=NODES", "barnabas.cluster.secret=the secret of the cluster of a test",
		"config.providers=dir", "config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider",
		"sasl.enabled.mechanisms=SCRAM-SHA-512", "sasl.mechanism.inter.broker.protocol=SCRAM-SHA-512",
		"listener.name.clients.scram-sha-512.sasl.jaas.config="+scramModule+" required;",
		"listener.name.nodes.scram-sha-512.sasl.jaas.config="+scramModule+` required username="node" password="`+variable+`";`,
		"barnabas.scram.users=SCRAM-SHA-512=[name=admin,password=admin];SCRAM-SHA-512=[name=node,password="+variable+"]",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:admin;User:node",
		"barnabas.node.principals=User:node", "barnabas.sasl.close.on.password.change=true",
		"default.replication.factor=3", "min.insync.replicas=2", "num.partitions=3", "auto.create.topics.enable=true",
	)}))
	var err error
	if c.nodes[i], err = node.Open(c.t.Context(), node.Options{Config: settings, Extensions: extensions.All{}, NoSync: true}); err != nil {
		c.t.Error(err)
	}
}

// startAll starts the whole cluster, with one password for each node.
func (c *passwordCluster) startAll(passwords ...string) {
	var starting sync.WaitGroup
	for i, password := range passwords {
		starting.Go(func() { c.start(i, password) })
	}
	starting.Wait()
	if c.t.Failed() {
		c.t.FailNow()
	}
}

func (c *passwordCluster) stopAll() {
	var stopping sync.WaitGroup
	for i, n := range c.nodes {
		if n != nil {
			stopping.Go(func() { n.Close(context.Background()) })
		}
		c.nodes[i] = nil
	}
	stopping.Wait()
}

func (c *passwordCluster) restart(i int, password string) {
	c.nodes[i].Close(context.Background())
	c.start(i, password)
	if c.t.Failed() {
		c.t.FailNow()
	}
}

func (c *passwordCluster) isInSync() bool {
	for _, n := range c.nodes {
		topic := n.Store().Image().Topic("orders")
		if topic == nil {
			return false
		}
		for i := range int32(3) {
			if len(topic.Partition(i).ISR) < 3 {
				return false
			}
		}
	}
	return true
}

func TestPasswordOfNodesChangesUnderLoad(t *testing.T) {
	t.Parallel()
	ports, release, err := peers.HoldPorts(9)
	if err != nil {
		t.Fatal(err)
	}
	defer release()
	c := &passwordCluster{t: t, ports: ports, dirs: [3]string{t.TempDir(), t.TempDir(), t.TempDir()}}
	defer c.stopAll()
	c.startAll("old", "old", "old")
	admin := []string{"-b", c.address(2, 0), "-C", writeFile(t, "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\n"+
		"sasl.jaas.config="+scramModule+` required username="admin" password="admin";`)}
	client := orPanic(kgo.NewClient(kgo.SeedBrokers(c.address(0, 0), c.address(1, 0), c.address(2, 0)), kgo.SASL(scramLogin("admin", "admin")),
		kgo.AllowAutoTopicCreation(), kgo.UnknownTopicRetries(-1), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0),
		kgo.MetadataMinAge(50*time.Millisecond), kgo.RetryBackoffFn(func(int) time.Duration { return 50 * time.Millisecond })))

	// The producer has one record in flight, so a lost or a repeated record shows in the next offset.
	var acknowledged atomic.Int64
	var producing sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	defer producing.Wait()
	defer client.Close()
	defer stop()
	producing.Go(func() {
		for n := int64(0); ; n = acknowledged.Add(1) {
			r, err := client.ProduceSync(ctx, &kgo.Record{Topic: "orders", Partition: int32(n % 3), Value: []byte("order")}).First()
			if ctx.Err() != nil {
				return
			}
			if err != nil || r.Offset != n/3 {
				t.Errorf("record %d has offset %d: %v", n, r.Offset, err)
				return
			}
		}
	})
	// The second wait needs all three replicas, because they are in sync.
	wantReplication := func(when string) {
		t.Helper()
		testkit.Eventually(t, "all replicas are in sync "+when, c.isInSync)
		goal := acknowledged.Load() + 30
		testkit.Eventually(t, "all replicas get records "+when, func() bool { return acknowledged.Load() >= goal && c.isInSync() })
	}
	wantReplication("at the start")

	runUserCommand(t, "password node --keep-old 1h", "new", admin...)
	c.restart(0, "old")
	wantReplication("after a restart with the old password")
	c.restart(1, "new")
	wantReplication("after a restart with the new password")
	c.stopAll()
	c.startAll("old", "new", "old")
	wantReplication("after a start of the whole cluster")
	for _, i := range []int{0, 2} {
		c.restart(i, "new")
		wantReplication("during the rolling restart")
	}

	leaked := orPanic(logInWith(t, c.address(0, 1), scramLogin("node", "old")))
	runUserCommand(t, "expire-old-password node", "", admin...)
	testkit.Eventually(t, "a connection with the old password is closed", func() bool { return !isServed(t, leaked) })
	wantReplication("after the old password has expired")
	if _, err := logInWith(t, c.address(0, 1), scramLogin("node", "old")); err == nil {
		t.Error("the old password is still accepted")
	}
	t.Logf("%d records were acknowledged", acknowledged.Load())
}

package integration

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/metadata"
)

// loginCluster is brokers with logins and ACLs, and with no setting for the audit log. Each password is the name of its user.
type loginCluster struct {
	t               *testing.T
	settings        []string
	addresses, dirs []string
	voter           string // the address of node 1 as a controller; empty on ZooKeeper
	nodes           []*node.Node
}

// startLoginCluster starts the nodes 1 to count. zooKeeper may be empty.
func startLoginCluster(t *testing.T, count int, zooKeeper string, more ...string) *loginCluster {
	c := newLoginCluster(t, count, zooKeeper, more...)
	for id := range count {
		c.start(id + 1)
	}
	c.await(fmt.Sprintf(`(?m)^ *%d `, count), "cluster brokers")
	return c
}

func newLoginCluster(t *testing.T, count int, zooKeeper string, more ...string) *loginCluster {
	c := &loginCluster{t: t, nodes: make([]*node.Node, count), settings: append([]string{
		"sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256", "sasl.mechanism.inter.broker.protocol=PLAIN", "inter.broker.listener.name=SASL_PLAINTEXT",
		"listener.name.sasl_plaintext.plain.sasl.jaas.config=" + plainModule + ` required username="admin" password="admin" user_admin="admin";`,
		"listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;",
		"super.users=User:admin;User:ANONYMOUS", "barnabas.admin.listener=", "connection.failed.authentication.delay.ms=0",
		"barnabas.durable=off", "min.insync.replicas=1", "controller.quorum.election.timeout.ms=200",
	}, more...)}
	if zooKeeper == "" {
		c.voter = peers.HoldAddress(t)
		c.settings = append(c.settings, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
			"controller.listener.names=CONTROLLER", "controller.quorum.voters=1@"+c.voter,
			"listener.security.protocol.map=SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT")
	} else {
		c.settings = append(c.settings, "authorizer.class.name=kafka.security.authorizer.AclAuthorizer", "zookeeper.connect="+zooKeeper)
	}
	for range count {
		c.addresses, c.dirs = append(c.addresses, peers.HoldAddress(t)), append(c.dirs, t.TempDir())
	}
	t.Cleanup(func() {
		for id := count; id > 0; id-- {
			c.stop(id)
		}
	})
	return c
}

func (c *loginCluster) start(id int, more ...string) {
	c.t.Helper()
	own := []string{fmt.Sprint("node.id=", id), "log.dirs=" + c.dirs[id-1], "listeners=SASL_PLAINTEXT://" + c.addresses[id-1]}
	if c.voter != "" && id == 1 {
		own[2] += ",CONTROLLER://" + c.voter
		own = append(own, "process.roles=broker,controller")
	} else if c.voter != "" {
		own = append(own, "process.roles=broker")
	}
	c.open(id, slices.Concat(own, c.settings, more))
}

func (c *loginCluster) open(id int, settings []string) {
	c.t.Helper()
	loaded, err := config.Load(config.Options{SecureListeners: true, Overrides: settings})
	if err == nil {
		c.nodes[id-1], err = node.Open(c.t.Context(), node.Options{Config: loaded, NoSync: true})
	}
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *loginCluster) stop(id int) {
	if n := c.nodes[id-1]; n != nil {
		c.nodes[id-1] = nil
		n.Close(context.Background())
	}
}

// runAs runs a command, and returns its exit code, standard output and standard error.
func (c *loginCluster) runAs(user, stdin, command string) (int, string, string) {
	mechanism := "SCRAM-SHA-256"
	if user == "admin" {
		mechanism = "PLAIN"
	}
	args := append(strings.Fields(command), "-b", c.addresses[0], "-X", "security.protocol=SASL_PLAINTEXT", "-X", "sasl.mechanism="+mechanism,
		"-X", "sasl.username="+user, "-X", "sasl.password="+user)
	var out, errs strings.Builder
	code := cli.Run(args, cli.Streams{Stdin: strings.NewReader(stdin), Stdout: &out, Stderr: &errs, Getenv: func(string) string { return "" }})
	return code, out.String(), errs.String()
}

// want runs a command as admin, and checks its exit code and that its output matches all patterns. A pattern that begins with ! must
// not match.
func (c *loginCluster) want(code int, command string, patterns ...string) {
	c.t.Helper()
	got, out, errs := c.runAs("admin", "", command)
	isRight := got == code
	for _, p := range patterns {
		p, isNegated := strings.CutPrefix(p, "!")
		isRight = isRight && regexp.MustCompile(p).MatchString(out+errs) != isNegated
	}
	if !isRight {
		c.t.Fatalf("%s: want exit code %d and %q, got %d:\n%s%s", command, code, patterns, got, out, errs)
	}
}

func (c *loginCluster) await(pattern, command string) {
	c.t.Helper()
	testkit.Eventually(c.t, "output that matches "+pattern, func() error {
		if _, out, errs := c.runAs("admin", "", command); !regexp.MustCompile(pattern).MatchString(out + errs) {
			return fmt.Errorf("%s prints:\n%s%s", command, out, errs)
		}
		return nil
	})
}

func (c *loginCluster) createUser(name string) {
	c.t.Helper()
	password := filepath.Join(c.t.TempDir(), "password")
	if err := os.WriteFile(password, []byte(name), 0o600); err != nil {
		c.t.Fatal(err)
	}
	c.want(0, "user create "+name+" -m SCRAM-SHA-256 --iterations 4096 --password-file "+password)
}

func (c *loginCluster) connect(id int, user, password string, more ...kgo.Opt) *kgo.Client {
	client := orPanic(kgo.NewClient(append(more, kgo.SeedBrokers(c.addresses[id-1]), kgo.ClientID(user+"-app"), kgo.DisableClientMetrics(),
		kgo.SASL(scram.Auth{User: user, Pass: password}.AsSha256Mechanism()))...))
	c.t.Cleanup(client.Close)
	return client
}

func TestDefaultAuditLogFollowsAUserFromCreationToDeletion(t *testing.T) {
	t.Parallel()
	c := startLoginCluster(t, 1, "")
	c.createUser("carl")
	c.createUser("auditor")
	c.want(0, "topic create payments")
	c.want(0, "acl create --allow-principal User:carl --operation Write --topic pay --resource-pattern-type prefixed")
	c.want(0, "acl create --allow-principal User:carl --operation Describe --topic payments")
	c.want(0, "quota set --user carl producer_byte_rate=1000000")
	c.want(0, "acl list --topic payments", "not listed: 1 ACL for a prefix or", "!Prefixed")
	c.want(0, "acl list --topic payments -o json", "!not listed")
	c.want(0, "user describe carl", `last login +none since`, `connections +none`)
	c.want(1, "user describe nobody", "there is no user nobody")
	c.want(0, "user describe carl --client java", "sasl.mechanism=SCRAM-SHA-256", "!spring")

	// Each of the three permissions is needed.
	for _, grant := range []string{"DescribeConfigs --cluster", "Describe --cluster", "Read --topic __barnabas_audit"} {
		if code, out, errs := c.runAs("auditor", "", "audit search"); code != 1 || out != "" || !strings.Contains(errs, "A search needs") {
			t.Fatalf("without %s: %d, %s%s", grant, code, out, errs)
		}
		c.want(0, "acl create --allow-principal User:auditor --operation "+grant)
	}
	if code, out, errs := c.runAs("auditor", "", "audit search --topic payments --kind administration"); code != 0 || !strings.Contains(out, "PREFIXED:pay ") {
		t.Errorf("the auditor gets %d, %s%s", code, out, errs)
	}

	c.want(0, "config set topic payments barnabas.audit.access=true")
	carl := c.connect(1, "carl", "carl", kgo.DefaultProduceTopic("payments"))
	if err := carl.ProduceSync(t.Context(), kgo.StringRecord("v")).FirstErr(); err != nil {
		t.Fatal(err)
	}
	c.want(4, "audit search --topic payments --since -1h --summary", "User:carl +Write", "not searched: topic payments from .* until .*: it was not audited")
	c.want(0, "user describe carl", `SCRAM-SHA-256, set at .*0 days ago`, `last login +2`, `from 127.0.0.1, client id carl-app`,
		`quota +producer_byte_rate=1000000 for user carl`, `ACL +Allow User:carl Write on prefixed topic pay`)

	c.createUser("idle")
	c.want(0, "acl create --allow-principal User:idle --operation Read --topic payments")
	c.stop(1)
	c.start(1)
	c.want(4, "security report --unused-days 0", "unused-acl +Allow User:idle", "!unused-acl +Allow User:carl +Describe",
		"unused-user +User idle", "!unused-user +User carl", "!orphan-acl", "!there is no audit log")
	if err := carl.ProduceSync(t.Context(), kgo.StringRecord("v")).FirstErr(); err != nil {
		t.Fatal(err)
	}

	c.want(0, "user delete carl")
	c.await("authentication closed User:carl .* no longer valid", "audit search --principal carl")
	c.connect(1, "carl", "carl").Ping(t.Context())
	c.want(4, "security report", "orphan-acl +User carl was deleted, but still has 2 ACLs")
	c.want(0, "acl delete --resource-pattern-type match --topic payments --execute")
	c.want(0, "audit search --principal User:carl", "authentication failed .* tried=User:carl", "User:carl delete SCRAM", "Quota:user=carl",
		"PREFIXED:pay delete ACLs: ALLOW User:carl WRITE", "!User:idle .* tried")

	// Later searches know of a run without the log.
	c.stop(1)
	before := orPanic(os.Stat(filepath.Join(c.dirs[0], audit.DefaultName))).Size()
	c.start(1, "barnabas.audit.log.file=off")
	c.want(4, "audit search", "not searched: node 1: it has no audit log")
	c.stop(1)
	if after := orPanic(os.Stat(filepath.Join(c.dirs[0], audit.DefaultName))).Size(); after != before {
		t.Errorf("the file has grown from %d to %d bytes", before, after)
	}
	c.start(1)
	c.want(4, "audit search", "not searched: node 1 from .* until .*: the node had no audit log")
}

func TestBrokerServesWithoutItsDefaultAuditFile(t *testing.T) {
	t.Parallel()
	c := startLoginCluster(t, 1, "")
	c.stop(1)
	path := filepath.Join(c.dirs[0], audit.DefaultName)
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(filepath.Join(c.dirs[0], "missing", "file"), path); err != nil {
		t.Fatal(err)
	}
	c.start(1)
	c.want(0, "topic create payments -c barnabas.audit.access=true")
	c.want(0, "produce payments one")
	c.want(4, "audit search --since -1h", "not searched: node 1")
}

func TestRolledBackAuditLogIsAGap(t *testing.T) {
	t.Parallel()
	// The chain's head is in the metadata, so it shows the loss also if the mark in the data directory is as old as the log.
	for name, restored := range map[string][]string{"plain": {audit.DefaultName}, "chained": {audit.DefaultName, ".barnabas-audit-end"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var settings []string
			if name == "chained" {
				key := filepath.Join(t.TempDir(), "audit.key")
				orPanic(keys.CreateFile(key))
				settings = append(settings, "barnabas.audit.key.file="+key)
			}
			c := startLoginCluster(t, 1, "", settings...)
			c.want(0, "topic create before")
			c.await("Topic:before", "audit search --api CreateTopics")
			c.stop(1)
			copies := map[string][]byte{}
			for _, file := range restored {
				copies[file], _ = os.ReadFile(filepath.Join(c.dirs[0], file))
			}
			c.start(1)
			c.want(0, "topic create lost")
			c.await("Topic:lost", "audit search --api CreateTopics")
			c.want(0, "audit search --api CreateTopics")
			if name == "chained" { // a stop waits only briefly for its head
				last := bytes.Count(copies[audit.DefaultName], []byte("\n"))
				c.stop(1)
				c.start(1)
				testkit.Eventually(t, "a head after the copy", func() bool {
					head, _ := audit.ParseHead(c.nodes[0].Store().Image().Config(metadata.BrokerResource, "")[metadata.AuditHeadKey(1)])
					return head.Last > int64(last)
				})
			}
			c.stop(1)
			for file, content := range copies {
				if err := os.WriteFile(filepath.Join(c.dirs[0], file), content, 0o600); err != nil {
					t.Fatal(err)
				}
			}
			c.start(1)
			c.await("not searched: node 1 from .* until .*: its log has lost its end", "audit search --api CreateTopics")
			c.want(4, "audit search --api CreateTopics", "Topic:before", "!Topic:lost")
		})
	}
}

//go:build long

package zookeeper_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/tests/compat/internal/mixed"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

func startClosedCluster(t *testing.T, brokers int) *mixed.Checker {
	nodes := cluster.NewForTest(t, cluster.Options{Brokers: brokers, ZooKeeper: true, ZooKeeperServers: 3, Closed: true,
		ZooKeeperConfig: map[string]string{"maxSessionTimeout": "300000"},
		Config: map[string]string{"zookeeper.session.timeout.ms": "300000", // brokers keep their sessions while they are frozen
			"authorizer.class.name": "kafka.security.authorizer.AclAuthorizer", "super.users": "User:ANONYMOUS"},
		Configure: func(_ *cluster.Node, o *peers.BrokerOptions) error {
			o.SASLPort = peers.AnyPort
			return nil
		}})
	if err := nodes.StartInOrder(); err != nil {
		t.Fatal(err)
	}
	return mixed.NewChecker(t, nodes)
}

// Apache Kafka takes the id of a stopped broker that has replicas, as in an attempt to roll that broker back.
func TestApacheBrokerCannotJoinAClosedCluster(t *testing.T) {
	c := startClosedCluster(t, 3)
	c.CreateTopic("orders", []int32{3, 1, 2}, []int32{2, 3, 1})
	c.Produce("orders", 2, "at first")
	if err := c.Brokers[3].Stop(cluster.WaitTimeout); err != nil {
		t.Fatal(err)
	}
	c.WaitForISR("orders", 2, 1, 2)
	conn, _, err := zk.Connect(strings.Split(c.Cluster.ZooKeeperAddress(), ","), time.Minute, zk.WithLogInfo(false))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	waitForZnode := func(path, text string, has bool) {
		t.Helper()
		testkit.Eventually(t, fmt.Sprintf("%s to have %s: %t", path, text, has), func() bool {
			data, _, err := conn.Get(path)
			return err == nil && strings.Contains(string(data), text) == has
		}, testkit.Within(cluster.WaitTimeout))
	}
	dir := t.TempDir()
	startApache := func(version string) (*peers.Broker, error) {
		return peers.CacheFor(t).StartBroker(peers.Apache39OverZK, peers.BrokerOptions{Dir: filepath.Join(dir, version), JVM: mixed.JVM,
			Config: map[string]string{"broker.id": "3", "node.id": "3", "inter.broker.protocol.version": version,
				"zookeeper.connect": c.Cluster.ZooKeeperAddress(), "zookeeper.connection.timeout.ms": "60000"}})
	}
	checkNoMember := func(when string) {
		t.Helper()
		mixed.WaitForBrokers(t, 2, c.Cluster.Addresses()[:2])
		if _, err := c.Admin.CreateTopic(t.Context(), 1, 3, nil, "wide"); !errors.Is(err, kerr.InvalidReplicationFactor) {
			t.Errorf("%s, a topic with three replicas gets %v", when, err)
		}
		c.Produce("orders", 2, when)
		c.WaitForISR("orders", 2, 1, 2)
	}

	// With an old protocol version, Apache Kafka does not read the features, and registers.
	old, err := startApache("2.6")
	if err != nil {
		t.Fatal(err)
	}
	defer old.Close()
	waitForZnode("/brokers/ids/3", "barnabas", false)
	checkNoMember("after its registration")
	if logs, err := filepath.Glob(filepath.Join(old.DataDir, "orders-*")); err != nil || len(logs) > 0 {
		t.Errorf("Apache Kafka has the replicas %q, error %v", logs, err)
	}

	// It wins an election while our brokers are frozen, and empties /feature.
	signal := func(s syscall.Signal) {
		for _, n := range c.Cluster.Nodes()[:2] {
			if err := syscall.Kill(n.Pid, s); err != nil {
				t.Fatal(err)
			}
		}
	}
	signal(syscall.SIGSTOP)
	if err := conn.Delete("/controller", -1); err != nil {
		t.Fatal(err)
	}
	waitForZnode("/controller", `"brokerid":3`, true)
	waitForZnode("/feature", metadata.LevelFeature, false)
	testkit.Eventually(t, "Apache Kafka to send commands", func() bool {
		return len(askNode[*kmsg.MetadataResponse](t, &cluster.Node{Broker: old}, new(kmsg.MetadataRequest)).Topics) > 0
	}, testkit.Within(cluster.WaitTimeout), testkit.Every(100*time.Millisecond))
	signal(syscall.SIGCONT)
	waitForZnode("/controller", `"brokerid":3`, false)
	waitForZnode("/feature", metadata.LevelFeature, true)
	checkNoMember("after its election")
	if err := old.Close(); err != nil {
		t.Log(err)
	}

	current, err := startApache("3.9")
	if err == nil {
		current.Close()
		t.Fatal("Apache Kafka has started with its own protocol version")
	}
	if log, _ := os.ReadFile(filepath.Join(dir, "3.9", "broker.log")); !strings.Contains(string(log), metadata.LevelFeature) {
		t.Errorf("Apache Kafka has exited for another reason than our feature: %v\n%s", err, log)
	}
	if err := c.Brokers[3].Start(); err != nil {
		t.Fatal(err)
	}
	c.WaitForISR("orders", 2, 1, 2, 3)
	c.CheckRecords("orders")
}

// A consumer can have an offset from the next leader, and metadata from the broker that has lost its session.
func TestBrokerWithoutSessionResetsNoConsumer(t *testing.T) {
	c := startCluster(t, nil, peers.Barnabas, peers.Barnabas)
	c.CreateTopic("orders", []int32{1, 2})
	waitForCode := func(want protocol.ErrorCode) {
		t.Helper()
		testkit.Eventually(t, want.Error(), func() bool {
			conn, err := peers.Dial(c.Brokers[1].Addr, "test")
			if err != nil {
				return false
			}
			defer conn.Close()
			_, code, _ := conn.Fetch(protocol.TopicPartition{Topic: "orders"}, 10)
			return code == want
		}, testkit.Within(cluster.WaitTimeout), testkit.Every(200*time.Millisecond))
	}
	waitForCode(protocol.ErrOffsetOutOfRange)
	c.Cluster.KillZooKeeper()
	c.Brokers[2].Kill() // it is the witness
	waitForCode(protocol.None)
	if err := c.Cluster.StartZooKeeper(); err != nil {
		t.Fatal(err)
	}
	waitForCode(protocol.ErrOffsetOutOfRange)
}

func TestApacheToolsWorkOnAClosedCluster(t *testing.T) {
	c := startClosedCluster(t, 2)
	cache, connect := peers.CacheFor(t), c.Cluster.ZooKeeperAddress()
	tool := func(version, line string, wanted ...string) {
		t.Helper()
		jars, err := cache.Jars(version)
		if err != nil {
			t.Fatal(err)
		}
		out, err := exec.Command("java", slices.Concat(peers.ToolJVM, []string{"-cp", filepath.Join(jars, "*")}, strings.Fields(line))...).CombinedOutput()
		if err != nil || slices.ContainsFunc(wanted, func(text string) bool { return !strings.Contains(string(out), text) }) {
			t.Fatalf("%s: %v, want %q in:\n%s", line, err, wanted, out)
		}
	}
	waitForOutput := func(line, want string) {
		t.Helper()
		testkit.Eventually(t, line+" to print "+want, func() bool {
			out, _ := exec.Command(c.Cluster.Program, strings.Fields(line+" -b "+c.Brokers[2].Addr)...).Output()
			return strings.Contains(string(out), want)
		}, testkit.Within(cluster.WaitTimeout), testkit.Every(time.Second))
	}
	configs := "kafka.admin.ConfigCommand --zookeeper " + connect
	acls := "kafka.admin.AclCommand --authorizer-properties zookeeper.connect=" + connect

	expectOutput(c, "User:anna", "", "acl", "create", "--allow-principal", "User:anna", "--operation", "Read", "--topic", "orders")
	tool("3.9.2", acls+" --add --allow-principal User:bob --operation Read --topic orders")
	tool("3.9.2", acls+" --list", "User:anna", "User:bob")
	waitForOutput("acl list", "User:bob")

	c.CreateTopic("orders", []int32{1, 2}) // the tool of 3.9 changes topics only through a broker
	tool("2.8.2", configs+" --entity-type topics --entity-name orders --alter --add-config max.message.bytes=123457")
	tool("2.8.2", configs+" --entity-type topics --describe", "min.insync.replicas=2", "max.message.bytes=123457")
	waitForOutput("config describe topic orders -o json", "123457")

	expectOutput(c, "bob", "the first password\n", "user", "create", "bob", "--password-stdin", "--mechanism", "SCRAM-SHA-256")
	waitForLogins(c, nil, "the first password")
	expectOutput(c, "is valid until", "the second password\n", "user", "password", "bob", "--password-stdin", "--keep-old", "1h")
	tool("3.9.2", configs+" --entity-type users --entity-name bob --describe", "SCRAM-SHA-256=")
	if err := c.Brokers[2].Stop(cluster.WaitTimeout); err != nil { // after a kill, the start would wait for the long session
		t.Fatal(err)
	}
	if err := c.Brokers[2].Start(); err != nil {
		t.Fatal(err)
	}
	waitForLogins(c, nil, "the first password", "the second password")
	tool("3.9.2", configs+" --entity-type users --entity-name bob --alter --add-config SCRAM-SHA-256=[password=third]")
	waitForLogins(c, nil, "third")
	waitForLogins(c, kerr.SaslAuthenticationFailed, "the first password", "the second password")
}

// waitForLogins waits until the user bob gets a result on each broker with each password.
func waitForLogins(c *mixed.Checker, want error, passwords ...string) {
	c.Helper()
	for _, n := range c.Brokers {
		for _, password := range passwords {
			testkit.Eventually(c.T, fmt.Sprintf("%q to get %v on broker %d", password, want, n.ID), func() bool {
				client, err := kgo.NewClient(kgo.SeedBrokers(n.Address(n.Options.SASLPort)), kgo.SASL(scram.Auth{User: "bob", Pass: password}.AsSha256Mechanism()))
				if err != nil {
					c.Fatal(err)
				}
				defer client.Close()
				ctx, cancel := context.WithTimeout(c.Context(), 30*time.Second)
				defer cancel()
				return errors.Is(client.Ping(ctx), want)
			}, testkit.Within(cluster.WaitTimeout), testkit.Every(time.Second))
		}
	}
}

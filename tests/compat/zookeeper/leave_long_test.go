//go:build long

package zookeeper_test

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
	"github.com/barnabas-broker/barnabas/tests/compat/internal/mixed"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// Two voters and a third broker leave ZooKeeper while they run. tests/faults has the move under load, and its interruptions.
func TestRunningClusterLeavesZooKeeper(t *testing.T) {
	tools.Need(t, "java", "mvn")
	t.Parallel()
	nodes := cluster.NewForTest(t, cluster.Options{Brokers: 3, Voters: 2, ZooKeeper: true})
	nodes.LeaveZooKeeper() // so that the nodes get the settings of a quorum
	nodes.Config = map[string]string{"zookeeper.connect": nodes.ZooKeeperAddress(), "zookeeper.connection.timeout.ms": "60000",
		"broker.session.timeout.ms": "60000", "auto.leader.rebalance.enable": "false", "password.encoder.secret": "secret",
		"super.users": "User:ANONYMOUS", "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer"}
	if err := errors.Join(nodes.StartInOrder(), nodes.Connect()); err != nil {
		t.Fatal(err)
	}
	c := mixed.NewChecker(t, nodes)
	m := &migration{t: t, c: c}
	m.createMetadata()
	const password = "listener.name.plaintext.ssl.key.password"
	m.run("", "config", "set", "broker", "3", password+"=only-for-broker-3")
	c.Produce("orders", 4, "on ZooKeeper")
	offsets := []oldOffset{{"orders", 3, 42, ""}}
	if response := responseText(c, 1, commitRequest("readers", offsets)); response != "orders-3: error 0" {
		t.Fatal(response)
	}
	m.stop(3) // such a cluster needs migrate copy
	if out, err := m.migrate("leave", "--execute", m.properties(1)); err == nil || !strings.Contains(out, "is offline") {
		t.Fatalf("without a broker: %v\n%s", err, out)
	}
	m.start(3, peers.Barnabas)
	m.run("Next: barnabas migrate leave", "migrate", "check", "--wait", "3m", m.properties(1))
	m.run("add --execute", "migrate", "leave", m.properties(1))
	m.run("No move is under way", "migrate", "cancel", m.properties(1))
	before := m.partitionsOf("orders")

	m.run("has left ZooKeeper", "migrate", "leave", "--execute", "--freeze-limit", "3m", "--timeout", "5m", m.properties(1))
	m.run("are the same", "migrate", "verify", m.properties(1))
	c.CreateTopic("later", []int32{3, 2, 1})
	if after := m.partitionsOf("orders"); !reflect.DeepEqual(before, after) {
		t.Errorf("the partitions were %+v, and are %+v", before, after)
	}
	c.Produce("orders", 4, "after the move")
	m.awaitOldOffset(offsets)
	m.run("has left ZooKeeper", "migrate", "leave", m.properties(2))
	m.run("1 committed", "migrate", "offsets", m.properties(1))
	m.run("has left ZooKeeper", "migrate", "leave", "--execute", m.properties(2))
	if out, err := m.migrate("cancel", m.properties(1)); err == nil {
		t.Errorf("there is a rollback after the commit: %s", out)
	}
	m.run("", "cluster", "status", "--wait", "3m") // the open znodes are no incident any more
	m.checkDirectWriteIsReported()

	// A start needs no ZooKeeper, with the setting or without it.
	nodes.KillZooKeeper()
	for _, id := range []int32{1, 3, 2} {
		m.start(id, peers.Barnabas)
		if err := nodes.WaitForReplicas(); err != nil {
			t.Fatal(err)
		}
		delete(nodes.Config, "zookeeper.connect")
	}
	c.Produce("orders", 4, "without ZooKeeper")
	c.CheckRecords("orders")
	m.awaitOldOffset(offsets)
}

// Broker 3 has the right ids and addresses of the voters, but in wrong pairs.
func TestMoveWithWronglyPairedVotersIsAborted(t *testing.T) {
	tools.Need(t, "java", "mvn")
	t.Parallel()
	nodes := cluster.NewForTest(t, cluster.Options{Brokers: 3, Voters: 2, ZooKeeper: true, Configure: func(n *cluster.Node, o *peers.BrokerOptions) error {
		if n.ID == 3 {
			o.Config["controller.quorum.voters"] = strings.NewReplacer("1@", "2@", "2@", "1@").Replace(o.Config["controller.quorum.voters"])
		}
		return nil
	}})
	nodes.LeaveZooKeeper()
	nodes.Config = map[string]string{"zookeeper.connect": nodes.ZooKeeperAddress(), "zookeeper.connection.timeout.ms": "60000"}
	if err := errors.Join(nodes.StartInOrder(), nodes.Connect()); err != nil {
		t.Fatal(err)
	}
	m := &migration{t: t, c: mixed.NewChecker(t, nodes)}
	out, err := m.migrate("leave", "--execute", m.properties(1))
	if err == nil || !strings.Contains(out, "broker 3: its controller.quorum.voters has") {
		t.Fatalf("%v: %s", err, out)
	}
	m.c.CreateTopic("later", []int32{3, 2, 1})
}

func TestVerifyComparesSettingsOfClosedCluster(t *testing.T) {
	tools.Need(t, "java", "mvn")
	t.Parallel()
	nodes := cluster.NewForTest(t, cluster.Options{Brokers: 1, ZooKeeper: true})
	nodes.LeaveZooKeeper()
	nodes.Config = map[string]string{"zookeeper.connect": nodes.ZooKeeperAddress(), "zookeeper.connection.timeout.ms": "60000"}
	if err := errors.Join(nodes.StartInOrder(), nodes.Connect()); err != nil {
		t.Fatal(err)
	}
	m := &migration{t: t, c: mixed.NewChecker(t, nodes)}
	m.run("", "cluster", "close-to-apache", "--execute")
	m.run("", "config", "set", "group", "workers", "share.auto.offset.reset=earliest")
	m.run("", "config", "set", "client-metrics", "all", "interval.ms=60000")
	m.run("has left ZooKeeper", "migrate", "leave", "--execute", "--freeze-limit", "3m", "--timeout", "5m", m.properties(1))
	m.run("are the same", "migrate", "verify", m.properties(1))

	m.run("", "config", "set", "group", "workers", "share.auto.offset.reset=latest")
	verify := exec.Command(nodes.Program, "migrate", "verify", m.properties(1))
	verify.Env = append(os.Environ(), "BARNABAS_BOOTSTRAP="+m.c.Brokers[1].Addr)
	out, _ := verify.CombinedOutput()
	if !strings.Contains(string(out), `group "workers", share.auto.offset.reset=earliest`) {
		t.Errorf("verify does not name the setting:\n%s", out)
	}
}

// run runs a command against broker 1, which must succeed and print a text.
func (m *migration) run(want string, args ...string) {
	m.t.Helper()
	out, err := exec.Command(m.c.Cluster.Program, append(args, "--bootstrap-server", m.c.Brokers[1].Addr)...).CombinedOutput()
	if err != nil || !strings.Contains(string(out), want) {
		m.t.Fatalf("%s does not print %q: %v\n%s", args, want, err, out)
	}
}

func (m *migration) partitionsOf(topic string) kadm.PartitionDetails {
	topics, err := m.c.Admin.ListTopics(m.t.Context(), topic)
	if err = errors.Join(err, topics.Error()); err != nil {
		m.t.Fatal(err)
	}
	return topics[topic].Partitions
}

// awaitOldOffset waits until the coordinator returns the offset. No broker may respond that there is none.
func (m *migration) awaitOldOffset(offsets []oldOffset) {
	testkit.Eventually(m.t, "the offset of an old client", func() bool {
		return slices.ContainsFunc(slices.Collect(maps.Keys(m.c.Brokers)), func(id int32) bool {
			read := responseText(m.c, id, fetchRequest("readers", offsets))
			if strings.HasSuffix(read, "error 3") {
				m.t.Fatalf("broker %d: %s", id, read)
			}
			return strings.Contains(read, fmt.Sprintf("offset %d,", offsets[0].offset))
		})
	}, testkit.Within(cluster.WaitTimeout))
}

// checkDirectWriteIsReported revokes an ACL in the former ZooKeeper.
func (m *migration) checkDirectWriteIsReported() {
	t := m.t
	conn, _, err := zk.Connect([]string{m.c.Cluster.ZooKeeperAddress()}, time.Minute, zk.WithLogInfo(false))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if err := conn.Delete("/kafka-acl-extended/prefixed/Topic/orders", -1); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "the incident", func() bool {
		log, _ := os.ReadFile(m.c.Brokers[1].LogPath)
		return strings.Contains(string(log), "A program has changed the metadata in ZooKeeper")
	}, testkit.Within(cluster.WaitTimeout), testkit.Every(200*time.Millisecond))
	if out, _ := m.migrate("verify", "--bootstrap-server", m.c.Brokers[1].Addr, m.properties(1)); !strings.Contains(out, "only with the brokers:  ACL") {
		t.Errorf("verify does not name the ACL:\n%s", out)
	}
}

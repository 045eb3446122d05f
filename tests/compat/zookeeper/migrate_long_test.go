//go:build long

package zookeeper_test

import (
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
	"github.com/barnabas-broker/barnabas/tests/compat/internal/mixed"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// The command barnabas migrate moves a cluster of Apache Kafka on ZooKeeper to Barnabas on ZooKeeper, one broker at a time, and
// then off ZooKeeper. All records and all metadata are there at the end.
func TestMigrationAwayFromZooKeeper(t *testing.T) {
	tools.Need(t, "java", "mvn")
	nodes := cluster.NewForTest(t, cluster.Options{Kinds: []peers.Kind{peers.Apache39OverZK}, Brokers: 2, ZooKeeper: true, ZooKeeperRoot: "/kafka",
		JVM: mixed.JVM, Configure: configureForMigration})
	if err := nodes.StartInOrder(); err != nil {
		t.Fatal(err)
	}
	c := mixed.NewChecker(t, nodes)
	m := &migration{t: t, c: c}
	m.createMetadata()
	c.Produce("orders", 4, "to Apache Kafka")
	offsets := []oldOffset{{"orders", 3, 42, ""}}
	if response := responseText(c, 1, commitRequest("readers", offsets)); response != "orders-3: error 0" {
		t.Fatal(response)
	}
	if out, err := m.migrate("copy", m.properties(1)); err == nil || !strings.Contains(out, "stop all brokers first") {
		t.Fatalf("the metadata is copied while brokers run: %v\n%s", err, out)
	}

	m.replaceBrokers()
	staleCopy := m.copyAndCancel()
	zooKeeperProperties := m.leaveZooKeeper(staleCopy)
	c.WaitForISR("orders", 4, 1, 2)
	c.Produce("orders", 4, "without ZooKeeper")
	c.CheckRecords("orders")
	out, err := m.migrate("verify", "--bootstrap-server", c.Brokers[1].Addr, zooKeeperProperties)
	if err != nil || !strings.Contains(out, "are the same") {
		t.Errorf("%v\n%s", err, out)
	}
	for _, want := range []string{"1 committed, 0 already present", "0 committed, 1 already present"} {
		if out, err := m.migrate("offsets", "--bootstrap-server", c.Brokers[1].Addr, zooKeeperProperties); err != nil || !strings.Contains(out, want) {
			t.Errorf("want %s, got %v\n%s", want, err, out)
		}
	}
	read := ""
	for id := range c.Brokers { // one of them is the coordinator; clients of that time do not look it up
		read += responseText(c, id, fetchRequest("readers", offsets)) + "\n"
	}
	if !strings.Contains(read, "orders-3: offset 42,") {
		t.Errorf("the offset of an old client is not there:\n%s", read)
	}
	if out, err := m.migrate("cancel", m.properties(2)); err == nil {
		t.Errorf("there is a way back after the last step: %s", out)
	}
}

// migration is the state that the phases of TestMigrationAwayFromZooKeeper share.
type migration struct {
	t *testing.T
	c *mixed.Checker
}

func (m *migration) properties(id int32) string {
	return filepath.Join(m.c.Brokers[id].Dir, "server.properties")
}

// copyPath returns the file into which barnabas migrate copy writes the metadata for broker 2.
func (m *migration) copyPath() string {
	return filepath.Join(m.c.Brokers[2].Dir, "data", "copy-of-zookeeper")
}

func configureForMigration(n *cluster.Node, o *peers.BrokerOptions) error {
	maps.Copy(o.Config, map[string]string{"offsets.topic.replication.factor": "2", "auto.leader.rebalance.enable": "false",
		"super.users": "User:ANONYMOUS", "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"})
	if o.Config["zookeeper.connect"] != "" {
		maps.Copy(o.Config, map[string]string{"zookeeper.session.timeout.ms": "6000",
			"authorizer.class.name": "kafka.security.authorizer.AclAuthorizer", "password.encoder.secret": "secret"})
	}
	if n.Kind.IsApache() {
		delete(o.Config, "node.id") // as in the files of old clusters
	}
	return nil
}

func (m *migration) start(id int32, kind peers.Kind) {
	t, c := m.t, m.c
	t.Helper()
	if err := c.Cluster.StartAs(kind, c.Brokers[id]); err != nil {
		t.Fatal(err)
	}
}

func (m *migration) stop(id int32) {
	t, c := m.t, m.c
	t.Helper()
	if err := c.Brokers[id].Stop(time.Minute); err != nil {
		t.Fatal(err)
	}
}

func (m *migration) migrate(args ...string) (string, error) {
	out, err := exec.Command(m.c.Cluster.Program, append([]string{"migrate"}, args...)...).CombinedOutput()
	return string(out), err
}

// waitForNextStep waits until the plan has a next step, and returns the plan.
func (m *migration) waitForNextStep() (text string) {
	t, c := m.t, m.c
	t.Helper()
	testkit.Eventually(c.T, "the next step", func() bool {
		var err error
		text, err = m.migrate("plan", m.properties(1))
		return err == nil
	}, testkit.Within(cluster.WaitTimeout))
	return text
}

// createMetadata creates topics, an ACL, a credential, a quota and a broker setting.
func (m *migration) createMetadata() {
	t, c := m.t, m.c
	ctx := context.Background()
	created, err := c.Admin.CreateTopics(ctx, 4, 2, map[string]*string{"retention.ms": kadm.StringPtr("86400000")}, "orders", "others")
	if err == nil {
		err = created.Error()
	}
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Admin.CreateACLs(ctx,
		kadm.NewACLs().Topics("orders").Allow("User:anna").AllowHosts("*").Operations(kadm.OpRead).ResourcePatternType(kadm.ACLPatternPrefixed)); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Admin.AlterUserSCRAMs(ctx, nil,
		[]kadm.UpsertSCRAM{{User: "anna", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "secret"}}); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Admin.AlterClientQuotas(ctx,
		[]kadm.AlterClientQuotaEntry{{Entity: kadm.ClientQuotaEntity{{Type: "user", Name: kadm.StringPtr("anna")}, {Type: "client-id"}},
			Ops: []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: 1e6}}}}); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Admin.AlterBrokerConfigs(ctx, []kadm.AlterConfig{{Name: "log.cleaner.threads", Value: kadm.StringPtr("2")}}); err != nil {
		t.Fatal(err)
	}
}

// replaceBrokers replaces each Apache Kafka broker with Barnabas, as the plan says. The cluster stays on ZooKeeper.
func (m *migration) replaceBrokers() {
	t, c := m.t, m.c
	for _, id := range []int32{2, 1} { // the controller last
		if plan := m.waitForNextStep(); !strings.Contains(plan, fmt.Sprintf("Next: replace broker %d.", id)) {
			t.Fatalf("broker %d is not the next:\n%s", id, plan)
		}
		m.stop(id)
		if plan, err := m.migrate("plan", m.properties(1)); err == nil || !strings.Contains(plan, "Wait: ") {
			t.Fatalf("without broker %d there is a next step:\n%s", id, plan)
		}
		m.checkStartWithoutAuthorizerStops(id)
		m.start(id, peers.Barnabas)
		c.Produce("orders", 4, fmt.Sprint("after broker ", id))
		if id == 2 { // and back, and on
			for _, kind := range []peers.Kind{peers.Apache39OverZK, peers.Barnabas} {
				m.waitForNextStep()
				m.stop(id)
				m.start(id, kind)
				c.Produce("orders", 4, fmt.Sprint("again ", kind))
			}
		}
	}
	if plan := m.waitForNextStep(); !strings.Contains(plan, "All brokers are Barnabas.") {
		t.Fatal(plan)
	}
	if out, err := m.migrate("verify", "--bootstrap-server", c.Brokers[1].Addr, m.properties(1)); err != nil {
		t.Fatalf("on ZooKeeper: %v\n%s", err, out)
	}
}

// checkStartWithoutAuthorizerStops starts Barnabas on the data of a stopped broker of Apache Kafka, with a file that has lost its
// authorizer.
func (m *migration) checkStartWithoutAuthorizerStops(id int32) {
	ctx, cancel := context.WithTimeout(m.t.Context(), cluster.WaitTimeout)
	defer cancel()
	out, _ := exec.CommandContext(ctx, m.c.Cluster.Program, "start", m.properties(id),
		"--override", "authorizer.class.name=", "--override", "barnabas.admin.listener=").CombinedOutput()
	if !strings.Contains(string(out), "with barnabas.security.reduction=authorizer\n") {
		m.t.Fatalf("the start of broker %d is not rejected:\n%s", id, out)
	}
}

// copyAndCancel copies the metadata, cancels the migration, and runs the cluster on ZooKeeper again. It returns the copy,
// which is stale by then.
func (m *migration) copyAndCancel() []byte {
	t, c := m.t, m.c
	m.stop(2)
	m.stop(1)
	for _, id := range []int32{1, 2} {
		if out, err := m.migrate("copy", m.properties(id)); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
	}
	// Until a broker has started without ZooKeeper there is a way back.
	if err := c.Brokers[1].Start(); err == nil {
		t.Fatal("a broker whose cluster leaves ZooKeeper starts on it")
	}
	old, err := os.ReadFile(m.copyPath())
	if err != nil {
		t.Fatal(err)
	}
	for _, id := range []int32{1, 2} {
		if out, err := m.migrate("cancel", m.properties(id)); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		m.start(id, peers.Barnabas)
	}
	c.Produce("orders", 4, "on ZooKeeper again")
	c.WaitForISR("orders", 4, 1, 2)
	return old
}

// leaveZooKeeper kills the brokers, copies the metadata and starts them without ZooKeeper. It returns the path of a
// properties file that still names ZooKeeper.
func (m *migration) leaveZooKeeper(staleCopy []byte) string {
	t, c := m.t, m.c
	c.Brokers[1].Kill()
	c.Produce("orders", 4, "without broker 1")
	c.Brokers[2].Kill()
	var text string
	var err error
	testkit.Eventually(c.T, "the sessions of brokers that were killed to expire", func() bool {
		text, err = m.migrate("copy", m.properties(2))
		return err == nil
	}, testkit.Within(cluster.WaitTimeout))
	zooKeeperProperties := filepath.Join(c.Cluster.Dir, "zookeeper.properties")
	if out, err := exec.Command("cp", m.properties(2), zooKeeperProperties).CombinedOutput(); err != nil {
		t.Fatal(err, out)
	}
	// A copy that the cluster has outlived is rejected.
	current, err := os.ReadFile(m.copyPath())
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(m.copyPath(), staleCopy, 0o600); err != nil {
		t.Fatal(err)
	}
	c.Cluster.LeaveZooKeeper()
	if err := c.Cluster.StartAs(peers.Barnabas, c.Brokers[2]); err == nil || !strings.Contains(err.Error(), "is older than the data") {
		t.Fatalf("a broker starts with an old copy: %v", err)
	}
	if err := os.WriteFile(m.copyPath(), current, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := c.Cluster.StartAs(peers.Barnabas, c.Cluster.Nodes()...); err != nil {
		t.Fatal(err, text)
	}
	return zooKeeperProperties
}

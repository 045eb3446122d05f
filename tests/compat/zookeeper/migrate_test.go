//go:build peers

package zookeeper_test

import (
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
	"github.com/barnabas-broker/barnabas/tests/compat/internal/mixed"
)

// The command barnabas migrate moves a cluster of Apache Kafka on ZooKeeper to Barnabas on ZooKeeper, one broker at a time, and
// then off ZooKeeper. All records and all metadata are there at the end.
func TestMigrationAwayFromZooKeeper(t *testing.T) {
	tools.Need(t, "java", "mvn")
	cache, err := peers.OpenCache(io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	program, err := cache.Barnabas()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	zookeeper, err := cache.StartZooKeeper(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer zookeeper.Close()
	ports, err := peers.FreePorts(4)
	if err != nil {
		t.Fatal(err)
	}
	c := &mixedCluster{mixed.New(t), zookeeper}
	m := &migration{t: t, c: c, cache: cache, program: program, dir: dir, ports: ports, zooKeeperAddr: zookeeper.Addr}

	m.start(1, peers.Apache39OverZK, true)
	m.start(2, peers.Apache39OverZK, true)
	addresses := []string{c.Brokers[1].Addr, c.Brokers[2].Addr}
	mixed.WaitForBrokers(t, 2, addresses)
	c.Client, err = kgo.NewClient(kgo.SeedBrokers(addresses...), kgo.RequiredAcks(kgo.AllISRAcks()),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.MetadataMinAge(100*time.Millisecond),
		kgo.RecordDeliveryTimeout(2*time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Client.Close()
	c.Admin = kadm.NewClient(c.Client)
	m.createMetadata()
	c.Produce("orders", 4, "to Apache Kafka")
	offsets := []oldOffset{{"orders", 3, 42, ""}}
	if response := c.responseText(1, commitRequest("readers", offsets)); response != "orders-3: error 0" {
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
		read += c.responseText(id, fetchRequest("readers", offsets)) + "\n"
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
	t             *testing.T
	c             *mixedCluster
	cache         *peers.Cache
	program       string // the path of barnabas
	dir           string
	ports         []int
	zooKeeperAddr string
	mu            sync.Mutex // guards c.Brokers
}

func (m *migration) properties(id int32) string {
	return filepath.Join(m.dir, fmt.Sprint("broker-", id), "server.properties")
}

// copyPath returns the file into which barnabas migrate copy writes the metadata for broker 2.
func (m *migration) copyPath() string {
	return filepath.Join(m.dir, "broker-2", "data", "copy-of-zookeeper")
}

func (m *migration) launch(id int32, kind peers.Kind, overZooKeeper bool) error {
	t, c := m.t, m.c
	config := map[string]string{"offsets.topic.replication.factor": "2", "auto.leader.rebalance.enable": "false", "super.users": "User:ANONYMOUS",
		"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}
	if overZooKeeper {
		maps.Copy(config, map[string]string{"zookeeper.connect": m.zooKeeperAddr + "/kafka",
			"zookeeper.session.timeout.ms": "6000", "zookeeper.connection.timeout.ms": "60000",
			"broker.id": fmt.Sprint(id), "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer", "password.encoder.secret": "secret"})
	} else {
		maps.Copy(config, peers.CombinedNode(int(id), m.ports))
	}
	if !kind.IsApache() {
		config["barnabas.admin.listener"], config["node.id"] = "", fmt.Sprint(id)
	}
	broker, err := m.cache.StartBroker(kind, peers.BrokerOptions{Dir: filepath.Join(m.dir, fmt.Sprint("broker-", id)), Port: m.ports[id-1], Config: config,
		JVM: []string{"-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xshare:auto"}})
	if err != nil {
		return err
	}
	t.Cleanup(func() { broker.Close() })
	m.mu.Lock()
	defer m.mu.Unlock()
	c.Brokers[id] = broker
	return nil
}

func (m *migration) start(id int32, kind peers.Kind, overZooKeeper bool) {
	t := m.t
	t.Helper()
	if err := m.launch(id, kind, overZooKeeper); err != nil {
		t.Error(err)
	}
}

func (m *migration) stop(id int32) {
	t, c := m.t, m.c
	t.Helper()
	if err := c.Brokers[id].Stop(time.Minute); err != nil {
		t.Fatal(err, c.Logs())
	}
}

func (m *migration) migrate(args ...string) (string, error) {
	out, err := exec.Command(m.program, append([]string{"migrate"}, args...)...).CombinedOutput()
	return string(out), err
}

// waitForNextStep waits until the plan has a next step, and returns the plan.
func (m *migration) waitForNextStep() (text string) {
	t, c := m.t, m.c
	t.Helper()
	c.WaitUntil("the next step", func() bool {
		var err error
		text, err = m.migrate("plan", m.properties(1))
		return err == nil
	})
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
		m.start(id, peers.Barnabas, true)
		c.Produce("orders", 4, fmt.Sprint("after broker ", id))
		if id == 2 { // and back, and on
			for _, kind := range []peers.Kind{peers.Apache39OverZK, peers.Barnabas} {
				m.waitForNextStep()
				m.stop(id)
				m.start(id, kind, true)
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
		m.start(id, peers.Barnabas, true)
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
	c.WaitUntil("the sessions of brokers that were killed to expire", func() bool {
		text, err = m.migrate("copy", m.properties(2))
		return err == nil
	})
	zooKeeperProperties := filepath.Join(m.dir, "zookeeper.properties")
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
	if err := m.launch(2, peers.Barnabas, false); err == nil || !strings.Contains(err.Error(), "is older than the data") {
		t.Fatalf("a broker starts with an old copy: %v", err)
	}
	if err := os.WriteFile(m.copyPath(), current, 0o600); err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	for _, id := range []int32{1, 2} {
		wg.Go(func() { m.start(id, peers.Barnabas, false) })
	}
	wg.Wait()
	if t.Failed() {
		t.Fatal(text, c.Logs())
	}
	return zooKeeperProperties
}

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

// barnabas migrate leads a cluster of Apache Kafka on ZooKeeper to Barnabas on ZooKeeper, one broker after the other, and then to Barnabas alone. All
// records and all metadata are there at the end.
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
	var mu sync.Mutex // guards c.Brokers
	properties := func(id int32) string { return filepath.Join(dir, fmt.Sprint("broker-", id), "server.properties") }
	launch := func(id int32, kind peers.Kind, overZooKeeper bool) error {
		config := map[string]string{"offsets.topic.replication.factor": "2", "auto.leader.rebalance.enable": "false", "super.users": "User:ANONYMOUS",
			"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}
		if overZooKeeper {
			maps.Copy(config, map[string]string{"zookeeper.connect": zookeeper.Addr + "/kafka", "zookeeper.session.timeout.ms": "6000", "zookeeper.connection.timeout.ms": "60000",
				"broker.id": fmt.Sprint(id), "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer", "password.encoder.secret": "secret"})
		} else {
			maps.Copy(config, peers.CombinedNode(int(id), ports))
		}
		if !kind.IsApache() {
			config["barnabas.admin.listener"], config["node.id"] = "", fmt.Sprint(id)
		}
		broker, err := cache.StartBroker(kind, peers.BrokerOptions{Dir: filepath.Join(dir, fmt.Sprint("broker-", id)), Port: ports[id-1], Config: config,
			JVM: []string{"-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xshare:auto"}})
		if err != nil {
			return err
		}
		t.Cleanup(func() { broker.Close() })
		mu.Lock()
		defer mu.Unlock()
		c.Brokers[id] = broker
		return nil
	}
	start := func(id int32, kind peers.Kind, overZooKeeper bool) {
		t.Helper()
		if err := launch(id, kind, overZooKeeper); err != nil {
			t.Error(err)
		}
	}
	stop := func(id int32) {
		t.Helper()
		if err := c.Brokers[id].Stop(time.Minute); err != nil {
			t.Fatal(err, c.Logs())
		}
	}
	migrate := func(args ...string) (string, error) {
		out, err := exec.Command(program, append([]string{"migrate"}, args...)...).CombinedOutput()
		return string(out), err
	}
	// next waits until the plan has a next step.
	next := func() (text string) {
		t.Helper()
		c.WaitUntil("the next step", func() bool {
			var err error
			text, err = migrate("plan", properties(1))
			return err == nil
		})
		return text
	}

	start(1, peers.Apache39OverZK, true)
	start(2, peers.Apache39OverZK, true)
	addresses := []string{c.Brokers[1].Addr, c.Brokers[2].Addr}
	mixed.WaitForBrokers(t, 2, addresses)
	c.Client, err = kgo.NewClient(kgo.SeedBrokers(addresses...), kgo.RequiredAcks(kgo.AllISRAcks()), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.MetadataMinAge(100*time.Millisecond),
		kgo.RecordDeliveryTimeout(2*time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Client.Close()
	c.Admin = kadm.NewClient(c.Client)
	ctx := context.Background()
	created, err := c.Admin.CreateTopics(ctx, 4, 2, map[string]*string{"retention.ms": kadm.StringPtr("86400000")}, "orders", "others")
	if err == nil {
		err = created.Error()
	}
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Admin.CreateACLs(ctx, kadm.NewACLs().Topics("orders").Allow("User:anna").AllowHosts("*").Operations(kadm.OpRead).ResourcePatternType(kadm.ACLPatternPrefixed)); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Admin.AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{{User: "anna", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "secret"}}); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Admin.AlterClientQuotas(ctx, []kadm.AlterClientQuotaEntry{{Entity: kadm.ClientQuotaEntity{{Type: "user", Name: kadm.StringPtr("anna")}, {Type: "client-id"}},
		Ops: []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: 1e6}}}}); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Admin.AlterBrokerConfigs(ctx, []kadm.AlterConfig{{Name: "log.cleaner.threads", Value: kadm.StringPtr("2")}}); err != nil {
		t.Fatal(err)
	}
	c.Produce("orders", 4, "to Apache Kafka")
	offsets := []oldOffset{{"orders", 3, 42, ""}}
	if answer := c.answer(1, commitRequest("readers", offsets)); answer != "orders-3: error 0" {
		t.Fatal(answer)
	}
	if out, err := migrate("copy", properties(1)); err == nil || !strings.Contains(out, "stop all brokers first") {
		t.Fatalf("the metadata is copied while brokers run: %v\n%s", err, out)
	}

	for _, id := range []int32{2, 1} { // the controller last
		if plan := next(); !strings.Contains(plan, fmt.Sprintf("Next: replace broker %d.", id)) {
			t.Fatalf("broker %d is not the next:\n%s", id, plan)
		}
		stop(id)
		if plan, err := migrate("plan", properties(1)); err == nil || !strings.Contains(plan, "Wait: ") {
			t.Fatalf("without broker %d there is a next step:\n%s", id, plan)
		}
		start(id, peers.Barnabas, true)
		c.Produce("orders", 4, fmt.Sprint("after broker ", id))
		if id == 2 { // and back, and on
			for _, kind := range []peers.Kind{peers.Apache39OverZK, peers.Barnabas} {
				next()
				stop(id)
				start(id, kind, true)
				c.Produce("orders", 4, fmt.Sprint("again ", kind))
			}
		}
	}
	if plan := next(); !strings.Contains(plan, "All brokers are Barnabas.") {
		t.Fatal(plan)
	}
	if out, err := migrate("verify", "--bootstrap-server", c.Brokers[1].Addr, properties(1)); err != nil {
		t.Fatalf("on ZooKeeper: %v\n%s", err, out)
	}

	stop(2)
	stop(1)
	for _, id := range []int32{1, 2} {
		if out, err := migrate("copy", properties(id)); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
	}
	// Until a broker has started without ZooKeeper there is a way back.
	if err := c.Brokers[1].Start(); err == nil {
		t.Fatal("a broker whose cluster leaves ZooKeeper starts on it")
	}
	copyPath := filepath.Join(dir, "broker-2", "data", "copy-of-zookeeper")
	old, err := os.ReadFile(copyPath)
	if err != nil {
		t.Fatal(err)
	}
	for _, id := range []int32{1, 2} {
		if out, err := migrate("cancel", properties(id)); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		start(id, peers.Barnabas, true)
	}
	c.Produce("orders", 4, "on ZooKeeper again")
	c.WaitForISR("orders", 4, 1, 2)
	c.Brokers[1].Kill()
	c.Produce("orders", 4, "without broker 1")
	c.Brokers[2].Kill()
	var text string
	c.WaitUntil("the sessions of brokers that were killed have expired", func() bool {
		text, err = migrate("copy", properties(2))
		return err == nil
	})
	zooKeeperProperties := filepath.Join(dir, "zookeeper.properties")
	if out, err := exec.Command("cp", properties(2), zooKeeperProperties).CombinedOutput(); err != nil {
		t.Fatal(err, out)
	}
	// A copy that the cluster has outlived is refused.
	current, err := os.ReadFile(copyPath)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(copyPath, old, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := launch(2, peers.Barnabas, false); err == nil || !strings.Contains(err.Error(), "is older than the data") {
		t.Fatalf("a broker starts with an old copy: %v", err)
	}
	if err := os.WriteFile(copyPath, current, 0o600); err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	for _, id := range []int32{1, 2} {
		wg.Go(func() { start(id, peers.Barnabas, false) })
	}
	wg.Wait()
	if t.Failed() {
		t.Fatal(text, c.Logs())
	}
	c.WaitForISR("orders", 4, 1, 2)
	c.Produce("orders", 4, "without ZooKeeper")
	c.CheckRecords("orders")
	out, err := migrate("verify", "--bootstrap-server", c.Brokers[1].Addr, zooKeeperProperties)
	if err != nil || !strings.Contains(out, "are the same") {
		t.Errorf("%v\n%s", err, out)
	}
	for _, want := range []string{"1 committed, 0 already present", "0 committed, 1 already present"} {
		if out, err := migrate("offsets", "--bootstrap-server", c.Brokers[1].Addr, zooKeeperProperties); err != nil || !strings.Contains(out, want) {
			t.Errorf("want %s, got %v\n%s", want, err, out)
		}
	}
	read := ""
	for id := range c.Brokers { // one of them is the coordinator, whom clients of that time do not ask for
		read += c.answer(id, fetchRequest("readers", offsets)) + "\n"
	}
	if !strings.Contains(read, "orders-3: offset 42,") {
		t.Errorf("the offset of an old client is not there:\n%s", read)
	}
	if out, err := migrate("cancel", properties(2)); err == nil {
		t.Errorf("there is a way back after the last step: %s", out)
	}
}

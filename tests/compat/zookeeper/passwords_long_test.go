//go:build long

package zookeeper_test

import (
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
	"github.com/barnabas-broker/barnabas/tests/compat/internal/mixed"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// Passwords among the dynamic settings of a broker are encrypted in ZooKeeper. Apache Kafka and ours take each other's place with the same data
// directory, read what the other one has encrypted, and change the secret.
func TestEncryptedPasswordsAreShared(t *testing.T) {
	tools.Need(t, "java", "mvn")
	cache := peers.CacheFor(t)
	dir := t.TempDir()
	zookeeper, err := cache.StartZooKeeper(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer zookeeper.Close()
	const key = "listener.name.sasl_plaintext.plain.sasl.jaas.config"
	steps := []struct {
		kind            peers.Kind
		config          map[string]string
		knows, isToKnow string // users; Apache Kafka takes a new one up at the next start
		tool            string // version of the kafka-configs.sh that adds the next user when the broker has stopped
	}{
		{peers.Apache39OverZK, map[string]string{"password.encoder.secret": "first"}, "adminplain", "anna", ""},
		{peers.Barnabas, map[string]string{"password.encoder.secret": "first"}, "anna", "bob", ""},
		{peers.Barnabas, map[string]string{"password.encoder.secret": "second", "password.encoder.old.secret": "first",
			"password.encoder.cipher.algorithm":     "AES/GCM/NoPadding",
			"password.encoder.keyfactory.algorithm": "PBKDF2WithHmacSHA256", "password.encoder.key.length": "256",
			"password.encoder.iterations": "2000"}, "bob", "", ""},
		{peers.Apache39OverZK, map[string]string{"password.encoder.secret": "second", "password.encoder.cipher.algorithm": "AES/GCM/NoPadding"}, "bob", "carol", ""},
		{peers.Barnabas, map[string]string{"password.encoder.secret": "second"}, "carol", "dave", "2.8.2"},
		{peers.Barnabas, map[string]string{"password.encoder.secret": "second"}, "dave", "erin", "3.9.2"},
		{peers.Barnabas, map[string]string{"password.encoder.secret": "second"}, "erin", "", ""},
		{peers.Barnabas, map[string]string{"password.encoder.secret": "third"}, "", "fay", "3.9.2"}, // the second secret is lost
		{peers.Barnabas, map[string]string{"password.encoder.secret": "third"}, "fay", "", ""},
	}
	storeWithTool := func(version, value, secret string) {
		jars, err := cache.Jars(version)
		if err != nil {
			t.Fatal(err)
		}
		out, err := exec.Command("java", slices.Concat(peers.ToolJVM,
			[]string{"-cp", filepath.Join(jars, "*"), "kafka.admin.ConfigCommand", "--zookeeper", zookeeper.Addr + "/kafka",
				"--alter", "--entity-type", "brokers", "--entity-name", "1",
				"--add-config", key + "=[" + value + "],password.encoder.secret=" + secret})...).CombinedOutput()
		if err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
	}
	for i, step := range steps {
		what := fmt.Sprintf("step %d, %s", i+1, step.kind)
		config := map[string]string{"zookeeper.connect": zookeeper.Addr + "/kafka", "zookeeper.session.timeout.ms": "6000",
			"zookeeper.connection.timeout.ms": "60000", "broker.id": "1"}
		if !step.kind.IsApache() {
			config["barnabas.admin.listener"] = ""
		}
		maps.Copy(config, step.config)
		broker, err := cache.StartBroker(step.kind, peers.BrokerOptions{Dir: filepath.Join(dir, "broker"), SASLPort: peers.AnyPort, Config: config,
			JVM: []string{"-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xshare:auto"}})
		value := fmt.Sprintf(`org.apache.kafka.common.security.plain.PlainLoginModule required user_%s="of-%[1]s";`, step.isToKnow)
		if step.knows == "" && err != nil && strings.Contains(err.Error(), "cannot decrypt "+key) {
			storeWithTool(step.tool, value, config["password.encoder.secret"])
			continue
		}
		if err != nil {
			t.Fatal(what, err)
		}
		defer broker.Close()
		if step.knows == "" {
			t.Fatalf("%s: the broker starts with the passwords of its file", what)
		}
		admin := func(user string, timeout time.Duration) *kadm.Client {
			t.Helper()
			client, err := kgo.NewClient(kgo.SeedBrokers(fmt.Sprintf("127.0.0.1:%d", broker.Options.SASLPort)), kgo.RetryTimeout(timeout),
				kgo.SASL(plain.Auth{User: user, Pass: map[bool]string{true: "admin-secret", false: "of-" + user}[user == "adminplain"]}.AsMechanism()))
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(client.Close)
			return kadm.NewClient(client)
		}
		isKnown := func(user string) bool {
			cluster, err := admin(user, time.Second).BrokerMetadata(context.Background())
			return err == nil && len(cluster.Brokers) > 0 // Apache's broker responds before it knows of itself
		}
		testkit.Eventually(t, "the login of "+step.knows+" ("+what+")", func() bool { return isKnown(step.knows) },
			testkit.Within(2*time.Minute), testkit.Every(100*time.Millisecond))
		if step.knows != "adminplain" && isKnown("adminplain") {
			t.Errorf("%s: the password of the file is still in force", what)
		}
		if step.isToKnow != "" && step.tool == "" {
			results, err := admin(step.knows, time.Minute).AlterBrokerConfigs(context.Background(),
				[]kadm.AlterConfig{{Op: kadm.SetConfig, Name: key, Value: &value}}, 1)
			if err != nil || results[0].Err != nil {
				t.Fatal(what, err, results)
			}
		}
		if err := broker.Close(); err != nil {
			t.Fatal(what, err)
		}
		if step.tool != "" {
			storeWithTool(step.tool, value, config["password.encoder.secret"])
		}
		log, err := os.ReadFile(broker.LogPath)
		if err != nil || strings.Contains(string(log), "a password in ZooKeeper is ignored") {
			t.Errorf("%s: the log has %v\n%s", what, err, log)
		}
	}
}

// The controller and the other brokers log in to each other with a password that was changed while they ran: a broker that comes
// back receives its leaderships.
func TestControllerUsesItsChangedPassword(t *testing.T) {
	t.Parallel()
	tools.Need(t, "java", "mvn")
	const key = "listener.name.plaintext.plain.sasl.jaas.config"
	login := func(password string) string {
		return strings.ReplaceAll(`org.apache.kafka.common.security.plain.PlainLoginModule required username="node" password="PASSWORD" user_node="PASSWORD";`,
			"PASSWORD", password)
	}
	nodes := cluster.NewForTest(t, cluster.Options{Brokers: 2, ZooKeeper: true, ZooKeeperRoot: "/kafka", Config: map[string]string{
		"listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT", "inter.broker.listener.name": "PLAINTEXT", "sasl.enabled.mechanisms": "PLAIN",
		"sasl.mechanism.inter.broker.protocol": "PLAIN", key: login("at-first"), "password.encoder.secret": "secret"}})
	if err := nodes.StartInOrder(); err != nil {
		t.Fatal(err)
	}
	brokers, addresses := nodes.Nodes(), nodes.Addresses()
	// connect returns a client that logs in with the password, once that is valid at both brokers and they know each other.
	connect := func(password string) *kadm.Client {
		t.Helper()
		user := kgo.SASL(plain.Auth{User: "node", Pass: password}.AsMechanism())
		mixed.WaitForBrokers(t, 2, addresses, user)
		client, err := kgo.NewClient(kgo.SeedBrokers(addresses...), user)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(client.Close)
		return kadm.NewClient(client)
	}
	changed := login("changed")
	if results, err := connect("at-first").AlterBrokerConfigs(t.Context(), []kadm.AlterConfig{{Name: key, Value: &changed}},
		1, 2); err != nil || results[0].Err != nil || results[1].Err != nil {
		t.Fatal(err, results)
	}
	connect("changed")
	if err := brokers[1].Stop(time.Minute); err != nil {
		t.Fatal(err)
	}
	if err := brokers[1].Start(); err != nil {
		t.Fatal(err)
	}
	admin := connect("changed")
	if _, err := admin.CreateTopic(t.Context(), 2, 1, nil, "orders"); err != nil {
		t.Fatal(err)
	}
	for partition := range int32(2) {
		testkit.Eventually(t, "the leader to serve the partition", func() bool {
			ends, err := admin.ListEndOffsets(t.Context(), "orders")
			end, ok := ends.Lookup("orders", partition)
			return err == nil && ok && end.Err == nil
		}, testkit.Within(2*time.Minute), testkit.Every(100*time.Millisecond))
	}
}

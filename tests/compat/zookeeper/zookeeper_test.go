//go:build peers

// Package zookeeper_test runs the whole program with its metadata in a real ZooKeeper, beside Apache
// Kafka's own tools.
package zookeeper_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
)

// A user and an ACL that Kafka's tools write to ZooKeeper, and a topic that they create through the
// broker, are in force; all of it is still there after kill -9.
func TestBrokerOnZooKeeperWithApacheTools(t *testing.T) {
	tools.Need(t, "java", "mvn", "kcat")
	cache := peers.CacheFor(t)
	dir := t.TempDir()
	zookeeper, err := cache.StartZooKeeper(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer zookeeper.Close()
	connect := zookeeper.Addr + "/kafka"
	jars, err := cache.Jars("3.9.2")
	if err != nil {
		t.Fatal(err)
	}
	classPath, err := cache.ToolClassPath(jars)
	if err != nil {
		t.Fatal(err)
	}
	tool := func(args ...string) string {
		t.Helper()
		out, err := exec.Command("java", slices.Concat(peers.ToolJVM, []string{"-cp", classPath}, args)...).CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", strings.Join(args, " "), err, out)
		}
		return string(out)
	}

	broker, err := cache.StartBroker(peers.Barnabas, peers.BrokerOptions{Dir: filepath.Join(dir, "broker"), SASLPort: peers.AnyPort,
		Config: map[string]string{"zookeeper.connect": connect, "zookeeper.session.timeout.ms": "4000", "broker.id": "1", "barnabas.admin.listener": "",
			"authorizer.class.name": "kafka.security.authorizer.AclAuthorizer", "super.users": "User:ANONYMOUS"}})
	if err != nil {
		t.Fatal(err)
	}
	defer broker.Close()
	tool("org.apache.kafka.tools.TopicCommand", "--bootstrap-server", broker.Addr,
		"--create", "--topic", "orders", "--partitions", "2", "--config", "retention.ms=86400000")
	tool("kafka.admin.ConfigCommand", "--zookeeper", connect,
		"--alter", "--entity-type", "users", "--entity-name", "bob", "--add-config", "SCRAM-SHA-256=[password=bob-secret]")
	produce := exec.Command("kcat", "-b", broker.Addr, "-t", "orders", "-P", "-p", "1")
	produce.Stdin = strings.NewReader("first order\n")
	if out, err := produce.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}

	sasl := fmt.Sprintf("127.0.0.1:%d", broker.Options.SASLPort)
	readAsBob := func() (string, error) {
		out, err := exec.Command("kcat", "-b", sasl, "-X", "security.protocol=sasl_plaintext", "-X", "sasl.mechanism=SCRAM-SHA-256",
			"-X", "sasl.username=bob", "-X", "sasl.password=bob-secret", "-t", "orders", "-p", "1", "-C", "-o", "beginning", "-e", "-q", "-m", "10").Output()
		return string(out), err
	}
	if out, err := readAsBob(); err == nil {
		t.Errorf("bob reads %q without an ACL", out)
	}
	tool("kafka.admin.AclCommand", "--authorizer", "kafka.security.authorizer.AclAuthorizer", "--authorizer-properties", "zookeeper.connect="+connect,
		"--add", "--allow-principal", "User:bob", "--operation", "Read", "--topic", "orders")
	testkit.Eventually(t, "bob to read by the ACL", func() bool {
		out, err := readAsBob()
		return err == nil && out == "first order\n"
	}, testkit.Within(2*time.Minute), testkit.Every(100*time.Millisecond))

	broker.Kill()
	if err := broker.Start(); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "bob to read after kill -9", func() bool {
		out, err := readAsBob()
		return err == nil && out == "first order\n"
	}, testkit.Within(2*time.Minute), testkit.Every(100*time.Millisecond))
	if out := tool("org.apache.kafka.tools.TopicCommand", "--bootstrap-server", broker.Addr,
		"--describe", "--topic", "orders"); !strings.Contains(out, "retention.ms=86400000") {
		t.Errorf("the topic's settings are not there: %s", out)
	}
	log, err := os.ReadFile(broker.LogPath)
	if err != nil || strings.Contains(string(log), " ERROR ") {
		t.Errorf("the broker's log has errors, %v:\n%s", err, log)
	}
}

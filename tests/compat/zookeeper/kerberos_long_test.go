//go:build long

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

	"github.com/barnabas-broker/barnabas/internal/testkit/kerberostest"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// A broker logs in to a ZooKeeper that takes Kerberos only, with a key of MIT's KDC, and protects its znodes. A broker of Apache Kafka with
// another principal of the same service writes to them too. Without a valid key ours does not start.
func TestKerberosToZooKeeper(t *testing.T) {
	tools.Need(t, "java", "mvn")
	kdc := kerberostest.StartKDC(t)
	cache := peers.CacheFor(t)
	dir := t.TempDir()
	// jaas writes a file with one section, which logs in as the principal.
	jaas := func(section, principal string, keytab []byte) (path string) {
		t.Helper()
		name := strings.ReplaceAll(principal, "/", "-")
		key := filepath.Join(dir, name+".keytab")
		text := fmt.Sprintf("%s { com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true useTicketCache=false keyTab=%q principal=%q; };",
			section, key, principal+"@"+kerberostest.Realm)
		path = filepath.Join(dir, name+".jaas")
		if err := os.WriteFile(key, keytab, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	properties := func(jaas string) []string {
		return []string{"-Djava.security.krb5.conf=" + kdc.Conf(), "-Djava.security.auth.login.config=" + jaas}
	}
	service := jaas("Server", "zookeeper/localhost", kdc.AddService("zookeeper/localhost"))
	ours := properties(jaas("Client", "kafka/one", kdc.AddService("kafka/one")))
	theirs := properties(jaas("Client", "kafka/two", kdc.AddService("kafka/two")))
	c := cluster.NewForTest(t, cluster.Options{
		Dir: dir, Brokers: 2, Kinds: []peers.Kind{peers.Barnabas, peers.Apache39OverZK},
		JVM:       append(theirs, "-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xshare:auto"),
		ZooKeeper: true, ZooKeeperJVM: properties(service),
		ZooKeeperConfig: map[string]string{
			"authProvider.sasl": "org.apache.zookeeper.server.auth.SASLAuthenticationProvider", "enforce.auth.enabled": "true", "enforce.auth.schemes": "sasl",
			"kerberos.removeHostFromPrincipal": "true", "kerberos.removeRealmFromPrincipal": "true",
		},
		Configure: func(n *cluster.Node, o *peers.BrokerOptions) error {
			if n.Kind == peers.Barnabas {
				o.Env = []string{"KAFKA_OPTS=" + strings.Join(ours, " ")}
				o.Config["zookeeper.connection.timeout.ms"] = "10000"
			}
			return nil
		},
	})
	connect := strings.Replace(c.ZooKeeperAddress(), "127.0.0.1", "localhost", 1) // the name that the service has a ticket for
	c.Config = map[string]string{"zookeeper.connect": connect + "/kafka", "zookeeper.set.acl": "true", "zookeeper.connection.timeout.ms": "30000"}
	if err := c.StartInOrder(); err != nil {
		log, _ := os.ReadFile(filepath.Join(dir, "zookeeper.log"))
		t.Fatalf("%v\n%s", err, log)
	}
	broker, apache := c.Nodes()[0], c.Nodes()[1]

	jars, err := cache.Jars("3.9.2")
	if err != nil {
		t.Fatal(err)
	}
	classPath, err := cache.ToolClassPath(jars)
	if err != nil {
		t.Fatal(err)
	}
	shell := exec.Command("java", slices.Concat(peers.ToolJVM, ours, []string{"-cp", classPath, "org.apache.zookeeper.ZooKeeperMain", "-server", connect})...)
	shell.Stdin = strings.NewReader("getAcl /kafka/brokers/topics\ngetAcl /kafka/config/users\nls /kafka/brokers/ids\nquit\n")
	out, err := shell.CombinedOutput()
	if text := string(out); err != nil || strings.Count(text, "'sasl,'kafka\n") != 2 ||
		strings.Count(text, "'world,'anyone\n: r\n") != 1 || !strings.Contains(text, "[1, 2]") {
		t.Errorf("the znodes are not protected, or a broker is missing, %v:\n%s", err, out)
	}
	if err := apache.Close(); err != nil {
		t.Fatal(err)
	}
	if err := broker.Stop(time.Minute); err != nil {
		t.Fatal(err)
	}

	kdc.Keytab("kafka/one") // has new keys, which the broker has not
	if err := broker.StartOnly(); err != nil {
		t.Fatal(err)
	}
	if !broker.EndsWithin(time.Minute) {
		t.Error("a broker without a valid key is still there after a minute")
	}
	log, err := os.ReadFile(broker.LogPath)
	if err != nil || !strings.Contains(string(log), "authenticate at ZooKeeper by GSSAPI: ") || !strings.Contains(string(log), "To do: replace the keytab") {
		t.Errorf("the log does not say why, %v:\n%s", err, log)
	}
}

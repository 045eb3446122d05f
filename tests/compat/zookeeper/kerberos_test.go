//go:build peers

package zookeeper_test

import (
	"fmt"
	"io"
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
)

// A broker logs in to a ZooKeeper that takes Kerberos only, with a key of MIT's KDC, and protects its znodes. A broker of Apache Kafka with
// another principal of the same service writes to them too. Without a valid key ours does not start.
func TestKerberosToZooKeeper(t *testing.T) {
	tools.Need(t, "java", "mvn")
	kdc := kerberostest.StartKDC(t)
	cache, err := peers.OpenCache(io.Discard)
	if err != nil {
		t.Fatal(err)
	}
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
	zookeeper, err := cache.StartZooKeeperWith(dir, map[string]string{
		"authProvider.sasl": "org.apache.zookeeper.server.auth.SASLAuthenticationProvider", "enforce.auth.enabled": "true", "enforce.auth.schemes": "sasl",
		"kerberos.removeHostFromPrincipal": "true", "kerberos.removeRealmFromPrincipal": "true",
	}, properties(service)...)
	if err != nil {
		t.Fatal(err)
	}
	defer zookeeper.Close()
	connect := strings.Replace(zookeeper.Addr, "127.0.0.1", "localhost", 1) // the name that the service has a ticket for

	ours := properties(jaas("Client", "kafka/one", kdc.AddService("kafka/one")))
	config := func(id string) map[string]string {
		return map[string]string{"zookeeper.connect": connect + "/kafka", "broker.id": id, "zookeeper.set.acl": "true", "zookeeper.connection.timeout.ms": "30000"}
	}
	options := peers.BrokerOptions{Dir: filepath.Join(dir, "broker-1"), Env: []string{"KAFKA_OPTS=" + strings.Join(ours, " ")}, Config: config("1")}
	options.Config["barnabas.admin.listener"], options.Config["zookeeper.connection.timeout.ms"] = "", "10000"
	broker, err := cache.StartBroker(peers.Barnabas, options)
	if err != nil {
		log, _ := os.ReadFile(filepath.Join(dir, "zookeeper.log"))
		t.Fatalf("%v\n%s", err, log)
	}
	defer broker.Close()
	apache, err := cache.StartBroker(peers.Apache39OverZK, peers.BrokerOptions{Dir: filepath.Join(dir, "broker-2"), Config: config("2"),
		JVM: append(properties(jaas("Client", "kafka/two", kdc.AddService("kafka/two"))), "-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xshare:auto")})
	if err != nil {
		t.Fatal(err)
	}
	defer apache.Close()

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
	select {
	case <-broker.Done():
	case <-time.After(time.Minute):
		t.Error("a broker without a valid key is still there after a minute")
	}
	log, err := os.ReadFile(broker.LogPath)
	if err != nil || !strings.Contains(string(log), "authenticate at ZooKeeper by GSSAPI: ") {
		t.Errorf("the log does not say why, %v:\n%s", err, log)
	}
}

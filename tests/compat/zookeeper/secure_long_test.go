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

	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
)

// A broker connects to ZooKeeper by TLS, logs in with a password from a JAAS file, and protects its znodes. With another password it does
// not start.
func TestTLSAndPasswordToZooKeeper(t *testing.T) {
	tools.Need(t, "java", "mvn")
	cache := peers.CacheFor(t)
	dir := t.TempDir()
	write := func(name string, data []byte) string {
		t.Helper()
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	ca, err := tlsconf.NewDevCA("tests", time.Now)
	if err != nil {
		t.Fatal(err)
	}
	issue := func(name string) string {
		t.Helper()
		pair, err := ca.Issue(tlsconf.DevCertificate{CommonName: name, Hosts: []string{"127.0.0.1", "localhost"}, Server: true, Client: true})
		if err != nil {
			t.Fatal(err)
		}
		return write(name+".pem", pair.Joined())
	}
	authority := write("ca.pem", ca.Certificate())
	jaas := write("zookeeper.jaas", []byte(`Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_kafka="kafka-secret"; };`))
	zookeeper, err := cache.StartZooKeeperWith(dir, map[string]string{
		"ssl.keyStore.location": issue("zookeeper"), "ssl.keyStore.type": "PEM", "ssl.trustStore.location": authority, "ssl.trustStore.type": "PEM",
		"authProvider.sasl": "org.apache.zookeeper.server.auth.SASLAuthenticationProvider", "enforce.auth.enabled": "true", "enforce.auth.schemes": "sasl",
	}, "-Djava.security.auth.login.config="+jaas)
	if err != nil {
		t.Fatal(err)
	}
	defer zookeeper.Close()

	client := func(password string) string {
		return "KAFKA_OPTS=-Djava.security.auth.login.config=" + write(password+".jaas",
			fmt.Appendf(nil, `Client { org.apache.zookeeper.server.auth.DigestLoginModule required username="kafka" password="%s"; };`, password))
	}
	options := peers.BrokerOptions{Dir: filepath.Join(dir, "broker"), Env: []string{client("kafka-secret")}, Config: map[string]string{
		"zookeeper.connect": zookeeper.Addr + "/kafka", "broker.id": "1", "barnabas.admin.listener": "", "zookeeper.set.acl": "true",
		"zookeeper.ssl.client.enable": "true", "zookeeper.clientCnxnSocket": "org.apache.zookeeper.ClientCnxnSocketNetty",
		"zookeeper.ssl.keystore.location": issue("broker"), "zookeeper.ssl.keystore.type": "PEM",
		"zookeeper.ssl.truststore.location": authority, "zookeeper.ssl.truststore.type": "PEM",
	}}
	broker, err := cache.StartBroker(peers.Barnabas, options)
	if err != nil {
		log, _ := os.ReadFile(filepath.Join(options.Dir, "broker.log"))
		t.Fatalf("%v\n%s", err, log)
	}
	defer broker.Close()

	jars, err := cache.Jars("3.9.2")
	if err != nil {
		t.Fatal(err)
	}
	classPath, err := cache.ToolClassPath(jars)
	if err != nil {
		t.Fatal(err)
	}
	properties := []string{"-Dzookeeper.client.secure=true", "-Dzookeeper.clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty",
		"-Dzookeeper.ssl.keyStore.location=" + filepath.Join(dir, "broker.pem"), "-Dzookeeper.ssl.keyStore.type=PEM",
		"-Dzookeeper.ssl.trustStore.location=" + authority, "-Dzookeeper.ssl.trustStore.type=PEM", strings.TrimPrefix(options.Env[0], "KAFKA_OPTS=")}
	shell := exec.Command("java", slices.Concat(peers.ToolJVM, properties,
		[]string{"-cp", classPath, "org.apache.zookeeper.ZooKeeperMain", "-server", zookeeper.Addr})...)
	shell.Stdin = strings.NewReader("getAcl /kafka/brokers/topics\ngetAcl /kafka/config/users\nquit\n")
	out, err := shell.CombinedOutput()
	if text := string(out); err != nil || strings.Count(text, "'sasl,'kafka") != 2 || strings.Count(text, "'world,'anyone\n: r\n") != 1 {
		t.Errorf("the znodes are not protected, %v:\n%s", err, out)
	}

	if err := broker.Stop(time.Minute); err != nil {
		t.Fatal(err)
	}

	broker.Options.Env = []string{client("wrong")}
	if err := broker.StartOnly(); err != nil {
		t.Fatal(err)
	}
	select {
	case <-broker.Done():
	case <-time.After(time.Minute):
		t.Error("a broker with a wrong password is still there after a minute")
	}
	log, err := os.ReadFile(broker.LogPath)
	if err != nil || !strings.Contains(string(log), "the server rejected the credentials") {
		t.Errorf("the log does not report the rejection, %v:\n%s", err, log)
	}
}

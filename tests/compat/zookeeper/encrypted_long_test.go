//go:build long

package zookeeper_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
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

	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
	"github.com/barnabas-broker/barnabas/tests/compat/internal/mixed"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// Two brokers with certificates for ZooKeeper and for each other, and passwords for clients, are set up as the guides for Apache Kafka
// say. Ours take their place on the same files and data.
func TestEncryptedClusterOfTwoBrokersIsTakenOver(t *testing.T) {
	tools.Need(t, "java", "mvn", "openssl")
	dir := t.TempDir()
	const password = storePassword
	ca, trust, keystore := newJavaStores(t, dir)

	zooKeeperConfig := map[string]string{
		"authProvider.x509":     "org.apache.zookeeper.server.auth.X509AuthenticationProvider",
		"ssl.keyStore.location": keystore("zookeeper"), "ssl.keyStore.password": password, "ssl.trustStore.location": trust, "ssl.trustStore.password": password,
	}
	stores := []string{keystore("broker-1"), keystore("broker-2")}
	configure := func(n *cluster.Node, o *peers.BrokerOptions) error {
		store := stores[n.ID-1]
		properties := []string{"-Dzookeeper.client.secure=true", "-Dzookeeper.clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty",
			"-Dzookeeper.ssl.keyStore.location=" + store, "-Dzookeeper.ssl.keyStore.password=" + password,
			"-Dzookeeper.ssl.trustStore.location=" + trust, "-Dzookeeper.ssl.trustStore.password=" + password}
		o.JVM = slices.Concat(peers.ToolJVM, properties)
		o.Env = []string{"KAFKA_OPTS=" + strings.Join(properties, " ")}
		o.Unset = []string{"advertised.listeners", "node.id", "min.insync.replicas"}
		o.Config = map[string]string{
			"broker.id": fmt.Sprint(n.ID), "zookeeper.connect": o.Config["zookeeper.connect"], "zookeeper.session.timeout.ms": "6000",
			"zookeeper.connection.timeout.ms": "60000", "default.replication.factor": "2", "offsets.topic.replication.factor": "2",
			"listeners":                      fmt.Sprintf("SSL://127.0.0.1:%d,SASL_SSL://%s", n.Port, n.SpareAddress(0)),
			"security.inter.broker.protocol": "SSL", "ssl.client.auth": "required", "sasl.enabled.mechanisms": "PLAIN",
			"ssl.keystore.location": store, "ssl.keystore.password": password, "ssl.key.password": password,
			"ssl.truststore.location": trust, "ssl.truststore.password": password,
			"listener.name.sasl_ssl.plain.sasl.jaas.config": `org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="alice-secret";`,
		}
		return nil
	}
	nodes := cluster.NewForTest(t, cluster.Options{Dir: dir, Brokers: 2, ZooKeeper: true, ZooKeeperConfig: zooKeeperConfig,
		SparePorts: 1, Configure: configure})
	brokers := nodes.Nodes()
	seeds := []string{brokers[0].SpareAddress(0), brokers[1].SpareAddress(0)}
	start := func(kind peers.Kind) (files string) {
		t.Helper()
		for _, n := range brokers {
			if err := nodes.StartAs(kind, n); err != nil {
				t.Fatal(err)
			}
			file, err := os.ReadFile(filepath.Join(n.Dir, "server.properties"))
			if err != nil {
				t.Fatal(err)
			}
			files += string(file)
		}
		return files
	}

	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca.Certificate())
	login := []kgo.Opt{kgo.DialTLSConfig(&tls.Config{RootCAs: roots}), kgo.SASL(plain.Auth{User: "alice", Pass: "alice-secret"}.AsMechanism())}
	client, err := kgo.NewClient(append(login, kgo.SeedBrokers(seeds...),
		kgo.ConsumeTopics("orders"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.RecordDeliveryTimeout(time.Minute), kgo.MetadataMinAge(100*time.Millisecond))...)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	exchange := recordExchange(ctx, t, client)

	before := start(peers.Kind("apache-3.9.2-zk"))
	mixed.WaitForBrokers(t, 2, seeds, login...)
	topic, err := kadm.NewClient(client).CreateTopic(ctx, 4, -1, nil, "orders")
	if err != nil || topic.ReplicationFactor != 2 {
		t.Fatalf("create the topic: %v, %d replicas", err, topic.ReplicationFactor)
	}
	exchange("Apache's brokers")
	for _, b := range brokers {
		if err := b.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if after := start(peers.Barnabas); after != before {
		t.Fatalf("the files have changed from\n%s\nto\n%s", before, after)
	}
	mixed.WaitForBrokers(t, 2, seeds, login...)
	exchange("our brokers")
	brokers[0].Kill()
	exchange("the broker that is left")
}

const storePassword = "store-secret"

// newJavaStores creates a CA and a JKS trust store in dir. The function keystore issues a certificate and returns the path of
// a JKS key store that holds it.
func newJavaStores(t *testing.T, dir string) (ca *tlsconf.DevCA, trust string, keystore func(name string) string) {
	const password = storePassword
	run := func(program string, args ...string) {
		t.Helper()
		cmd := exec.Command(program, args...)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", program, err, out)
		}
	}
	ca, err := tlsconf.NewDevCA("tests", time.Now)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "ca.pem"), ca.Certificate(), 0o600); err != nil {
		t.Fatal(err)
	}
	trust = filepath.Join(dir, "truststore.jks")
	run("keytool", "-importcert", "-noprompt", "-file", "ca.pem", "-alias", "ca", "-keystore", trust, "-storetype", "JKS", "-storepass", password)
	keystore = func(name string) string {
		t.Helper()
		pair, err := ca.Issue(tlsconf.DevCertificate{CommonName: name, Hosts: []string{"127.0.0.1", "localhost"}, Server: true, Client: true})
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, name+".pem"), pair.Joined(), 0o600); err != nil {
			t.Fatal(err)
		}
		run("openssl", "pkcs12", "-export", "-in", name+".pem", "-name", name, "-passout", "pass:"+password, "-out", name+".p12")
		run("keytool", "-importkeystore", "-noprompt", "-srckeystore", name+".p12", "-srcstoretype", "PKCS12", "-srcstorepass", password,
			"-destkeystore", name+".jks", "-deststoretype", "JKS", "-deststorepass", password, "-destkeypass", password)
		return filepath.Join(dir, name+".jks")
	}
	return ca, trust, keystore
}

// recordExchange returns a function that produces 100 more records and waits until client has consumed all records so far.
func recordExchange(ctx context.Context, t *testing.T, client *kgo.Client) func(brokers string) {
	sent, seen := 0, map[string]bool{}
	return func(brokers string) {
		t.Helper()
		var records []*kgo.Record
		for range 100 {
			records = append(records, &kgo.Record{Topic: "orders", Value: fmt.Append(nil, sent)})
			sent++
		}
		if err := client.ProduceSync(ctx, records...).FirstErr(); err != nil {
			t.Fatalf("produce to %s: %v", brokers, err)
		}
		for len(seen) < sent {
			client.PollFetches(ctx).EachRecord(func(r *kgo.Record) { seen[string(r.Value)] = true })
			if ctx.Err() != nil {
				t.Fatalf("%s: %d of %d records", brokers, len(seen), sent)
			}
		}
	}
}

//go:build peers

package faults

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/barnabas-broker/barnabas/internal/client/clientconf"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/kerberostest"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/faults/internal/ledger"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

const (
	// Tickets expire so soon that the nodes need the KDC all the time. A server accepts a ticket for clockSkew after its end.
	ticketLifetime, clockSkew = 20 * time.Second, 5 * time.Second

	// The principals of the ZooKeeper servers, and of the brokers' login there.
	zooKeeperService, zooKeeperLogin = "zookeeper/localhost", "znodes"

	scramPassword = "the-password-of-all-users"
)

// startSecureCluster starts the setup of docs/guides/zookeeper.md, with the logins of docs/guides/kerberos.md.
//
// All connections have TLS, also those between the servers of ZooKeeper. The brokers have security.profile=strict, log in to
// ZooKeeper and to each other with Kerberos, and protect their znodes. The clients of the loads are no super users, so they depend
// on ACLs.
func startSecureCluster(t *testing.T, options cluster.Options) (*cluster.Cluster, *kerberostest.KDC) {
	kdc := kerberostest.StartKDC(t, fmt.Sprint("ticket_lifetime = ", ticketLifetime), "renew_lifetime = 7d", fmt.Sprint("clockskew = ", clockSkew.Seconds()))
	jaas := filepath.Join(kdc.Dir, "jaas.conf")
	must(t, os.WriteFile(jaas, fmt.Appendf(nil, "KafkaServer { %s; }; Client { %s; }; Server { %s isInitiator=false; };",
		kdc.LoginModule("kafka/localhost"), kdc.LoginModule(zooKeeperLogin), kdc.LoginModule(zooKeeperService)), 0o600))
	jvm := []string{"-Djava.security.krb5.conf=" + kdc.Conf(), "-Djava.security.auth.login.config=" + jaas}
	t.Setenv("KAFKA_OPTS", strings.Join(jvm, " "))
	certs := makeCertificates(t, filepath.Join(options.Dir, "certs"))

	options.TLS, options.SparePorts, options.Config = certs.clientConfig(t), 1, secureBrokerConfig(certs)
	options.ZooKeeperRoot, options.ZooKeeperJVM, options.ZooKeeperConfig = "/kafka", jvm, secureZooKeeperConfig(certs)
	options.Configure = func(n *cluster.Node, o *peers.BrokerOptions) error {
		o.Config["listeners"] = "SASL_SSL://" + n.Address(n.Port)
		o.Config["advertised.listeners"] = "SASL_SSL://" + byName(n.Address(n.Port))
		o.Config["zookeeper.connect"] = byName(o.Config["zookeeper.connect"])
		o.Config["barnabas.admin.listener"] = metricsAddress(n)
		return nil
	}
	c := cluster.NewForTest(t, options)
	c.Login = secureLogins(t, kdc, strings.Split(byName(strings.Join(c.Addresses(), ",")), ","))
	must(t, c.StartAll())
	must(t, c.Connect())
	must(t, allowApplications(c))
	return c, kdc
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// byName gives addresses the host name that is in the service principals.
func byName(addresses string) string { return strings.ReplaceAll(addresses, "127.0.0.1", "localhost") }

// metricsAddress returns the address of a secure broker's administration port.
func metricsAddress(n *cluster.Node) string { return n.SpareAddress(0) }

// certificates has the paths of PEM files. The files of the brokers and of the ZooKeeper servers include their keys.
type certificates struct{ ca, broker, zooKeeper string }

func makeCertificates(t *testing.T, dir string) certificates {
	program, err := peers.CacheFor(t).Barnabas()
	must(t, err)
	for _, args := range []string{"ca", "server barnabas-node localhost --name broker", "server localhost 127.0.0.1 --name zookeeper"} {
		out, err := exec.Command(program, append(strings.Fields("cert "+args), "--dir", dir)...).CombinedOutput()
		if err != nil {
			t.Fatalf("cert %s: %v\n%s", args, err, out)
		}
	}
	return certificates{ca: filepath.Join(dir, "ca.pem"), broker: filepath.Join(dir, "broker.pem"), zooKeeper: filepath.Join(dir, "zookeeper.pem")}
}

// clientConfig has the brokers' certificate, with which the harness may delete the znode of the controller. Only ZooKeeper asks for it.
func (c certificates) clientConfig(t *testing.T) *tls.Config {
	own, err := tls.LoadX509KeyPair(c.broker, c.broker)
	must(t, err)
	ca, err := os.ReadFile(c.ca)
	must(t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	return &tls.Config{ServerName: "localhost", RootCAs: roots, Certificates: []tls.Certificate{own}}
}

func secureZooKeeperConfig(certs certificates) map[string]string {
	return map[string]string{
		"ssl.keyStore.location": certs.zooKeeper, "ssl.trustStore.location": certs.ca,
		"sslQuorum": "true", "ssl.quorum.keyStore.location": certs.zooKeeper, "ssl.quorum.trustStore.location": certs.ca,
		"authProvider.sasl":                "org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
		"kerberos.removeHostFromPrincipal": "true", "kerberos.removeRealmFromPrincipal": "true",
	}
}

func secureBrokerConfig(certs certificates) map[string]string {
	var users []string
	for _, name := range []string{"admin", "application", "grantee"} {
		users = append(users, fmt.Sprintf("SCRAM-SHA-512=[name=%s,password=%s]", name, scramPassword))
	}
	settings := map[string]string{
		"security.profile": "strict", "auto.create.topics.enable": "false",
		"authorizer.class.name": "kafka.security.authorizer.AclAuthorizer", "super.users": "User:admin;User:kafka",
		"security.inter.broker.protocol": "SASL_SSL", "sasl.mechanism.inter.broker.protocol": "GSSAPI",
		"sasl.enabled.mechanisms": "GSSAPI,SCRAM-SHA-512", "sasl.kerberos.service.name": "kafka",
		"listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config": "org.apache.kafka.common.security.scram.ScramLoginModule required;",
		"barnabas.scram.users": strings.Join(users, ";"), "password.encoder.secret": "the-secret-of-the-password-encoder",
		"zookeeper.set.acl": "true", "zookeeper.ssl.client.enable": "true",
		"group.coordinator.rebalance.protocols": "classic,consumer,streams", // the cluster begins closed to Apache Kafka
	}
	// Without a new login, a connection that is open would not notice an outage of the KDC.
	settings["listener.name.sasl_ssl.gssapi.connections.max.reauth.ms"] = fmt.Sprint(ticketLifetime.Milliseconds())
	for _, prefix := range []string{"ssl.", "zookeeper.ssl."} {
		maps.Copy(settings, map[string]string{prefix + "keystore.type": "PEM", prefix + "keystore.location": certs.broker,
			prefix + "truststore.type": "PEM", prefix + "truststore.location": certs.ca})
	}
	return settings
}

// secureLogins returns the function for Cluster.Login. About half of the loads' clients log in with Kerberos. All other clients have
// a password, so that they go on while the KDC is offline.
func secureLogins(t *testing.T, kdc *kerberostest.KDC, seeds []string) func(string) []kgo.Opt {
	application, err := clientconf.Parse([]config.Property{{Name: "security.protocol", Value: "SASL_PLAINTEXT"}, // the cluster's dialer adds TLS
		{Name: "sasl.kerberos.service.name", Value: "kafka"}, {Name: "sasl.jaas.config", Value: kdc.LoginModule("application") + ";"}}, clientconf.Options{})
	must(t, err)
	withPassword := func(user string) []kgo.Opt {
		return []kgo.Opt{kgo.SASL(scram.Auth{User: user, Pass: scramPassword}.AsSha512Mechanism())}
	}
	return func(client string) []kgo.Opt {
		switch {
		case client == "harness" || client == ledger.RevokerName:
			return withPassword("admin")
		case client == ledger.GranteeName:
			return withPassword("grantee")
		case crc32.ChecksumIEEE([]byte(client))%2 == 0:
			return withPassword("application")
		}
		return []kgo.Opt{kgo.SASL(retryingLogin{application.Mechanism}), kgo.SeedBrokers(seeds...)}
	}
}

// retryingLogin waits for a ticket while the KDC is offline. Otherwise franz-go would take the error for a final one, and fail
// the records that it has buffered.
type retryingLogin struct{ sasl.Mechanism }

// Authenticate implements sasl.Mechanism.
func (l retryingLogin) Authenticate(ctx context.Context, host string) (session sasl.Session, token []byte, err error) {
	err = testkit.Poll(ctx, "a ticket", func() (err error) {
		session, token, err = l.Mechanism.Authenticate(ctx, host)
		return err
	}, testkit.Within(cluster.WaitTimeout), testkit.Every(500*time.Millisecond))
	return session, token, err
}

// allowApplications creates the ACLs of the loads, and waits until each broker has them.
func allowApplications(c *cluster.Cluster) error {
	const principal, resources = "User:application", 3
	acls := kadm.NewACLs().Topics("*").Groups("*").TransactionalIDs("*").Allow(principal).
		Operations(kadm.OpAll).ResourcePatternType(kadm.ACLPatternLiteral)
	if _, err := c.Admin.CreateACLs(c.Context(), acls); err != nil {
		return err
	}
	client, err := kgo.NewClient(c.ClientOptions("harness")...)
	if err != nil {
		return err
	}
	defer client.Close()
	return c.WaitFor("the ACLs of the loads", func(ctx context.Context) error {
		for _, broker := range client.SeedBrokers() {
			request := kmsg.DescribeACLsRequest{ResourceType: kmsg.ACLResourceTypeAny, ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
				Principal: new(principal), Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny}
			response, err := request.RequestWith(ctx, broker)
			if err != nil {
				return err
			}
			if len(response.Resources) < resources {
				return fmt.Errorf("a broker has %d of %d", len(response.Resources), resources)
			}
		}
		return nil
	})
}

func killKDC(r *run, _ *cluster.Node) (func() error, error) {
	r.kdc.Stop()
	return func() error {
		r.kdc.Start()
		return nil
	}, nil
}

func freezeKDC(r *run, _ *cluster.Node) (func() error, error) {
	return func() error { return r.kdc.Signal(syscall.SIGCONT) }, r.kdc.Signal(syscall.SIGSTOP)
}

// reconnectWithoutKDC ends all connections to ZooKeeper at a time when no broker can log in there.
func reconnectWithoutKDC(r *run, n *cluster.Node) (func() error, error) {
	startKDC, err := killKDC(r, n)
	if err != nil {
		return nil, err
	}
	time.Sleep(ticketLifetime + clockSkew)
	startServer, err := harmZooKeeper(theLeader, killServer)(r, n)
	return func() error { return errors.Join(startServer(), startKDC()) }, err
}

// replaceZooKeeperKeys ends all connections to ZooKeeper at a time when the brokers' tickets are for a key that it no longer has.
func replaceZooKeeperKeys(r *run, n *cluster.Node) (func() error, error) {
	r.kdc.ReplaceKeys(zooKeeperService, zooKeeperLogin)
	return harmZooKeeper(theLeader, killServer)(r, n)
}

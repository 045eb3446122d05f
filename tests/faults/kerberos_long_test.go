//go:build long

package faults

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/barnabas-broker/barnabas/internal/testkit/kerberostest"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
	"github.com/barnabas-broker/barnabas/tests/internal/workdir"
)

// Three brokers log in to each other and to ZooKeeper with Kerberos, for 20 lifetimes of a ticket. After each fault, a broker
// restarts and the controller connects to ZooKeeper again. It never restarts, because that would replace its tickets.
func TestKerberosOutlastsOutagesAndNewKeys(t *testing.T) {
	const lifetime, skew = 15 * time.Second, 5 * time.Second
	kdc := kerberostest.StartKDC(t, fmt.Sprint("ticket_lifetime = ", lifetime), "renew_lifetime = 7d", fmt.Sprint("clockskew = ", skew.Seconds()))
	l := startLoad(t, startKerberosCluster(t, kdc), []string{"records"})
	outage := func(changed ...string) {
		kdc.Stop()
		kdc.ReplaceKeys(changed...)
		time.Sleep(lifetime + 3*skew)
		kdc.Start()
	}
	const kafka, zooKeeper, tgs = "kafka/localhost", "zookeeper/localhost", "krbtgt/" + kerberostest.Realm
	faults := []struct {
		name   string
		inject func()
	}{
		{"an outage of the KDC", func() { outage() }},
		{"a key is added to the brokers' keytab", func() { kdc.Keytab(kafka) }},
		{"the brokers' keytab is replaced", func() { kdc.ReplaceKeys(kafka) }},
		{"the keytab for the login to ZooKeeper is replaced", func() { kdc.ReplaceKeys("znodes") }},
		{"ZooKeeper's keytab is replaced", func() { kdc.ReplaceKeys(zooKeeper) }},
		{"the KDC's key is replaced", func() { kdc.ReplaceKeys(tgs) }},
		{"all keys are replaced during an outage", func() { outage(kafka, "znodes", zooKeeper, tgs) }},
	}
	for i, began := 0, time.Now(); i < len(faults) || time.Since(began) < 20*lifetime; i++ {
		controller, err := l.c.Controller()
		l.must(err)
		fault := faults[i%len(faults)]
		t.Log(time.Now().Format(time.TimeOnly), fault.name)
		fault.inject()
		connect := controller.CutFromZooKeeper()
		time.Sleep(13 * time.Second) // the connection times out, but not the session
		connect()
		other := l.c.Nodes()[(int(controller.ID)+i%2)%3]
		l.must(l.c.StopNodes(other))
		l.must(other.Start())
		l.settle()
	}
	l.must(l.waitForLogs("cannot log in to"))
	l.must(l.finish())
	l.report()
}

// The tickets are valid for a day, but the servers no longer have the keys for them.
func TestKerberosTicketsForOldKeysAreReplaced(t *testing.T) {
	kdc := kerberostest.StartKDC(t)
	l := startLoad(t, startKerberosCluster(t, kdc), []string{"records"})
	kdc.ReplaceKeys("kafka/localhost", "zookeeper/localhost")
	l.c.KillZooKeeper()
	l.must(l.c.StartZooKeeper())
	l.must(l.waitForLogs("the connection to ZooKeeper is back"))
	controller, err := l.c.Controller()
	l.must(err)
	other := l.c.Other(controller)
	l.must(l.c.StopNodes(other))
	l.must(other.Start())
	l.settle()
	l.must(l.finish())
}

// startKerberosCluster starts brokers whose sessions with each other are short, so that they need tickets all the time. The clients
// have a password.
func startKerberosCluster(t *testing.T, kdc *kerberostest.KDC) *cluster.Cluster {
	l, jaas := &leaving{t: t}, filepath.Join(kdc.Dir, "jaas.conf")
	l.must(os.WriteFile(jaas, fmt.Appendf(nil, "KafkaServer { %s; }; Client { %s; }; Server { %s isInitiator=false; };",
		kdc.LoginModule("kafka/localhost"), kdc.LoginModule("znodes"), kdc.LoginModule("zookeeper/localhost")), 0o600))
	jvm := []string{"-Djava.security.krb5.conf=" + kdc.Conf(), "-Djava.security.auth.login.config=" + jaas}
	t.Setenv("KAFKA_OPTS", strings.Join(jvm, " "))
	c := cluster.NewForTest(t, cluster.Options{Dir: workdir.New(t), Brokers: 3, Faults: true, ZooKeeper: true, ZooKeeperRoot: "/kafka", ZooKeeperJVM: jvm,
		ZooKeeperConfig: map[string]string{"authProvider.sasl": "org.apache.zookeeper.server.auth.SASLAuthenticationProvider"},
		Configure: func(n *cluster.Node, o *peers.BrokerOptions) error {
			o.Config["advertised.listeners"] = fmt.Sprint("PLAINTEXT://localhost:", n.Port) // the name in the service principals
			o.Config["zookeeper.connect"] = strings.ReplaceAll(o.Config["zookeeper.connect"], "127.0.0.1", "localhost")
			return nil
		}})
	c.Config = map[string]string{"zookeeper.set.acl": "true", "zookeeper.session.timeout.ms": "18000",
		"listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT", "inter.broker.listener.name": "PLAINTEXT",
		"sasl.enabled.mechanisms": "GSSAPI,PLAIN", "sasl.kerberos.service.name": "kafka", "listener.name.plaintext.gssapi.connections.max.reauth.ms": "5000",
		"listener.name.plaintext.plain.sasl.jaas.config": `org.apache.kafka.common.security.plain.PlainLoginModule required user_admin="admin-secret";`,
		"authorizer.class.name":                          "kafka.security.authorizer.AclAuthorizer", "super.users": "User:kafka;User:admin"}
	c.Login = func(string) []kgo.Opt {
		return []kgo.Opt{kgo.SASL(plain.Auth{User: "admin", Pass: "admin-secret"}.AsMechanism())}
	}
	l.must(c.StartAll())
	l.must(c.Connect())
	return c
}

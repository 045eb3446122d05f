//go:build unix

package nodecmd

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/auth/bearer"
	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/cli/doctor"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

func TestOutageOfIssuerIsAProblemOfTheCluster(t *testing.T) {
	t.Parallel()
	issuer := httptest.NewServer(http.NotFoundHandler())
	defer issuer.Close()
	n := newWatched(t, "listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0", "sasl.enabled.mechanisms=OAUTHBEARER",
		"listener.name.sasl_plaintext.oauthbearer.sasl.server.callback.handler.class="+bearer.StrimziValidatorClass,
		"listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required "+
			`oauth.jwks.endpoint.uri="`+issuer.URL+`/?key=`+leakedSecret+`" oauth.valid.issuer.uri="issuer" oauth.fail.fast=false;`)
	startWatched(t, n)
	n.advice(incident.KindIssuer)
	out := n.command(0, "cluster status", "1 problem", "OAuth issuer for listener SASL_PLAINTEXT", "status 404; no token can log in")
	if strings.Contains(out, leakedSecret) {
		t.Errorf("the URL is shown:\n%s", out)
	}
}

func TestStatusServesAUserWhoMayOnlyDescribeATopic(t *testing.T) {
	t.Parallel()
	n := startWithOrders(t, 0, withAuthorizer, "allow.everyone.if.no.acl.found=true")
	n.command(0, "acl create --allow-principal User:ANONYMOUS --operation Describe --topic orders")
	n.command(0, "cluster status", "1 partition", "Some topics were not compared with their min.insync.replicas")
	n.command(1, "cluster can-restart 1", "orders") // without that setting, it could allow a restart that stops the producers
}

// newBrokersWithFiles starts two brokers that read their settings from files. The first is also the controller. edit appends to a file.
func newBrokersWithFiles(t *testing.T, common ...string) (nodes []*watched, edit func(id int, settings ...string)) {
	f := files{t, t.TempDir()}
	host := fmt.Sprintf("127.%d.%d.%d", 1+rand.IntN(254), rand.IntN(256), 1+rand.IntN(254)) // no other test has its ports
	edit = func(id int, settings ...string) {
		text := strings.Join(settings, "\n") + "\n"
		controller := map[int]string{1: ",CONTROLLER://" + host + ":19091"}[id]
		f.write(fmt.Sprint(id), f.read(fmt.Sprint(id))+strings.ReplaceAll(text, "{controller}", controller))
	}
	for i, roles := range []string{"broker,controller", "broker"} {
		n := newWatched(t)
		n.options, n.file = nil, f.write(fmt.Sprint(i+1), "")
		edit(i+1, testkit.QuorumNode(i+1, roles, []string{host + ":19091"}, "log.dirs="+t.TempDir(),
			"barnabas.cluster.secret=the secret of the cluster of a test")...)
		edit(i+1, common...)
		nodes = append(nodes, n)
	}
	startWatched(t, nodes...)
	nodes[0].command(0, "cluster status --brokers 2 --wait 2m --available")
	return nodes, edit
}

// The brokers move from certificates at the listener OLD to a password at NEW, by the steps of docs/reference/security.md.
func TestInterBrokerListenerChangesOnlyInSafeSteps(t *testing.T) {
	t.Parallel()
	f := files{t, t.TempDir()}
	ca, err := tlsconf.NewDevCA("authority", nil)
	f.must(err)
	pair, err := ca.Issue(tlsconf.DevCertificate{CommonName: "node", Hosts: []string{"127.0.0.1"}, Server: true, Client: true})
	f.must(err)
	listeners := func(names ...string) string {
		return "listeners=PLAINTEXT://127.0.0.1:0," + strings.Join(names, "://127.0.0.1:0,") + "://127.0.0.1:0{controller}"
	}
	loginAs := func(user string) string {
		return "listener.name.new.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required " +
			`username="` + user + `" password="secret" user_node="secret" user_second="secret" user_guest="secret";`
	}
	const protocols = "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,NEW:SASL_PLAINTEXT,OLD:"
	const useOld, useNew = "inter.broker.listener.name=OLD", "inter.broker.listener.name=NEW"
	const restrict, unrestrict = "barnabas.node.principals=User:node", "barnabas.node.principals="
	nodes, edit := newBrokersWithFiles(t, listeners("OLD"), protocols+"SSL", useOld, restrict, loginAs("node"),
		withAuthorizer, "super.users=User:ANONYMOUS;User:node;User:second", "sasl.enabled.mechanisms=PLAIN", "sasl.mechanism.inter.broker.protocol=PLAIN",
		"ssl.keystore.type=PEM", "ssl.keystore.location="+f.write("key", string(pair.Joined())), "ssl.principal.mapping.rules=RULE:^CN=(.*)$/$1/",
		"ssl.truststore.type=PEM", "ssl.truststore.location="+f.write("trust", string(ca.Certificate())), "ssl.client.auth=required")
	first := nodes[0]
	first.command(0, "topic create orders --partitions 2 --replicas 2")
	replicate := func() {
		t.Helper()
		first.command(0, "cluster status --brokers 2 --wait 2m --available")
		first.command(0, "cluster elect --execute")
		first.command(0, "produce orders one --partition 0")
		first.command(0, "produce orders two --partition 1")
	}
	restart := func(id int, settings ...string) {
		t.Helper()
		edit(id, settings...)
		first.command(0, fmt.Sprint("cluster can-restart --wait 2m ", id))
		nodes[id-1].restart()
		replicate()
	}
	// try edits the file of broker 1, asks, and puts the file back.
	try := func(want string, settings ...string) {
		t.Helper()
		own := files{t, "/"}
		before := own.read(first.file)
		edit(1, settings...)
		if want == "" {
			first.command(0, "cluster can-restart 1 --wait 2m")
		} else {
			first.command(4, "cluster can-restart 1", want)
		}
		own.write(first.file, before)
	}
	replicate()
	try("broker 2 has no listener NEW", listeners("OLD", "NEW"), useNew)

	restart(2, listeners("OLD", "NEW"))
	try("a trial login at listener NEW fails", listeners("OLD", "NEW"), useNew, unrestrict)
	try("", listeners("OLD", "NEW"), useNew, loginAs("second"), "barnabas.node.principals=User:second") // each side rejects only its own

	restart(2, unrestrict)
	restart(1, listeners("OLD", "NEW"), unrestrict)
	try("barnabas.node.principals would reject User:node", useNew, restrict)
	try("lacks ClusterAction", useNew, loginAs("guest"))
	try("uses the listener OLD, which it would lack", useNew, listeners("NEW"))
	try("uses the listener OLD with SSL", useNew, protocols+"SASL_SSL", strings.Replace(loginAs("node"), ".new.", ".old.", 1))

	restart(2, useNew)
	try("uses PLAIN, which the listener NEW would lack", "listener.name.new.sasl.enabled.mechanisms=SCRAM-SHA-512",
		"listener.name.new.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;")
	restart(1, useNew)

	restart(2, listeners("NEW"), restrict)
	restart(1, listeners("NEW"), restrict)
}

// rollWith restarts both brokers with more settings. After each restart, both must lead a partition of orders and follow the other.
func rollWith(nodes []*watched, edit func(id int, settings ...string), settings ...string) {
	first := nodes[0]
	for id := 2; id >= 1; id-- {
		edit(id, settings...)
		first.command(0, fmt.Sprint("cluster can-restart --wait 2m ", id))
		nodes[id-1].restart()
		first.command(0, "cluster status --brokers 2 --wait 2m --available")
		first.command(0, "cluster elect --execute")
		first.command(0, "produce orders one --partition 0")
		first.command(0, "produce orders two --partition 1")
	}
}

func TestBrokersMoveFromTheSecretToALogin(t *testing.T) {
	t.Parallel()
	loginAs := func(user string) string {
		return "listener.name.new.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required " +
			`username="` + user + `" password="secret" user_node="secret" user_guest="secret";`
	}
	nodes, edit := newBrokersWithFiles(t, "listeners=PLAINTEXT://127.0.0.1:0,NEW://127.0.0.1:0{controller}",
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,NEW:SASL_PLAINTEXT", loginAs("node"), withAuthorizer,
		"barnabas.acl.dry.run=true", "super.users=User:node", "sasl.enabled.mechanisms=PLAIN", "sasl.mechanism.inter.broker.protocol=PLAIN")
	nodes[0].command(0, "topic create orders --partitions 2 --replicas 2")
	edit(1, "inter.broker.listener.name=NEW", loginAs("guest")) // the dry run does not make it a broker
	nodes[0].command(0, "cluster status --brokers 2 --wait 2m --available")
	nodes[0].command(4, "cluster can-restart 1", "or log in as one of its super.users")
	edit(1, "inter.broker.listener.name=PLAINTEXT", loginAs("node"))
	rollWith(nodes, edit, "inter.broker.listener.name=NEW")

	// Only the commands of this test have lacked ACLs.
	if out := nodes[0].command(0, "acl suggest", `"User:ANONYMOUS" at 127.0.0.1`, "acls: []"); strings.Contains(out, "ClusterAction") {
		t.Errorf("a broker has connected without the secret and without a login:\n%s", out)
	}
}

func TestDoctorFailsIfRunningBrokersRejectTheNode(t *testing.T) {
	t.Parallel()
	f := files{t, t.TempDir()}
	stores := func(name string) []string {
		ca, err := tlsconf.NewDevCA(name, nil)
		f.must(err)
		pair, err := ca.Issue(tlsconf.DevCertificate{CommonName: "node", Hosts: []string{"127.0.0.1"}, Server: true, Client: true})
		f.must(err)
		return []string{"ssl.keystore.location=" + f.write(name+".key", string(pair.Joined())),
			"ssl.truststore.location=" + f.write(name+".ca", string(ca.Certificate()))}
	}
	const login = "listener.name.brokers.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required " +
		`username="node" user_node="secret" password=`
	present, former, address := stores("present"), stores("former"), peers.HoldAddress(t)
	_, port, _ := strings.Cut(address, ":")
	common := append([]string{"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,BROKERS:SASL_SSL",
		"inter.broker.listener.name=BROKERS", "sasl.enabled.mechanisms=PLAIN", "sasl.mechanism.inter.broker.protocol=PLAIN", login + `"secret";`,
		"ssl.keystore.type=PEM", "ssl.truststore.type=PEM", "listener.name.brokers.ssl.client.auth=required", "barnabas.admin.listener=",
		"barnabas.cluster.secret=the secret of the cluster of a test"}, present...)
	controller := peers.HoldAddress(t)
	running := newWatched(t)
	running.options, running.file = nil, f.write("1", strings.Join(append(testkit.QuorumNode(1, "broker,controller", []string{controller}, common...),
		"log.dirs="+t.TempDir(), "listeners=PLAINTEXT://127.0.0.1:0,BROKERS://"+address+",CONTROLLER://"+controller), "\n"))
	startWatched(t, running)

	for name, mistakes := range map[string][]string{"nothing": nil, "the authority": former, "the certificate": former[:1], "the password": {login + `"x";`}} {
		settings := slices.Concat(testkit.QuorumNode(2, "broker", []string{controller}, common...), mistakes,
			[]string{"log.dirs=" + t.TempDir(), "listeners=BROKERS://127.0.0.2:" + port})
		report := doctor.Examine(t.Context(), doctor.Options{System: doctor.RealSystem(), Load: config.Options{SecureListeners: true, Overrides: settings}})
		i := slices.IndexFunc(report.Checks, func(c doctor.Check) bool { return c.Area == "brokers" && c.Status == doctor.Problem })
		if (i >= 0) != (mistakes != nil) {
			t.Errorf("%s is wrong, and the checks are %+v", name, report.Checks)
		}
	}
}

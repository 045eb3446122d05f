package nodecmd

import (
	"crypto/tls"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/metadata"
)

const withAuthorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"

// restart stops the node, and starts it with further options.
func (n *watched) restart(options ...string) {
	n.t.Helper()
	n.stop()
	n.options = append(n.options, options...)
	startWatched(n.t, n)
}

// expectRejection stops the node, and expects a start with further options to fail. The options are not kept.
func (n *watched) expectRejection(text string, options ...string) {
	n.t.Helper()
	n.stop()
	other := newWatched(n.t, slices.Concat(n.options, options)...)
	if err := other.open(n.t.Context()); err == nil || !strings.Contains(err.Error(), text) {
		n.t.Fatalf("want an error with %q, got %v", text, err)
	}
}

// versions returns the size and the time of all that is in the directory.
func (f files) versions() map[string]string {
	all := map[string]string{}
	f.must(filepath.Walk(f.dir, func(path string, info fs.FileInfo, err error) error {
		if err == nil {
			all[path] = fmt.Sprint(info.Size(), info.ModTime())
		}
		return err
	}))
	return all
}

func TestStartWithLessProtectionStops(t *testing.T) {
	t.Parallel()
	const noAuthorizer, noLogin = "authorizer.class.name=", "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,APPS:PLAINTEXT"
	f := files{t, t.TempDir()}
	n := startWithOrders(t, 0, withAuthorizer, "super.users=User:ANONYMOUS", "log.dirs="+f.path("a")+","+f.path("b"), "barnabas.audit.log.file="+f.path("audit"),
		"listeners=PLAINTEXT://127.0.0.1:0,APPS://127.0.0.1:0", "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,APPS:SASL_PLAINTEXT",
		"sasl.enabled.mechanisms=PLAIN",
		`listener.name.apps.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_a="a password";`)
	n.stop()
	before := f.versions()
	n.expectRejection("reduction=authorizer,listener:APPS", noAuthorizer, noLogin)
	doctor := advice{t: t, server: func() *node.Node { return nil }}
	doctor.execute("doctor "+writeProperties(t, append(slices.Clone(n.options), noLogin)), 1, []string{"reduction=listener:APPS"})
	if !maps.Equal(before, f.versions()) {
		t.Error("the rejected start has changed files")
	}

	// Any copy stands in for a damaged file, and the registration for all of them.
	f.write("a/.barnabas-protection", "{")
	f.write("a/.barnabas-protection-copy", "")
	f.must(os.Remove(f.path("b/.barnabas-protection")))
	n.expectRejection("at its last run", noAuthorizer)
	f.must(os.Remove(f.path("b/.barnabas-protection-copy")))
	n.expectRejection("at its last registration", noAuthorizer)
	f.must(os.Remove(f.path("a/.barnabas-protection")))
	f.must(os.Remove(f.path("a/.barnabas-protection-copy")))
	n.expectRejection("at its last registration", noAuthorizer)

	n.restart(noAuthorizer, "barnabas.security.reduction=authorizer")
	n.expectRejection("KAFKA_BARNABAS_SECURITY_REDUCTION=listener:APPS", noLogin)
	// A start with more protection that fails needs no setting for its rollback.
	n.expectRejection("APPS", withAuthorizer, "sasl.enabled.mechanisms=GSSAPI")
	n.restart()
	n.restart(withAuthorizer)
	n.expectRejection("reduction=authorizer@2", noAuthorizer)
	if count := strings.Count(f.read("audit"), "security.reduce"); count != 1 {
		t.Errorf("the audit log has %d reductions", count)
	}
}

func TestStartWithDamagedProtectionIsAudited(t *testing.T) {
	t.Parallel()
	f := files{t, t.TempDir()}
	n := startWithOrders(t, 0, "log.dirs="+f.path("a"), "barnabas.audit.log.file="+f.path("audit"))
	n.stop()
	f.write("a/.barnabas-protection", "")
	f.write("a/.barnabas-protection-copy", "")
	n.restart()
	n.restart()
	n.stop()
	if count := strings.Count(f.read("audit"), "could not be compared"); count != 1 {
		t.Errorf("the audit log has %d entries for the damage", count)
	}
}

func TestNodeDoesNotGuessItsID(t *testing.T) {
	t.Parallel()
	f := files{t, t.TempDir()}
	n := startWithOrders(t, 1, "log.dirs="+f.path("a"))
	n.stop()
	f.write("a/meta.properties", "")
	n.expectRejection("set node.id in its configuration, and remove that file")
	f.must(os.Remove(f.path("a/meta.properties")))
	n.expectRejection("Set node.id")
	n.restart("node.id=1")
	n.command(0, "produce orders one")
}

const (
	contractors     = "barnabas.acl.principal.groups=contractors=User:eve"
	noGroups        = "barnabas.acl.principal.groups="
	denyContractors = "acl create --deny-principal Group:contractors --operation All --topic salaries"
)

func TestFileThatAddsAMistakenMemberStops(t *testing.T) {
	t.Parallel()
	const mistaken = contractors + ",User:carl"
	f := files{t, t.TempDir()}
	n := startWithOrders(t, 0, withAuthorizer, "super.users=User:ANONYMOUS", "log.dirs="+f.path("a"), contractors)
	n.expectRejection("a | separates members", mistaken)

	// An earlier version has accepted the member, and has not noted it.
	noted, err := os.ReadFile(f.path("a/.barnabas-protection"))
	f.must(err)
	f.write("a/.barnabas-protection", strings.Replace(string(noted), `,"mistakenMembers":[]`, "", 1))
	n.restart(mistaken)
	n.restart()
	expectMatch(t, "User:eve,User:carl", n.advice(incident.KindMembers).Detail)
	n.expectRejection("user:dora", mistaken+"|user:dora")
}

func TestStartThatVoidsADenyStops(t *testing.T) {
	t.Parallel()
	f := files{t, t.TempDir()}
	ca, err := tlsconf.NewDevCA("authority", nil)
	f.must(err)
	pair, err := ca.Issue(tlsconf.DevCertificate{CommonName: "broker", Server: true})
	f.must(err)
	named := func(name string) string { return "listeners=PLAINTEXT://127.0.0.1:0," + name + "://127.0.0.1:0" }
	n := newWatched(t, withAuthorizer, "super.users=User:ANONYMOUS", "ssl.client.auth=required", named("CERTS"),
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CERTS:SSL,EXTERNAL:SSL", "ssl.keystore.type=PEM", "ssl.truststore.type=PEM",
		"ssl.keystore.location="+f.write("key", string(pair.Joined())), "ssl.truststore.location="+f.write("ca", string(ca.Certificate())),
		"listener.name.certs.barnabas.ldap.lookup.enable=true", "barnabas.ldap.urls=ldaps://127.0.0.1:1", "barnabas.ldap.base.dn=dc=example",
		"barnabas.ldap.bind.dn=cn=kafka", "barnabas.ldap.bind.password.file="+f.write("password", "secret"), "barnabas.ldap.group.filter=(member={0})",
		"config.providers=dir", "config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider",
		noGroups+"${dir:"+f.dir+":groups}")
	f.write("groups", "contractors=User:eve")
	n.restart()
	n.command(0, denyContractors)
	n.command(0, "acl create --deny-principal Group:cn=guests,dc=example --operation All --topic salaries")
	n.restart()
	n.command(0, "cluster can-restart 1")
	f.write("groups", "")
	n.command(4, "cluster can-restart 1", "Group:contractors", "reduction=groups")
	n.expectRejection("reduction=groups,groups:EXTERNAL", named("EXTERNAL"))

	// The list may move into the metadata.
	n.restart(contractors)
	n.command(0, "config set cluster "+contractors)
	n.restart(noGroups)
	n.restart(named("EXTERNAL"), "barnabas.security.reduction=groups:EXTERNAL")
}

func TestDenyFromWhileABrokerWasDownCounts(t *testing.T) {
	t.Parallel()
	options := []string{withAuthorizer, "super.users=User:ANONYMOUS", contractors}
	voter, broker := newVoterAndBroker(t, options...)
	broker.restart(options...)
	broker.stop()
	voter.command(0, denyContractors)
	broker.expectRejection("reduction=groups", noGroups)
}

func TestStartWithAnUnresolvedSecretStops(t *testing.T) {
	t.Parallel()
	f := files{t, t.TempDir()}
	f.write("password", "a ${long:password} with $ and {}")
	n := newWatched(t, "config.providers=dir", "config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider",
		"delegation.token.secret.key=${dir:"+f.dir+":password}")
	n.restart()
	f.must(os.Remove(f.path("password")))
	n.command(4, "cluster can-restart 1", "delegation.token.secret.key")
	n.expectRejection("delegation.token.secret.key=[hidden]: has a reference")
	n.expectRejection("delegation.token.secret.key=[hidden]: has a reference", "config.providers=")
}

// newVoterAndBroker returns a running voter, and a broker without a vote that is not started.
func newVoterAndBroker(t *testing.T, options ...string) (voter, broker *watched) {
	nodes := newWatchedCluster(t)
	voter, broker = nodes[0], nodes[1]
	i := slices.IndexFunc(voter.options, func(o string) bool { return strings.HasPrefix(o, "controller.quorum.voters=") })
	first, _, _ := strings.Cut(voter.options[i], ",")
	broker.options = append(broker.options, first, "process.roles=broker", "listeners=PLAINTEXT://127.0.0.1:0")
	voter.restart(append(options, first)...)
	return voter, broker
}

func TestNewBrokerNeedsTheProtectionOfOthers(t *testing.T) {
	t.Parallel()
	voter, broker := newVoterAndBroker(t, withAuthorizer)
	for range 2 {
		broker.expectRejection("than broker 1 has: no authorizer")
	}
	if voter.server.Store().Image().Broker(2) != nil {
		t.Error("the rejected broker has registered")
	}
	broker.restart(withAuthorizer)
}

func TestRecoveryIsNotOfferedToANodeWithoutAVote(t *testing.T) {
	t.Parallel()
	_, broker := newVoterAndBroker(t)
	broker.restart()
	dir := broker.dataDir()
	broker.stop()
	var out strings.Builder
	cli.Run([]string{"cluster", "recover", dir}, cli.Streams{Stdout: &out, Stderr: &out, Getenv: func(string) string { return "" }})
	if text := out.String(); !strings.Contains(text, "has no vote") || strings.Contains(text, "--execute") {
		t.Error(text)
	}
}

func TestListenerOpensWithItsDynamicSettings(t *testing.T) {
	t.Parallel()
	f := files{t, t.TempDir()}
	ca, err := tlsconf.NewDevCA("authority", nil)
	f.must(err)
	issue := func(file, name string) string {
		pair, err := ca.Issue(tlsconf.DevCertificate{CommonName: name, Server: true})
		f.must(err)
		return f.write(file, string(pair.Joined()))
	}
	n := newWatched(t, "listeners=PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0", "ssl.keystore.type=PEM", "ssl.keystore.location="+issue("first", "old"))
	expectName := func(want string) {
		t.Helper()
		conn, err := tls.Dial("tcp", n.server.Broker().Addresses()["SSL"], &tls.Config{InsecureSkipVerify: true})
		f.must(err)
		defer conn.Close()
		if got := conn.ConnectionState().PeerCertificates[0].Subject.CommonName; got != want {
			t.Errorf("the certificate is for %s, not for %s", got, want)
		}
	}
	n.restart()
	n.command(0, "config set broker 1 listener.name.ssl.ssl.keystore.location="+issue("second", "old"))
	f.must(os.Remove(f.path("first")))
	n.command(0, "cluster can-restart 1")
	issue("second", "new") // a reload would reject another subject
	n.restart()
	expectName("new")

	issue("first", "old")
	f.must(os.Remove(f.path("second")))
	n.command(4, "cluster can-restart 1", "listener SSL", "the dynamic settings listener.name.ssl.ssl.keystore.location take precedence")
	n.expectRejection("dynamic settings listener.name.ssl.ssl.keystore.location", "inter.broker.listener.name=SSL")
	n.restart()
	if address := n.server.Broker().Addresses()["SSL"]; address != "" {
		t.Errorf("the listener is open at %s", address)
	}
	closed := n.advice(incident.KindListener)
	closed.run("config delete broker", 0)
	n.command(0, "cluster can-restart 1")
	n.restart("inter.broker.listener.name=SSL")
	closed.awaitEnd()
	expectName("old")

	// A login that only a dynamic setting asks for is remembered too.
	n.command(1, "config set broker 1 listener.name.ssl.ssl.client.auth=required", "needs a trust store")
	n.restart("inter.broker.listener.name=PLAINTEXT", "ssl.truststore.type=PEM", "ssl.truststore.location="+f.write("ca", string(ca.Certificate())))
	n.command(0, "config set broker 1 listener.name.ssl.ssl.client.auth=required")
	n.expectRejection("listener:SSL", "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SSL:PLAINTEXT")
	n.restart()
}

func TestOnlyAChangeThatNamesItEndsTheDemandForCertificates(t *testing.T) {
	t.Parallel()
	const prefix = "listener.name.ssl.ssl."
	f := files{t, t.TempDir()}
	ca, err := tlsconf.NewDevCA("authority", nil)
	f.must(err)
	pair, err := ca.Issue(tlsconf.DevCertificate{CommonName: "broker", Server: true})
	f.must(err)
	n := newWatched(t, "listeners=PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0", "ssl.keystore.type=PEM", "ssl.truststore.type=PEM",
		"ssl.keystore.location="+f.write("first", string(pair.Joined())), "ssl.truststore.location="+f.write("former", string(ca.Certificate())))
	expectDemand := func() {
		t.Helper()
		// With TLS 1.2, the handshake fails at the client too.
		conn, err := tls.Dial("tcp", n.server.Broker().Addresses()["SSL"], &tls.Config{InsecureSkipVerify: true, MaxVersion: tls.VersionTLS12})
		if err == nil {
			conn.Close()
		}
		if !strings.Contains(fmt.Sprint(err), "remote error") {
			t.Fatalf("a client without a certificate gets: %v", err)
		}
	}
	n.restart()
	n.command(0, "config set broker 1 "+prefix+"client.auth=required "+prefix+"truststore.location="+f.write("ca", string(ca.Certificate())))
	change := []kadm.AlterConfig{{Name: prefix + "keystore.location", Value: new(f.write("second", string(pair.Joined())))},
		{Name: prefix + "enabled.protocols", Value: new("TLSv1.2")}}
	results, err := kadm.NewClient(n.client()).AlterBrokerConfigsState(t.Context(), change, 1)
	f.must(err)
	expectMatch(t, "log in: "+prefix+"client.auth, "+prefix+"truststore.location. .*barnabas config delete broker", results[0].ErrMessage)
	expectDemand()
	results, err = kadm.NewClient(n.client()).AlterBrokerConfigs(t.Context(), change, 1)
	f.must(err)
	f.must(results[0].Err)
	expectDemand()

	f.must(os.Remove(f.path("second")))
	n.restart()
	closed := n.advice(incident.KindListener)
	expectMatch(t, "config delete broker 1 "+prefix+"keystore.location`", closed.Advice)
	closed.run("config delete broker", 0)
	n.restart()
	expectDemand()

	// Without its dynamic trust store, the listener would trust the former authority of the file again.
	f.must(os.Remove(f.path("ca")))
	n.restart()
	expectMatch(t, "^give "+prefix+"truststore.location a valid value[^`]*$", n.advice(incident.KindListener).Advice)
}

func TestSoleReplicaWithoutItsSegmentsIsReported(t *testing.T) {
	t.Parallel()
	n := startWithOrders(t, 0)
	f := files{t, n.dataDir()}
	n.stop()
	f.must(os.Remove(f.path("orders-0/00000000000000000000.log")))
	n.restart()
	lost := n.advice(incident.KindLost)
	expectMatch(t, "orders-0 from offset 0 to 1", lost.Detail)
	n.restart()
	n.advice(incident.KindLost).confirm("topic accept-loss")
	lost.awaitEnd()
}

func TestInternalTopicWithoutCompactionIsReported(t *testing.T) {
	t.Parallel()
	n := startWithOrders(t, 0)
	n.readOneOrder("billing")
	n.command(0, "cluster status")
	change := []kadm.AlterConfig{{Name: "segment.ms", Value: new("3600000")}}
	if _, err := kadm.NewClient(n.client()).AlterTopicConfigsState(t.Context(), change, metadata.OffsetsTopic); err != nil {
		t.Fatal(err)
	}
	uncompacted := n.advice(incident.KindCleanup)
	uncompacted.run("config set topic", 1, "--execute")
	uncompacted.confirm("config set topic")
	uncompacted.awaitEnd()

	n.command(0, "config set topic __consumer_offsets cleanup.policy=compact,delete --execute")
	expiring := n.advice(incident.KindCleanup)
	expiring.run("config set topic", 0)
	expiring.awaitEnd()
}

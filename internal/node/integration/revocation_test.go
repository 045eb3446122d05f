package integration

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/broker/interbroker"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/internal/node/extensions"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

func orPanic[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// tlsNode is a node with the strict profile and a TLS listener of every kind. All of them ask for certificates.
type tlsNode struct {
	t         *testing.T
	ca        *tlsconf.DevCA
	dir       string
	own       tls.Certificate
	settings  []string
	addresses map[string]string // by listener
}

func startTLSNode(t *testing.T, more ...string) *tlsNode {
	n := &tlsNode{t: t, ca: orPanic(tlsconf.NewDevCA("authority", nil)), dir: t.TempDir(), addresses: map[string]string{"CONTROLLER": peers.HoldAddress(t)}}
	var keystore string
	n.own, keystore = n.issue("own")
	n.settings = append(testkit.QuorumNode(1, "broker,controller", []string{n.addresses["CONTROLLER"]},
		"log.dirs="+t.TempDir(), "barnabas.admin.listener=", "security.profile=strict", "inter.broker.listener.name=SSL",
		"listeners=SSL://127.0.0.1:0,SASL_SSL://localhost:0,CONTROLLER://"+n.addresses["CONTROLLER"],
		"listener.security.protocol.map=SSL:SSL,SASL_SSL:SASL_SSL,CONTROLLER:SSL", "barnabas.http.login.listener=SASL_SSL",
		"barnabas.http.listeners=HTTPS://127.0.0.1:0", "barnabas.console.listener=HTTPS://127.0.0.1:0", "barnabas.metrics.listener=HTTPS://127.0.0.1:0",
		"ssl.keystore.type=PEM", keystore, "ssl.truststore.type=PEM", "ssl.truststore.location="+n.write("ca", n.ca.Certificate()),
		"ssl.client.auth=required", "listener.name.sasl_ssl.ssl.client.auth=required", n.revoke("crl"),
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:CN=admin;User:alice",
		"sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512", "sasl.mechanism.inter.broker.protocol=PLAIN",
		"sasl.mechanism.controller.protocol=PLAIN", plainLoginOf("sasl_ssl", "alice"), scramLoginOf("sasl_ssl", "alice"),
	), more...)
	s := orPanic(node.Open(t.Context(), node.Options{Config: n.config(), Extensions: extensions.All{}}))
	t.Cleanup(func() { s.Close(context.Background()) })
	for _, l := range s.Broker().Listeners() {
		n.addresses[l.Name] = l.Address
	}
	for _, name := range httpListenerNames {
		n.addresses[name] = s.HTTPAddress(name)
	}
	return n
}

var httpListenerNames = []string{"HTTPS", "CONSOLE", "METRICS"}

const firstPassword = "the first password"

func plainLoginOf(listener, user string) string {
	return fmt.Sprintf(`listener.name.%s.plain.sasl.jaas.config=%s required username=%q password=%[4]q user_alice=%[4]q user_bob=%[4]q;`,
		listener, plainModule, user, firstPassword)
}

func scramLoginOf(listener, user string) string {
	return fmt.Sprintf(`listener.name.%s.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule `+
		`required username=%q password=%q;`, listener, user, firstPassword)
}

func (n *tlsNode) config(more ...string) *config.Config {
	return orPanic(config.Load(config.Options{SecureListeners: true, Overrides: append(append([]string{}, n.settings...), more...)}))
}

func (n *tlsNode) write(name string, data []byte) (path string) {
	path = filepath.Join(n.dir, name)
	if err := os.WriteFile(path, data, 0o600); err != nil {
		n.t.Fatal(err)
	}
	return path
}

// issue returns a new certificate of the super user, and the setting for its key store.
func (n *tlsNode) issue(file string) (c tls.Certificate, setting string) {
	controller, _, _ := net.SplitHostPort(n.addresses["CONTROLLER"])
	pair := orPanic(n.ca.Issue(tlsconf.DevCertificate{CommonName: "admin", Hosts: []string{"127.0.0.1", "localhost", controller}, Server: true, Client: true}))
	return orPanic(tls.X509KeyPair(pair.Chain, pair.Key)), "ssl.keystore.location=" + n.write(file, pair.Joined())
}

// revoke writes a list, and returns the setting that names it. The node reads the file crl.
func (n *tlsNode) revoke(file string, certificates ...*x509.Certificate) (setting string) {
	return "barnabas.tls.crl.files=" + n.write(file, orPanic(n.ca.Revoke(certificates...)))
}

func (n *tlsNode) dialer(listener string, settings ...string) *interbroker.Dialer {
	c := n.config(settings...)
	return orPanic(interbroker.NewDialer(nil, c, listener, c.Broker().Listeners.Find(listener).Protocol, nil))
}

// connect logs in at a listener as another node would.
func (n *tlsNode) connect(listener string, settings ...string) net.Conn {
	dialer := n.dialer(listener, settings...)
	dial := dialer.Dial
	if listener == "CONTROLLER" {
		network := interbroker.NewNetwork(nil, interbroker.NetworkOptions{Dialer: dialer})
		defer network.Close()
		dial = network.Dial
	}
	conn := orPanic(dial(n.t.Context(), n.addresses[listener]))
	n.t.Cleanup(func() { conn.Close() })
	return conn
}

func clientWith(c tls.Certificate) *tls.Config {
	return &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{c}, ClientSessionCache: tls.NewLRUClientSessionCache(8)}
}

// web sends a request over a connection of its own, and returns the body of the response.
func (n *tlsNode) web(c *tls.Config, jar http.CookieJar, listener, method, path, contentType, body string) string {
	r := orPanic(http.NewRequest(method, "https://"+n.addresses[listener]+path, strings.NewReader(body)))
	r.Header.Set("Content-Type", contentType)
	resp := orPanic((&http.Client{Jar: jar, Transport: &http.Transport{TLSClientConfig: c, DisableKeepAlives: true}}).Do(r))
	defer resp.Body.Close()
	if resp.TLS.DidResume || resp.Header.Get("Strict-Transport-Security") == "" {
		n.t.Errorf("%s: resumed: %t, header: %v", listener, resp.TLS.DidResume, resp.Header)
	}
	return string(orPanic(io.ReadAll(resp.Body)))
}

// awaitEnd reads until a connection ends, and returns the error of the last read.
func awaitEnd(t *testing.T, name string, conn net.Conn) error {
	t.Helper()
	defer conn.Close()
	conn.SetReadDeadline(time.Now().Add(time.Minute))
	_, err := io.Copy(io.Discard, conn)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("%s is still open", name)
	}
	return err
}

func TestRevocationOnEveryListener(t *testing.T) {
	t.Parallel()
	n := startTLSNode(t)
	stolen, stolenStore := n.issue("stolen")
	thief, owner := clientWith(stolen), clientWith(n.own)
	open := map[string]net.Conn{}
	for _, name := range []string{"SSL", "SASL_SSL", "CONTROLLER"} {
		open[name] = n.connect(name, stolenStore)
		open["outgoing to "+name] = n.connect(name, n.revoke("crl of the dialer"))
	}
	for _, name := range httpListenerNames {
		open[name] = orPanic(tls.Dial("tcp", n.addresses[name], thief))
		fmt.Fprint(open[name], "GET / HTTP/1.1\r\nHost: localhost\r\n\r\n")
	}
	busy := orPanic(n.dialer("SSL", stolenStore).Connect(t.Context(), n.addresses["SSL"]))
	defer busy.Close()
	kept := orPanic(n.dialer("SSL").Connect(t.Context(), n.addresses["SSL"]))
	defer kept.Close()

	// A consumer and a session outlive their connections. The owner's certificate has the same principal, so it sees both.
	const v2 = "application/vnd.kafka.v2+json"
	n.web(thief, nil, "HTTPS", "POST", "/consumers/g", v2, `{"name":"c"}`)
	hasConsumer := func() bool {
		return strings.Contains(n.web(owner, nil, "HTTPS", "GET", "/consumers/g/instances/c/subscription", v2, ""), "topics")
	}
	jar := orPanic(cookiejar.New(nil))
	token := regexp.MustCompile(`name="token" value="([^"]+)"`).FindStringSubmatch(n.web(thief, jar, "CONSOLE", "GET", "/login", "", ""))[1]
	n.web(thief, jar, "CONSOLE", "POST", "/login", "application/x-www-form-urlencoded",
		url.Values{"token": {token}, "user": {"alice"}, "password": {firstPassword}}.Encode())
	hasSession := func() bool { return strings.Contains(n.web(owner, jar, "CONSOLE", "GET", "/", "", ""), "/logout") }
	if !hasConsumer() || !hasSession() {
		t.Fatalf("before the revocation: consumer %t, session %t", hasConsumer(), hasSession())
	}

	began := time.Now()
	n.revoke("crl", stolen.Leaf)
	n.revoke("crl of the dialer", n.own.Leaf)
	testkit.Eventually(t, "the revocation to take effect", func() error {
		_, err := busy.Request(t.Context(), kmsg.NewPtrMetadataRequest())
		if err == nil || hasConsumer() || hasSession() {
			return fmt.Errorf("still open: busy connection %t, consumer %t, session %t", err == nil, hasConsumer(), hasSession())
		}
		return nil
	}, testkit.Every(20*time.Millisecond))
	for name, conn := range open {
		awaitEnd(t, name, conn)
	}
	t.Logf("all connections ended within %v", time.Since(began))
	for name, address := range n.addresses {
		for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
			c := thief.Clone()
			c.MaxVersion = version
			conn, err := tls.Dial("tcp", address, c)
			if err == nil {
				err = awaitEnd(t, name, conn)
			}
			if err == nil {
				t.Errorf("%s accepts the revoked certificate with %s", name, tls.VersionName(version))
			}
		}
	}
	if _, err := kept.Request(t.Context(), kmsg.NewPtrMetadataRequest()); err != nil {
		t.Errorf("the connection of another certificate: %v", err)
	}
}

func TestPasswordChangeClosesConnections(t *testing.T) {
	t.Parallel()
	const scram = "sasl.mechanism.inter.broker.protocol=SCRAM-SHA-512"
	n := startTLSNode(t, "listener.security.protocol.map=SSL:SSL,SASL_SSL:SASL_SSL,CONTROLLER:SASL_SSL",
		plainLoginOf("controller", "alice"), scramLoginOf("controller", "alice"),
		fmt.Sprintf("barnabas.scram.users=SCRAM-SHA-512=[name=alice,password=%[1]s];SCRAM-SHA-512=[name=bob,"+
			"password=%[1]s];SCRAM-SHA-512=[name=carol,password=%[1]s]", firstPassword))
	open := map[string]net.Conn{
		"changed SCRAM": n.connect("SASL_SSL", scram),
		"deleted SCRAM": n.connect("SASL_SSL", scram, scramLoginOf("sasl_ssl", "bob")),
		"deleted PLAIN": n.connect("SASL_SSL", plainLoginOf("sasl_ssl", "bob")),
		"controller":    n.connect("CONTROLLER", "sasl.mechanism.controller.protocol=SCRAM-SHA-512"),
	}
	var kept []*interbroker.Conn
	for _, d := range []*interbroker.Dialer{n.dialer("SASL_SSL"), n.dialer("SASL_SSL", scram, scramLoginOf("sasl_ssl", "carol"))} {
		c := orPanic(d.Connect(t.Context(), n.addresses["SASL_SSL"]))
		defer c.Close()
		kept = append(kept, c)
	}
	admin := orPanic(kadm.NewOptClient(kgo.SeedBrokers(n.addresses["SSL"]), kgo.DialTLSConfig(clientWith(n.own))))
	defer admin.Close()
	alter := func(setting string) error {
		key, value, _ := strings.Cut(setting, "=")
		return orPanic(admin.AlterBrokerConfigs(t.Context(), []kadm.AlterConfig{{Name: key, Value: &value}}, 1))[0].Err
	}
	for _, setting := range []string{"barnabas.tls.crl.files=", "barnabas.tls.post.quantum.required=true", "barnabas.sasl.close.on.password.change=true"} {
		if alter("listener.name.sasl_ssl."+setting) == nil {
			t.Errorf("%s is accepted while the node runs", setting)
		}
	}
	began := time.Now()
	altered := orPanic(admin.AlterUserSCRAMs(t.Context(), []kadm.DeleteSCRAM{{User: "bob", Mechanism: kadm.ScramSha512}},
		[]kadm.UpsertSCRAM{{User: "alice", Mechanism: kadm.ScramSha512, Iterations: 4096, Password: "the second password"}}))
	if err := errors.Join(altered.Error(), alter(strings.Replace(plainLoginOf("sasl_ssl", "alice"), "user_bob", "user_dora", 1))); err != nil {
		t.Fatal(err)
	}
	for name, conn := range open {
		awaitEnd(t, name, conn)
	}
	t.Logf("all connections ended within %v", time.Since(began))
	for _, c := range kept {
		if _, err := c.Request(t.Context(), kmsg.NewPtrMetadataRequest()); err != nil {
			t.Errorf("a connection whose password is unchanged: %v", err)
		}
	}
}

func TestPostQuantumOnEveryListener(t *testing.T) {
	t.Parallel()
	for _, required := range []bool{false, true} {
		n := startTLSNode(t, fmt.Sprint("barnabas.tls.post.quantum.required=", required))
		n.connect("CONTROLLER")
		modern, classic, old := clientWith(n.own), clientWith(n.own), clientWith(n.own)
		classic.CurvePreferences, old.MaxVersion = []tls.CurveID{tls.X25519, tls.CurveP256}, tls.VersionTLS12
		for name, address := range n.addresses {
			for i, c := range []*tls.Config{modern, classic, old} {
				conn, err := tls.Dial("tcp", address, c)
				if (err != nil) != (required && c != modern) {
					t.Errorf("%s, required %t, client %d: %v", name, required, i, err)
				}
				if err != nil {
					continue
				}
				if group := conn.ConnectionState().CurveID; c == modern && !strings.Contains(group.String(), "MLKEM") {
					t.Errorf("%s chose %v", name, group)
				}
				conn.Close()
			}
		}
	}
}

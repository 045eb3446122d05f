package integration

import (
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/brokertest"
	_ "github.com/barnabas-broker/barnabas/brokertest/full"
)

func unsignedTokenOf(user string) string {
	encode := func(text string) string { return base64.RawURLEncoding.EncodeToString([]byte(text)) }
	return encode(`{"alg":"none"}`) + "." + encode(fmt.Sprintf(`{"sub":%q,"exp":%d}`, user, time.Now().Add(time.Hour).Unix())) + "."
}

func TestNodePrincipalLogsInOnlyBetweenNodes(t *testing.T) {
	t.Parallel()
	settings := []string{"listeners=CLIENTS://127.0.0.1:0,NODES://127.0.0.1:0", "listener.security.protocol.map=CLIENTS:SASL_PLAINTEXT,NODES:SASL_PLAINTEXT",
		"inter.broker.listener.name=NODES", "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512,OAUTHBEARER", "sasl.mechanism.inter.broker.protocol=PLAIN",
		"barnabas.oauthbearer.unsecured.allowed=true", "delegation.token.secret.key=the key of the tokens", "connection.failed.authentication.delay.ms=0",
		"barnabas.http.listeners=HTTP://127.0.0.1:0", "barnabas.http.login.listener=NODES", "barnabas.node.principals=User:other; User:alice",
		fmt.Sprintf("barnabas.scram.users=SCRAM-SHA-512=[name=alice,password=%[1]s];SCRAM-SHA-512=[name=bob,password=%[1]s]", firstPassword)}
	for _, listener := range []string{"clients", "nodes"} {
		settings = append(settings, plainLoginOf(listener, "alice"), scramLoginOf(listener, "alice"), "listener.name."+listener+
			".oauthbearer.sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;")
	}
	b := brokertest.Start(t, settings...)
	adminOf := func(user string) *kadm.Client {
		admin := orPanic(kadm.NewOptClient(kgo.SeedBrokers(b.Address("NODES")), kgo.SASL(scramLogin(user, firstPassword))))
		t.Cleanup(admin.Close)
		return admin
	}
	for _, key := range []string{"barnabas.node.principals", "listener.name.clients.barnabas.node.principals", "inter.broker.listener.name"} {
		if orPanic(adminOf("bob").AlterBrokerConfigs(t.Context(), []kadm.AlterConfig{{Name: key, Value: new("CLIENTS")}}, 1))[0].Err == nil {
			t.Errorf("%s is accepted while the node runs", key)
		}
	}

	for _, user := range []string{"alice", "bob"} {
		token := orPanic(adminOf(user).CreateDelegationToken(t.Context(), kadm.CreateDelegationToken{}))
		byToken := func(password string) sasl.Mechanism {
			return scram.Auth{User: token.TokenID, Pass: password, IsToken: true}.AsSha512Mechanism()
		}
		for name, login := range map[string]struct{ correct, wrong sasl.Mechanism }{
			"SCRAM":            {scramLogin(user, firstPassword), scramLogin(user, "wrong")},
			"PLAIN":            {plain.Auth{User: user, Pass: firstPassword}.AsMechanism(), plain.Auth{User: user, Pass: "wrong"}.AsMechanism()},
			"OAUTHBEARER":      {oauth.Auth{Token: unsignedTokenOf(user)}.AsMechanism(), nil},
			"delegation token": {byToken(base64.StdEncoding.EncodeToString(token.HMAC)), byToken("wrong")},
		} {
			if _, err := logInWith(t, b.Address("NODES"), login.correct); err != nil {
				t.Errorf("%s with %s between nodes: %v", user, name, err)
			}
			_, err := logInWith(t, b.Address("CLIENTS"), login.correct)
			if (err == nil) != (user == "bob") {
				t.Errorf("%s with %s as a client: %v", user, name, err)
			}
			if err == nil || login.wrong == nil {
				continue
			}
			if _, wrong := logInWith(t, b.Address("CLIENTS"), login.wrong); wrong == nil || wrong.Error() != err.Error() {
				t.Errorf("%s: the correct password gets %q, and a wrong one %q", name, err, wrong)
			}
		}
		for name, logIn := range map[string]func(*http.Request){
			"Basic":  func(r *http.Request) { r.SetBasicAuth(user, firstPassword) },
			"Bearer": func(r *http.Request) { r.Header.Set("Authorization", "Bearer "+unsignedTokenOf(user)) },
		} {
			want := map[string]int{"alice": http.StatusUnauthorized, "bob": http.StatusOK}[user]
			if status := statusAtRegistry(http.DefaultClient, b.Address("HTTP"), logIn); status != want {
				t.Errorf("%s with %s: status %d, want %d", user, name, status, want)
			}
		}
	}

	// PLAIN has a message of its own for another authorization id, which it gives only for the correct password.
	_, err := logInWith(t, b.Address("CLIENTS"), plain.Auth{Zid: "bob", User: "alice", Pass: firstPassword}.AsMechanism())
	if err == nil || !strings.Contains(err.Error(), "Invalid username or password") {
		t.Errorf("with another authorization id: %v", err)
	}
}

func TestNodePrincipalOfCertificateAndAtConsole(t *testing.T) {
	t.Parallel()
	n := startTLSNode(t, "barnabas.node.principals=User:CN=admin;User:alice")
	n.connect("CONTROLLER")
	orPanic(n.dialer("SSL").Connect(t.Context(), n.addresses["SSL"])).Close()
	for _, listener := range httpListenerNames {
		if body := n.web(clientWith(n.own), nil, listener, "GET", "/metrics", "", ""); !strings.Contains(body, "does not map to a principal") {
			t.Errorf("%s responds to the certificate of a node with %.200q", listener, body)
		}
	}

	pair := orPanic(n.ca.Issue(tlsconf.DevCertificate{CommonName: "browser", Client: true}))
	browser := clientWith(orPanic(tls.X509KeyPair(pair.Chain, pair.Key)))
	for user, want := range map[string]bool{"alice": false, "bob": true} {
		jar := orPanic(cookiejar.New(nil))
		token := regexp.MustCompile(`name="token" value="([^"]+)"`).FindStringSubmatch(n.web(browser, jar, "CONSOLE", "GET", "/login", "", ""))[1]
		form := url.Values{"token": {token}, "user": {user}, "password": {firstPassword}}
		body := n.web(browser, jar, "CONSOLE", "POST", "/login", "application/x-www-form-urlencoded", form.Encode())
		if strings.Contains(body, "the password is wrong") == want {
			t.Errorf("the console's response to %s: %s", user, body)
		}
	}
}

func TestNodePrincipalsThatRestrictNothingStopTheStart(t *testing.T) {
	for _, settings := range [][]string{
		{"barnabas.node.principals=node"},
		{"barnabas.node.principals=User:*"},
		{"barnabas.node.principals=User:a,User:b"},
		{"listener.name.clients.barnabas.node.principals=User:node"},
		{"barnabas.node.principals=User:node", "barnabas.anonymous.principal=User:node"},
		{"barnabas.node.principals=User:node", "barnabas.address.principals=10.0.0.0/8=User:node"},
	} {
		b, err := brokertest.Open(append(settings, "listeners=PLAINTEXT://127.0.0.1:0,CLIENTS://127.0.0.1:0",
			"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CLIENTS:PLAINTEXT")...)
		if err == nil {
			b.Close()
		}
		if err == nil || !strings.Contains(err.Error(), "barnabas.node.principals") {
			t.Errorf("%v: %v", settings, err)
		}
	}
}

package integration

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
)

const oauthModule = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required"

// groupOptions make the listener SASL_PLAINTEXT take the issuer's tokens with their groups.
func (i *issuer) groupOptions(more ...string) []string {
	return append([]string{"sasl.enabled.mechanisms=PLAIN,OAUTHBEARER", "listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config=" + oauthModule + ";",
		"sasl.oauthbearer.expected.issuer=https://issuer", "sasl.oauthbearer.expected.audience=kafka", "sasl.oauthbearer.jwks.endpoint.url=" + i.keys(),
		config.GroupClaimsKey + "=groups"}, more...)
}

// setBrokerKey sets a key for the cluster or for one broker. nil deletes it.
func setBrokerKey(t *testing.T, c *kgo.Client, key string, value *string, broker ...int32) error {
	t.Helper()
	change := kadm.AlterConfig{Name: key, Value: value}
	if value == nil {
		change.Op = kadm.DeleteConfig
	}
	out, err := kadm.NewClient(c).AlterBrokerConfigs(t.Context(), []kadm.AlterConfig{change}, broker...)
	if err != nil {
		t.Fatal(err)
	}
	return out[0].Err
}

// quietSession opens a fetch session at the end of the topic t of fixture.StartWithACLs. The result makes its next request.
func quietSession(w *fixture.Wire) func() *kmsg.FetchRequest {
	w.T.Helper()
	var id, epoch int32
	next := func() *kmsg.FetchRequest {
		req := kmsg.NewPtrFetchRequest()
		req.Version, req.ReplicaID, req.SessionID, req.SessionEpoch = 11, -1, id, epoch
		epoch++
		return req
	}
	first, p := next(), kmsg.NewFetchRequestTopicPartition()
	p.FetchOffset, p.PartitionMaxBytes = 1, 1<<20
	first.Topics = []kmsg.FetchRequestTopic{{Topic: "t", Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	id = w.Call(first).(*kmsg.FetchResponse).SessionID
	for range 3 {
		wantFetchCode(w, next(), protocol.None)
	}
	return next
}

func wantFetchCode(w *fixture.Wire, req *kmsg.FetchRequest, want protocol.ErrorCode) {
	w.T.Helper()
	resp := w.Call(req).(*kmsg.FetchResponse)
	code := resp.ErrorCode
	if len(resp.Topics) > 0 {
		code = resp.Topics[0].Partitions[0].ErrorCode
	}
	if protocol.ErrorCode(code) != want {
		w.T.Fatalf("the fetch got %v, want %v", protocol.ErrorCode(code), want)
	}
}

func showToken(w *fixture.Wire, text string) bool {
	w.Call(fixture.Handshake("OAUTHBEARER", 1))
	resp := w.Call(&kmsg.SASLAuthenticateRequest{Version: 1, SASLAuthBytes: []byte("n,,\x01auth=Bearer " + text + "\x01\x01")}).(*kmsg.SASLAuthenticateResponse)
	return resp.ErrorCode == 0 && len(resp.SASLAuthBytes) == 0
}

func TestGroupsOfATokenDecide(t *testing.T) {
	for _, su := range []string{"false", "true"} {
		i := newIssuer(t)
		b, _ := fixture.StartWithACLs(t,
			i.groupOptions("super.users=User:alice;Group:ops", "delegation.token.secret.key=a secret of this test", "barnabas.su.enable="+su)...)
		fixture.StoreACL(t, b, acl.Allow, "Group:ops", acl.All, acl.Topic("t"))
		fixture.StoreACL(t, b, acl.Deny, "Group:guests", acl.Read, acl.Topic("t"))
		member := i.token("carl", "kafka", time.Hour, "ops")
		carl := fixture.SASLClient(t, b, oauth.Auth{Token: member}.AsMechanism())
		if err := fixture.TryCreateTopic(t, carl, "other"); !errors.Is(err, kerr.TopicAuthorizationFailed) {
			t.Errorf("a group in super.users: %v", err)
		}
		if _, err := kadm.NewClient(carl).CreateDelegationToken(t.Context(), kadm.CreateDelegationToken{}); !errors.Is(err, kerr.DelegationTokenRequestNotAllowed) {
			t.Errorf("a delegation token: %v", err)
		}

		w := fixture.Dial(t, b)
		showToken(w, member)
		next := quietSession(w)
		if !showToken(w, i.token("carl", "kafka", time.Hour, "ops", "guests")) {
			t.Fatal("a re-authentication with other groups is rejected")
		}
		wantFetchCode(w, next(), protocol.ErrTopicAuthorizationFailed)

		w = fixture.Dial(t, b)
		if !showToken(w, member) || showToken(w, i.token("alice", "kafka", time.Hour, "ops")) {
			t.Error("a connection has changed to a super user")
		}
	}
}

func TestGroupsOfACertificateDecide(t *testing.T) {
	f := fixture.NewTLSFiles(t)
	pair, _ := f.CA.Pair()
	ca, err := tls.X509KeyPair(pair.Chain, pair.Key)
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "audit.log")
	b := brokertest.Start(t, fixture.SSLOptions(f, "required", config.GroupAttributesKey+"=OU", "barnabas.audit.log.file="+path)...)
	fixture.StoreACL(t, b, acl.Allow, "Group:ops", acl.Create, acl.Topic("*"))
	fixture.StoreACL(t, b, acl.Deny, "Group:guests", acl.Create, acl.Topic("*"))
	for units, want := range map[string]error{"dev ops": nil, "ops guests": kerr.TopicAuthorizationFailed, "dev,OU=ops": kerr.TopicAuthorizationFailed} {
		public, key, _ := ed25519.GenerateKey(nil)
		subject := pkix.Name{CommonName: "carl", Organization: []string{"ops"}, OrganizationalUnit: strings.Fields(units)}
		der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{Subject: subject, NotAfter: time.Now().Add(time.Hour)}, ca.Leaf, public, ca.PrivateKey)
		if err != nil {
			t.Fatal(err)
		}
		client := f.Client(t, "")
		client.Certificates = []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}
		if err := fixture.TryCreateTopic(t, fixture.SASLClient(t, b, nil, kgo.DialTLSConfig(client)), "t"); !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", units, err, want)
		}
	}
	fixture.WantEvent(t, path, "a login with its groups", func(e audit.Event) bool { return strings.Join(e.Groups, " ") == "dev ops" })
}

func TestSPIFFEIDIsAPrincipal(t *testing.T) {
	const id = "spiffe://example.org/shop"
	f := fixture.NewTLSFiles(t)
	pair, _ := f.CA.Pair()
	ca, err := tls.X509KeyPair(pair.Chain, pair.Key)
	if err != nil {
		t.Fatal(err)
	}
	b := brokertest.Start(t, fixture.SSLOptions(f, "required", "listener.name.ssl."+config.SPIFFEKey+"=true", "ssl.principal.mapping.rules=DEFAULT",
		"super.users=User:CN=alice")...)
	fixture.StoreACL(t, b, acl.Allow, "User:"+id, acl.Create, acl.Topic("*"))
	for uri, want := range map[string]error{id: nil, id + "/other": kerr.TopicAuthorizationFailed} {
		public, key, _ := ed25519.GenerateKey(nil)
		name, _ := url.Parse(uri)
		svid := &x509.Certificate{URIs: []*url.URL{name}, NotAfter: time.Now().Add(time.Hour)} // it has no subject
		der, err := x509.CreateCertificate(rand.Reader, svid, ca.Leaf, public, ca.PrivateKey)
		if err != nil {
			t.Fatal(err)
		}
		client := f.Client(t, "")
		client.Certificates = []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}
		if err := fixture.TryCreateTopic(t, fixture.SASLClient(t, b, nil, kgo.DialTLSConfig(client)), "t"); !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", uri, err, want)
		}
	}
	if fixture.TryCreateTopic(t, fixture.SASLClient(t, b, nil, kgo.DialTLSConfig(f.Client(t, "alice"))), "by-subject") == nil {
		t.Error("a certificate without a SPIFFE ID has logged in by its subject")
	}
}

func TestGroupsChangeWhileTheBrokerRuns(t *testing.T) {
	const key = config.PrincipalGroupsKey
	b, alice := fixture.StartWithACLs(t, key+"=guests=User:bob")
	fixture.StoreACL(t, b, acl.Deny, "Group:guests", acl.Read, acl.Topic("t"))
	if err := setBrokerKey(t, alice, key, new("")); err != nil {
		t.Fatal(err)
	}
	b.Restart()
	fixture.StoreACL(t, b, acl.Allow, "User:bob", acl.AlterConfigs, acl.Cluster())
	w := fixture.Dial(t, b)
	w.Authenticate("bob", "other")
	next := quietSession(w)

	alice = fixture.SASLClient(t, b, plain.Auth{User: "alice", Pass: "secret"}.AsMechanism())
	bob := fixture.SASLClient(t, b, plain.Auth{User: "bob", Pass: "other"}.AsMechanism())
	replaced, err := kadm.NewClient(bob).AlterBrokerConfigsState(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	const prefix = "listener.name.sasl_plaintext."
	for n, tt := range []struct{ got, want error }{
		{replaced[0].Err, kerr.ClusterAuthorizationFailed},
		{setBrokerKey(t, bob, key, new("ops=User:bob")), kerr.ClusterAuthorizationFailed},
		{setBrokerKey(t, bob, key, nil), kerr.ClusterAuthorizationFailed},
		{setBrokerKey(t, bob, config.PasswordMinLengthKey, new("1")), kerr.ClusterAuthorizationFailed},
		{setBrokerKey(t, bob, "max.connections", new("1000")), nil},
		{setBrokerKey(t, bob, prefix+key, new("ops=User:bob"), 1), kerr.InvalidRequest},
		{setBrokerKey(t, bob, prefix+config.SPIFFEKey, new("true"), 1), kerr.InvalidRequest},
		{setBrokerKey(t, bob, prefix+config.GroupAttributesKey, new("O"), 1), kerr.InvalidRequest},
		{setBrokerKey(t, bob, prefix+"oauthbearer."+config.GroupClaimsKey, new("name"), 1), kerr.InvalidRequest},
		{setBrokerKey(t, bob, prefix+"oauthbearer."+config.TokenEndpointKey, new("https://other"), 1), kerr.InvalidRequest},
		{setBrokerKey(t, bob, prefix+"oauthbearer.sasl.oauthbearer.assertion.file", new("/other"), 1), kerr.InvalidRequest},
		{setBrokerKey(t, alice, key, new("ops=User:bob"), 1), kerr.InvalidRequest},
		{setBrokerKey(t, alice, key, new("ops=bob")), kerr.InvalidRequest},
	} {
		if !errors.Is(tt.got, tt.want) {
			t.Errorf("change %d: %v, want %v", n, tt.got, tt.want)
		}
	}

	// The value of the file applies again, and ends a fetch that would wait for an hour.
	waiting := next()
	waiting.MinBytes, waiting.MaxWaitMillis = 1, 3_600_000
	w.Send(waiting)
	if err := setBrokerKey(t, alice, key, nil); err != nil {
		t.Fatal(err)
	}
	if _, _, err := w.Receive(); err != nil {
		t.Fatal(err)
	}
	wantFetchCode(w, next(), protocol.ErrTopicAuthorizationFailed)
}

// The second node logs in with tokens at the controller and at the first broker, to which it passes the callers of its REST API.
func TestNodesLogInWithTokensAndPassGroupsOn(t *testing.T) {
	i := newIssuer(t)
	endpoint := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if id, secret, _ := r.BasicAuth(); id == "node" && secret == "hush" && r.FormValue("scope") == "brokers" {
			fmt.Fprintf(w, `{"access_token":%q}`, i.token("alice", "kafka", time.Hour, "nodes"))
		}
	}))
	t.Cleanup(endpoint.Close)
	controller := peers.HoldAddress(t)
	options := func(more ...string) []string {
		return append(fixture.SASLOptions("SASL_PLAINTEXT", i.groupOptions("controller.listener.names=CONTROLLER", "controller.quorum.voters=1@"+controller,
			"listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT", "sasl.enabled.mechanisms=OAUTHBEARER",
			"sasl.mechanism.controller.protocol=OAUTHBEARER", "sasl.mechanism.inter.broker.protocol=OAUTHBEARER", config.TokenEndpointKey+"="+endpoint.URL,
			"listener.name.controller.oauthbearer.sasl.jaas.config="+oauthModule+` clientId="node" clientSecret="hush";`, "sasl.oauthbearer.scope=brokers",
			"listener.name.sasl_plaintext.sasl.oauthbearer.client.credentials.client.id=node",
			"listener.name.sasl_plaintext.oauthbearer.sasl.oauthbearer.client.credentials.client.secret=hush",
			"node.id=2", "process.roles=broker", "offsets.topic.replication.factor=1",
			"offsets.topic.num.partitions=1", "barnabas.http.listeners=HTTP://127.0.0.1:0")...), more...)
	}
	first := brokertest.Start(t, options("node.id=1", "process.roles=broker,controller", "listeners=SASL_PLAINTEXT://127.0.0.1:0,CONTROLLER://"+controller)...)
	if err := fixture.TryCreateTopic(t, fixture.SASLClient(t, first, oauth.Auth{Token: i.token("alice", "kafka", time.Hour)}.AsMechanism()), "t"); err != nil {
		t.Fatal(err)
	}
	fixture.StoreACL(t, first, acl.Allow, "Group:ops", acl.All, acl.Topic("t"))
	fixture.StoreACL(t, first, acl.Allow, "Group:ops", acl.Read, acl.Group("g"))
	fixture.StoreACL(t, first, acl.Deny, "Group:guests", acl.All, acl.Topic("t"))
	second := brokertest.Start(t, options()...)
	const record, instance = `{"records":[{"value":1}]}`, "/consumers/g/instances/one"
	for _, tt := range []struct{ groups, method, path, body, want string }{
		{"ops", "POST", "/topics/t", record, `"offset":0`},
		{"", "POST", "/topics/t", record, "40301"},
		{"ops guests", "POST", "/topics/t", record, "40301"},
		{"ops", "POST", "/consumers/g", `{"name":"one","format":"json","auto.offset.reset":"earliest","auto.commit.enable":false}`, "200 OK"},
		{"ops", "POST", instance + "/assignments", `{"partitions":[{"topic":"t","partition":0}]}`, "204 No"},
		{"", "GET", instance + "/records", "", "40301"},
		{"ops guests", "GET", instance + "/records?timeout=30000", "", "40301"},
		{"ops dev", "GET", instance + "/records?timeout=30000", "", `"value":1`},
	} {
		r, _ := http.NewRequest(tt.method, "http://"+second.Address("HTTP")+tt.path, strings.NewReader(tt.body))
		r.Header.Set("Authorization", "Bearer "+i.token("carl", "kafka", time.Hour, strings.Fields(tt.groups)...))
		r.Header.Set("Content-Type", "application/vnd.kafka.json.v2+json")
		r.Header.Set("Accept", "application/vnd.kafka.json.v2+json")
		resp, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(resp.Body)
		resp.Body.Close()
		if !strings.Contains(resp.Status+string(body), tt.want) {
			t.Errorf("%+v: %s %s", tt, resp.Status, body)
		}
	}
	for _, rejected := range []string{config.TokenEndpointKey + "=http://issuer.invalid", config.TokenEndpointKey + "=", "sasl.oauthbearer.assertion.file=a.jwt",
		"sasl.login.callback.handler.class=com.example.Login",
		"sasl.oauthbearer.jwt.retriever.class=org.apache.kafka.common.security.oauthbearer.JwtBearerJwtRetriever"} {
		key, _, _ := strings.Cut(rejected, "=")
		if err := fixture.StartError(t, options("node.id=3", rejected)); !strings.Contains(fmt.Sprint(err), key) {
			t.Errorf("%s: %v", rejected, err)
		}
	}
}

func TestPasswordMinLengthInSettings(t *testing.T) {
	const seed = "barnabas.scram.users=SCRAM-SHA-256=[name=carl,password=short]"
	t.Setenv("PASSWORD_OF_CARL", "short")
	file := filepath.Join(t.TempDir(), "users.yaml")
	if err := os.WriteFile(file, []byte("users: [{name: carl, password: {env: PASSWORD_OF_CARL}}]"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, option := range []string{seed, "barnabas.apply.files=" + file, config.PasswordMinLengthKey + "=11"} {
		options := fixture.SSLOptions(fixture.NewTLSFiles(t), "required", "security.profile=strict", option)
		if err := fixture.StartError(t, options); !strings.Contains(fmt.Sprint(err), "12 characters") {
			t.Errorf("%s: %v", option, err)
		}
	}
	b, alice := fixture.StartWithACLs(t, seed)
	if err := setBrokerKey(t, alice, config.PasswordMinLengthKey, new("10")); err != nil {
		t.Fatal(err)
	}
	for _, password := range []string{"short", "long enough"} {
		login := strings.Replace(fixture.PlainLogin, ";", fmt.Sprintf(" user_dora=%q;", password), 1)
		if err := setBrokerKey(t, alice, "listener.name.sasl_plaintext.plain.sasl.jaas.config", &login, 1); (err != nil) != (password == "short") {
			t.Errorf("PLAIN with %q: %v", password, err)
		}
	}
	b.Restart() // a seed that has been used is not a new password
}

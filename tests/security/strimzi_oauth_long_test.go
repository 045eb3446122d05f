//go:build long

package security

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-broker/barnabas/auth/bearer"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/replay"
)

const (
	kubernetesIssuer = "https://kubernetes.default.svc.cluster.local"

	trustsPEM  = ` oauth.ssl.truststore.location="{keys}/ca.pem" oauth.ssl.truststore.type="PEM" `
	trustsP12  = ` oauth.ssl.truststore.location="{keys}/trust.p12" oauth.ssl.truststore.type="pkcs12" oauth.ssl.truststore.password="` + storePassword + `" `
	ofKeycloak = `oauth.valid.issuer.uri="{keycloak}/realms/demo" oauth.jwks.endpoint.uri="{keycloak}/realms/demo/protocol/openid-connect/certs"` + trustsPEM
	ofOwn      = `oauth.valid.issuer.uri="{own}" oauth.jwks.endpoint.uri="{own}/keys" oauth.check.access.token.type="false"` + trustsP12
	ofPods     = `oauth.valid.issuer.uri="` + kubernetesIssuer + `" oauth.jwks.endpoint.uri="{kubernetes}/openid/v1/jwks" ` +
		`oauth.server.bearer.token.location="{keys}/token" oauth.check.access.token.type="false" oauth.include.accept.header="false"` + trustsPEM
)

// strimziListeners have the sets of options from the documentation, examples and tests of Strimzi's operator and of its OAuth, by
// the name of a listener.
var strimziListeners = map[string]string{
	// The operator's guide and its system tests.
	"keycloak": ofKeycloak + `oauth.username.claim="preferred_username"`,
	"pods":     ofPods + `oauth.custom.claim.check="@.['kubernetes.io'] && @.['kubernetes.io'].['namespace'] in ['default']"`,
	"pattern":  ofKeycloak + `oauth.custom.claim.check="@.client_id && @.client_id =~ /.*bill.*/" oauth.ssl.endpoint.identification.algorithm=""`,
	"tuned": ofKeycloak + `oauth.jwks.expiry.seconds="500" oauth.jwks.refresh.seconds="400" oauth.jwks.refresh.min.pause.seconds="5" ` +
		`oauth.connect.timeout.seconds="30" oauth.read.timeout.seconds="30" oauth.http.retries="2" oauth.enable.metrics="true" oauth.config.id="tuned"`,
	// The library's README and its test suite.
	"audience": ofKeycloak + `oauth.check.audience="true" oauth.client.id="kafka"`,
	"roles":    ofKeycloak + `oauth.custom.claim.check="'kafka' in @.aud && 'writer' in @.realm_access.roles" oauth.groups.claim="$.realm_access.roles"`,
	"type":     ofKeycloak + `oauth.check.access.token.type="false" oauth.custom.claim.check="@.typ && @.typ == 'Bearer'"`,
	"fallback": ofKeycloak + `oauth.username.claim="email" oauth.username.prefix="user-" oauth.fallback.username.claim="client_id" ` +
		`oauth.fallback.username.prefix="client-"`,
	"nested": ofOwn + `oauth.username.claim="['user.info'].['user.id']" oauth.fallback.username.claim="['user.info'].['client.id']"`,
	"concat": ofOwn + `oauth.force.jsonpath.username.extraction="true" oauth.username.claim="$.concat($['aud'], \\":\\", $['sub'])"`,
	"late":   `oauth.check.issuer="false" oauth.jwks.endpoint.uri="{plain}/late" oauth.check.access.token.type="false" oauth.fail.fast="false"`,
	// The library's examples for Hydra and Spring, and for brokers that log in with tokens.
	"hydra":  ofOwn,
	"spring": `oauth.valid.issuer.uri="{own}" oauth.jwks.endpoint.uri="{plain}/keys" oauth.jwks.ignore.key.use="true" oauth.check.access.token.type="false"`,
	"nodes": ofKeycloak + `oauth.token.endpoint.uri="{keycloak}/realms/demo/protocol/openid-connect/token" oauth.client.id="billing" ` +
		`oauth.client.secret="secret" oauth.username.claim="preferred_username"`,
	// Our guide for Strimzi.
	"ours": ofPods + `oauth.custom.claim.check="'kafka' in @.aud"`,
}

// Each token is shown to each listener of Apache Kafka with Strimzi's OAuth, and of Barnabas. The principals must be the same.
func TestStrimziOAuth(t *testing.T) {
	s := startIssuers(t)
	apache, ours := s.startBroker(peers.Apache44), s.startBroker(peers.Barnabas)
	for _, broker := range []map[string]string{apache, ours} {
		if got := principalOfToken(t, broker["late"], s.tokens["own"]); got != "" && got != askedToRetry {
			t.Errorf("%s has logged in while the issuer is down", got)
		}
	}
	s.isLateUp.Store(true)
	testkit.Eventually(t, "both brokers have the keys", func() bool {
		want := principalOfToken(t, apache["late"], s.tokens["own"])
		return want != "" && principalOfToken(t, ours["late"], s.tokens["own"]) == want
	}, testkit.Within(6*time.Minute), testkit.Every(time.Second))
	time.Sleep(time.Until(s.briefTokenExpired))
	for _, listener := range slices.Sorted(maps.Keys(strimziListeners)) {
		accepted := map[string]string{}
		for name, token := range s.tokens {
			want, got := principalOfToken(t, apache[listener], token), principalOfToken(t, ours[listener], token)
			if got != want || (got != "" && strings.Contains(name, "expired")) {
				t.Errorf("listener %s, token %s: %q, and on Apache Kafka %q", listener, name, got, want)
			}
			if got != "" {
				accepted[name] = got
			}
		}
		t.Logf("%s accepts %d of %d: %v", listener, len(accepted), len(s.tokens), accepted)
		if len(accepted) == 0 {
			t.Errorf("listener %s accepts no token", listener)
		}
	}
}

// issuers are Keycloak, Kubernetes and the tests' own issuer, which also serves its keys without TLS.
type issuers struct {
	t      *testing.T
	client *http.Client
	places *strings.Replacer // fills in strimziListeners
	tokens map[string]string

	briefTokenExpired time.Time
	isLateUp          atomic.Bool
}

func startIssuers(t *testing.T) *issuers {
	k := &keys{dir: t.TempDir()}
	s := &issuers{t: t, tokens: map[string]string{}}
	s.check(errors.Join(peers.CacheFor(t).KeyTools(), k.authority("ca"), k.issue("ca", "broker", "broker", "rsa", 30), k.trust("ca", "trust.p12", "PKCS12")))
	ca, err := os.ReadFile(k.path("ca.pem"))
	s.check(err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	s.client = &http.Client{Timeout: time.Minute, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}}
	own, plain := s.startOwn(k)
	s.places = strings.NewReplacer("{keys}", k.dir, "{own}", own, "{plain}", plain, "{kubernetes}", s.startKubernetes(k), "{keycloak}", s.startKeycloak(k))
	return s
}

func (s *issuers) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// post repeats a request until the server has started.
func (s *issuers) post(url string, header http.Header, body string) (result map[string]any) {
	testkit.Eventually(s.t, url, func() error {
		request, err := http.NewRequestWithContext(s.t.Context(), http.MethodPost, url, strings.NewReader(body))
		s.check(err)
		request.Header = header
		response, err := s.client.Do(request)
		if err != nil {
			return err
		}
		defer response.Body.Close()
		if err := json.NewDecoder(response.Body).Decode(&result); err != nil || response.StatusCode >= 300 {
			return fmt.Errorf("%s: %v", response.Status, result)
		}
		return nil
	}, testkit.Within(2*time.Minute), testkit.Every(time.Second))
	return result
}

func (s *issuers) startOwn(k *keys) (url, plainURL string) {
	own, err := startIssuer(k.path("broker.crt"), k.path("broker.key"))
	s.check(err)
	s.t.Cleanup(own.stop)
	for name, changes := range map[string]map[string]any{
		"own":            nil,
		"own expired":    {"iat": nil, "exp": time.Now().Unix() - 1},
		"own no exp":     {"exp": nil},
		"own no iat":     {"iat": nil},
		"own foreign":    {"iss": "https://other.example.com"},
		"own nested":     {"user.info": map[string]any{"user.id": "ann", "client.id": "app"}},
		"own nested app": {"user.info": map[string]any{"client.id": "app"}},
		"own number":     {"user.info": map[string]any{"user.id": int64(1)<<60 + 1}},
	} {
		s.tokens[name] = own.token("carl", changes)
	}
	s.tokens["another key"] = sign(own.stranger, "RS256", own.claims("carl", nil))
	s.tokens["unsigned"] = sign(nil, "none", own.claims("carl", nil))
	plain := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		key := map[string]string{"kty": "RSA", "kid": "first", "e": "AQAB", "n": base64.RawURLEncoding.EncodeToString(own.key.N.Bytes())}
		if r.URL.Path == "/late" {
			if !s.isLateUp.Load() {
				w.WriteHeader(http.StatusServiceUnavailable)
				return
			}
			key["use"] = "sig"
		}
		json.NewEncoder(w).Encode(map[string]any{"keys": []any{key}})
	}))
	s.t.Cleanup(plain.Close)
	return own.url, plain.URL
}

func (s *issuers) startKubernetes(k *keys) string {
	url := peers.StartKubernetesAPI(s.t, k.path("broker.crt"), k.path("broker.key"), kubernetesIssuer, "admin-token")
	header := http.Header{"Authorization": {"Bearer admin-token"}, "Content-Type": {"application/json"}}
	for _, namespace := range []string{"default", "kube-public"} {
		accounts := url + "/api/v1/namespaces/" + namespace + "/serviceaccounts"
		s.post(accounts, header, `{"metadata": {"name": "app"}}`)
		for name, request := range map[string]string{"pod ": `{"spec": {}}`, "pod for kafka ": `{"spec": {"audiences": ["kafka"]}}`} {
			s.tokens[name+namespace] = s.post(accounts+"/app/token", header, request)["status"].(map[string]any)["token"].(string)
		}
	}
	s.check(os.WriteFile(k.path("token"), []byte(s.tokens["pod default"]), 0o600))
	response, err := s.client.Get(url + "/openid/v1/jwks")
	s.check(err)
	response.Body.Close()
	if response.StatusCode != http.StatusForbidden {
		s.t.Fatalf("an anonymous request for the keys gets %s", response.Status)
	}
	return url
}

func (s *issuers) startKeycloak(k *keys) string {
	const realm = `{"realm": %q, "enabled": true, "accessTokenLifespan": 3600, "roles": {"realm": [{"name": "writer"}]},
		"users": [{"username": "alice", "enabled": true, "email": "alice@example.com", "firstName": "A", "lastName": "B", "realmRoles": ["writer"],
			"credentials": [{"type": "password", "value": "secret"}]}],
		"clients": [
			{"clientId": "billing", "secret": "secret", "serviceAccountsEnabled": true, "directAccessGrantsEnabled": true,
				"protocolMappers": [{"name": "audience", "protocol": "openid-connect", "protocolMapper": "oidc-audience-mapper",
					"config": {"included.custom.audience": "kafka", "access.token.claim": "true"}},
					{"name": "second", "protocol": "openid-connect", "protocolMapper": "oidc-audience-mapper",
					"config": {"included.custom.audience": "rest", "access.token.claim": "true"}}]},
			{"clientId": "wiki", "secret": "secret", "serviceAccountsEnabled": true},
			{"clientId": "expired", "secret": "secret", "serviceAccountsEnabled": true, "attributes": {"access.token.lifespan": "1"}}]}`
	url := peers.CacheFor(s.t).StartKeycloak(s.t, k.path("broker.crt"), k.path("broker.key"),
		map[string]string{"demo": fmt.Sprintf(realm, "demo"), "foreign": fmt.Sprintf(realm, "foreign")})
	header := http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}
	for _, name := range []string{"demo", "foreign"} {
		endpoint := url + "/realms/" + name + "/protocol/openid-connect/token"
		for _, client := range []string{"billing", "wiki", "expired"} {
			s.tokens[name+" "+client] = s.post(endpoint, header, "grant_type=client_credentials&client_secret=secret&client_id="+client)["access_token"].(string)
		}
		alice := s.post(endpoint, header, "grant_type=password&username=alice&password=secret&scope=openid&client_secret=secret&client_id=billing")
		for _, kind := range []string{"access_token", "id_token", "refresh_token"} {
			s.tokens[name+" alice "+kind] = alice[kind].(string)
		}
	}
	s.briefTokenExpired = time.Now().Add(2 * time.Second)
	return url
}

// startBroker returns the address of each listener.
func (s *issuers) startBroker(kind peers.Kind) map[string]string {
	cache, controller := peers.CacheFor(s.t), peers.HoldAddress(s.t)
	c := map[string]string{"process.roles": "broker,controller", "controller.listener.names": "CONTROLLER", "controller.quorum.voters": "1@" + controller,
		"listener.security.protocol.map": "CONTROLLER:PLAINTEXT", "sasl.enabled.mechanisms": "OAUTHBEARER", "num.network.threads": "1",
		"inter.broker.listener.name": "NODES", "sasl.mechanism.inter.broker.protocol": "OAUTHBEARER",
		"principal.builder.class": "io.strimzi.kafka.oauth.server.OAuthKafkaPrincipalBuilder", "connection.failed.authentication.delay.ms": "0",
		"listener.name.nodes.oauthbearer.sasl.login.callback.handler.class": bearer.StrimziLoginClass}
	options := peers.BrokerOptions{Dir: s.t.TempDir(), Config: c}
	addresses := map[string]string{}
	var listeners []string
	for name, module := range strimziListeners {
		options.Port = peers.HoldPort(s.t)
		addresses[name] = fmt.Sprint("127.0.0.1:", options.Port)
		listeners = append(listeners, strings.ToUpper(name)+"://"+addresses[name])
		c["listener.security.protocol.map"] += "," + strings.ToUpper(name) + ":SASL_PLAINTEXT"
		prefix := "listener.name." + name + ".oauthbearer.sasl."
		c[prefix+"server.callback.handler.class"] = bearer.StrimziValidatorClass
		c[prefix+"jaas.config"] = bearerModule + ` required unsecuredLoginStringClaim_sub="unused" ` + s.places.Replace(module) + ";"
	}
	c["advertised.listeners"] = strings.Join(listeners, ",")
	c["listeners"] = c["advertised.listeners"] + ",CONTROLLER://" + controller
	if kind.IsApache() {
		s.check(cache.AddStrimziOAuth(kind, &options))
	}
	broker, err := cache.StartBroker(kind, options)
	s.check(err)
	s.t.Cleanup(func() { broker.Close() })
	return addresses
}

// askedToRetry is the result of principalOfToken if the broker closes the connection, as Barnabas does while the issuer is down.
const askedToRetry = "(closed)"

// principalOfToken returns "" if a login is rejected. Otherwise a second login asks to be another user, and its error names the principal.
func principalOfToken(t *testing.T, address, token string) string {
	t.Helper()
	ask := func(use func(*wire) error) error {
		var conn net.Conn
		testkit.Eventually(t, "the listener is open", func() (err error) {
			conn, err = net.Dial("tcp", address)
			return err
		})
		defer conn.Close()
		return use(&wire{&replay.Conn{Conn: conn}})
	}
	err := ask(func(c *wire) error {
		if err := c.bearer("", token); err != nil {
			return err
		}
		return c.served()
	})
	if r, ok := errors.AsType[*rejection](err); ok && r.code == kerr.SaslAuthenticationFailed.Code {
		return ""
	}
	if outcome(err) == "closed" {
		return askedToRetry
	}
	_, name, ok := strings.Cut(outcome(ask(func(c *wire) error { return c.bearer("nobody", token) })), "token's principal name ")
	if err != nil || !ok {
		t.Fatalf("principal %q: %v", name, err)
	}
	return name
}

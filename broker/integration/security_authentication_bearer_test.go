package integration

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
)

// issuer signs access tokens.
type issuer struct {
	t   *testing.T
	key *ecdsa.PrivateKey
}

func newIssuer(t *testing.T) *issuer {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return &issuer{t, key}
}

func base64URL(b []byte) string { return base64.RawURLEncoding.EncodeToString(b) }

// keys is the issuer's key set as a file's URL.
func (i *issuer) keys() string {
	public, err := i.key.PublicKey.Bytes() // 4, x, y
	if err != nil {
		i.t.Fatal(err)
	}
	path := filepath.Join(i.t.TempDir(), "jwks.json")
	set := fmt.Sprintf(`{"keys":[{"kty":"EC","crv":"P-256","alg":"ES256","use":"sig","kid":"k","x":%q,"y":%q}]}`,
		base64URL(public[1:33]), base64URL(public[33:]))
	if err := os.WriteFile(path, []byte(set), 0o600); err != nil {
		i.t.Fatal(err)
	}
	return "file://" + path
}

func (i *issuer) token(subject, audience string, lifetime time.Duration, groups ...string) string {
	claims, err := json.Marshal(map[string]any{"sub": subject, "iss": "https://issuer", "aud": audience, "groups": groups,
		"iat": time.Now().Add(-2 * time.Hour).Unix(), "exp": time.Now().Add(lifetime).Unix()})
	if err != nil {
		i.t.Fatal(err)
	}
	text := base64URL([]byte(`{"alg":"ES256","kid":"k"}`)) + "." + base64URL(claims)
	digest := sha256.Sum256([]byte(text))
	r, s, err := ecdsa.Sign(rand.Reader, i.key, digest[:])
	if err != nil {
		i.t.Fatal(err)
	}
	signature := make([]byte, 64)
	r.FillBytes(signature[:32])
	s.FillBytes(signature[32:])
	return text + "." + base64URL(signature)
}

var errRejected = errors.New("authentication failed")

func TestAnAccessTokenIsAPrincipal(t *testing.T) {
	i := newIssuer(t)
	bearer := func(keys string) []string {
		return fixture.SASLOptions("SASL_PLAINTEXT", "sasl.enabled.mechanisms=PLAIN,OAUTHBEARER",
			"listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;",
			"listener.name.sasl_plaintext.oauthbearer.sasl.server.callback.handler.class="+
				"org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler",
			"sasl.oauthbearer.expected.issuer=https://issuer", "sasl.oauthbearer.expected.audience=kafka", "sasl.oauthbearer.jwks.endpoint.url="+keys)
	}
	b := brokertest.Start(t, bearer(i.keys())...)
	for _, tt := range []struct {
		name, token string
		want        error
	}{
		{"alice", i.token("alice", "kafka", time.Hour), nil},
		{"bob", i.token("bob", "kafka", time.Hour), kerr.TopicAuthorizationFailed},
		{"another-audience", i.token("alice", "other", time.Hour), errRejected},
		{"expired", i.token("alice", "kafka", -time.Hour), errRejected},
		{"another-issuers-key", newIssuer(t).token("alice", "kafka", time.Hour), errRejected},
		{"unsigned", base64URL([]byte(`{"alg":"none"}`)) + "." + base64URL([]byte(`{"sub":"alice"}`)) + ".", errRejected},
	} {
		c := fixture.SASLClient(t, b, oauth.Auth{Token: tt.token}.AsMechanism())
		err := fixture.TryCreateTopic(t, c, tt.name)
		if tt.want == errRejected && err != nil && !errors.Is(err, kerr.TopicAuthorizationFailed) {
			continue // in words of the client's own
		}
		if !errors.Is(err, tt.want) {
			t.Errorf("%s: got %v, want %v", tt.name, err, tt.want)
		}
	}
	for name, options := range map[string][]string{
		"no keys":     bearer(""),
		"no file":     bearer("file:///nowhere"),
		"no issuer":   append(bearer(i.keys()), "sasl.oauthbearer.expected.issuer="),
		"no audience": append(bearer(i.keys()), "sasl.oauthbearer.expected.audience="),
	} {
		if fixture.StartError(t, options) == nil {
			t.Errorf("%s: the broker started", name)
		}
	}
}

// After a rejected token, the client should send one more message, which many clients do not. The audit log must have the
// rejection in both cases.
func TestARejectedTokenIsRecordedThoughItsClientLeaves(t *testing.T) {
	i := newIssuer(t)
	for _, replies := range []bool{false, true} {
		path := filepath.Join(t.TempDir(), "audit.log")
		b := brokertest.Start(t, append(fixture.SASLOptions("SASL_PLAINTEXT", "sasl.enabled.mechanisms=PLAIN,OAUTHBEARER",
			"listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;",
			"listener.name.sasl_plaintext.oauthbearer.sasl.server.callback.handler.class="+
				"org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler",
			"sasl.oauthbearer.expected.issuer=https://issuer", "sasl.oauthbearer.expected.audience=kafka", "sasl.oauthbearer.jwks.endpoint.url="+i.keys()),
			"barnabas.audit.log.file="+path)...)
		w := fixture.Dial(t, b)
		w.Call(fixture.Handshake("OAUTHBEARER", 1))
		show := kmsg.NewPtrSASLAuthenticateRequest()
		show.SetVersion(1)
		show.SASLAuthBytes = []byte("n,,\x01auth=Bearer " + newIssuer(t).token("alice", "kafka", time.Hour) + "\x01\x01")
		if resp := w.Call(show).(*kmsg.SASLAuthenticateResponse); resp.ErrorCode != 0 || !strings.Contains(string(resp.SASLAuthBytes), "invalid_token") {
			t.Fatalf("%+v", resp)
		}
		if replies {
			show.SASLAuthBytes = []byte{1}
			if resp := w.Call(show).(*kmsg.SASLAuthenticateResponse); resp.ErrorCode != int16(protocol.ErrSASLAuthenticationFailed) {
				t.Fatalf("%+v", resp)
			}
		}
		w.Conn.Close()
		if e := fixture.AuditEvents(t, path); len(e) != 1 || e[0].Outcome != audit.Failed ||
			e[0].Mechanism != "OAUTHBEARER" || !strings.Contains(e[0].Reason, "signature") {
			t.Errorf("client replies: %v: %+v", replies, e)
		}
	}
}

func TestTheIssuersCertificateIsJudgedByTheLoginModulesTrustStore(t *testing.T) {
	i := newIssuer(t)
	keys, err := os.ReadFile(strings.TrimPrefix(i.keys(), "file://"))
	if err != nil {
		t.Fatal(err)
	}
	s := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.Write(keys) }))
	t.Cleanup(s.Close)
	path := filepath.Join(t.TempDir(), "trust.pem")
	if err := os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	options := func(trust string) []string {
		return fixture.SASLOptions("SASL_PLAINTEXT", "sasl.enabled.mechanisms=PLAIN,OAUTHBEARER",
			"listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required "+trust+";",
			"sasl.oauthbearer.expected.issuer=https://issuer", "sasl.oauthbearer.expected.audience=kafka", "sasl.oauthbearer.jwks.endpoint.url="+s.URL)
	}
	if fixture.StartError(t, options("")) == nil {
		t.Error("without a trust store: the broker started")
	}
	other := fixture.NewTLSFiles(t).CAFile
	if fixture.StartError(t, options(`ssl.truststore.type="PEM" ssl.truststore.location="`+other+`"`)) == nil {
		t.Error("with another authority: the broker started")
	}
	b := brokertest.Start(t, options(`ssl.truststore.type="PEM" ssl.truststore.location="`+path+`"`)...)
	if err := fixture.TryCreateTopic(t, fixture.SASLClient(t, b, oauth.Auth{Token: i.token("alice", "kafka", time.Hour)}.AsMechanism()), "by-alice"); err != nil {
		t.Error(err)
	}
}

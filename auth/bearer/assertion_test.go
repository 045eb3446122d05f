package bearer

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/go-jose/go-jose/v4"
)

const assertionInFile = "eyJhbGciOiJSUzI1NiJ9.eyJzdWIiOiJwb2QifQ.c2lnbmVk"

// assertionWorld has files for assertions, and an endpoint that describes each request on a channel.
type assertionWorld struct {
	t        *testing.T
	dir, url string
	requests chan string
}

func newAssertionWorld(t *testing.T) *assertionWorld {
	w := &assertionWorld{t: t, dir: t.TempDir(), requests: make(chan string, 16)}
	rsaKey, _ := rsa.GenerateKey(rand.Reader, 2048)
	ecKey, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	for name, key := range map[string]crypto.Signer{"rsa": rsaKey, "ec": ecKey} {
		der, _ := x509.MarshalPKCS8PrivateKey(key)
		w.write(name, string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})))
	}
	w.write("jwt", assertionInFile)
	w.write("template", `{"header":{"kid":"one","typ":"other"},"payload":{"sub":"of the template","exp":1,"roles":["a"],"n":12345678901234567}}`)
	server := httptest.NewServer(http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		r.ParseForm()
		for _, name := range []string{"assertion", "client_assertion"} {
			if r.PostForm.Has(name) {
				r.PostForm.Set(name, describeAssertion(r.PostForm.Get(name), rsaKey.Public(), ecKey.Public()))
			}
		}
		w.requests <- fmt.Sprint(r.Header.Get("Authorization"), r.PostForm)
		fmt.Fprint(rw, `{"access_token":"a.b.c"}`)
	}))
	t.Cleanup(server.Close)
	w.url = server.URL
	return w
}

// describeAssertion returns the header and the claims with times from its creation. It returns the text itself if none of the
// keys has signed it.
func describeAssertion(text string, keys ...crypto.PublicKey) string {
	signed, err := jose.ParseSignedCompact(text, []jose.SignatureAlgorithm{jose.RS256, jose.ES256})
	for _, key := range keys {
		if err != nil {
			break
		}
		payload, err := signed.Verify(key)
		if err != nil {
			continue
		}
		var header, claims map[string]json.RawMessage
		encoded, _ := base64.RawURLEncoding.DecodeString(text[:strings.IndexByte(text, '.')])
		json.Unmarshal(encoded, &header)
		json.Unmarshal(payload, &claims)
		var times struct{ Iat, Exp, Nbf int64 }
		json.Unmarshal(payload, &times)
		claims["iat"], claims["exp"], claims["nbf"] = []byte("0"), fmt.Append(nil, times.Exp-times.Iat), fmt.Append(nil, times.Nbf-times.Iat)
		if claims["jti"] != nil {
			claims["jti"] = []byte("any")
		}
		return fmt.Sprintf("%s %s", header, claims)
	}
	return text
}

func (w *assertionWorld) write(name, text string) {
	if err := os.WriteFile(filepath.Join(w.dir, name), []byte(text), 0o600); err != nil {
		w.t.Fatal(err)
	}
}

// settings reads key=value with blanks between them. A key lacks sasl.oauthbearer., and a file is named without its folder.
func (w *assertionWorld) settings(text string) map[string]string {
	settings := map[string]string{endpointKey: w.url}
	for word := range strings.FieldsSeq(text) {
		key, value, _ := strings.Cut(word, "=")
		if strings.HasSuffix(key, ".file") {
			value = filepath.Join(w.dir, value)
		}
		settings["sasl.oauthbearer."+key] = value
	}
	return settings
}

func (w *assertionWorld) login(text string) (*Login, error) {
	settings := w.settings(text)
	return NewLogin(func(key string) string { return settings[key] }, nil, tlsconf.AltNamesOnly)
}

const asGrant = "jwt.retriever.class=org.apache.kafka.common.security.oauthbearer.JwtBearerJwtRetriever "

// assertionCases have the requests that Apache Kafka's client sends too; see TestAssertionsAreKafkas.
var assertionCases = []struct{ settings, want string }{
	{asGrant + "assertion.file=jwt scope=a",
		"map[assertion:[" + assertionInFile + "] grant_type:[urn:ietf:params:oauth:grant-type:jwt-bearer] scope:[a]]"},
	{asGrant + "assertion.private.key.file=rsa assertion.claim.iss=i assertion.claim.sub=s assertion.claim.aud=a assertion.claim.jti.include=true",
		`map[assertion:[map[alg:"RS256" typ:"JWT"] map[aud:"a" exp:300 iat:0 iss:"i" jti:any ` +
			`nbf:-60 sub:"s"]] grant_type:[urn:ietf:params:oauth:grant-type:jwt-bearer]]`},
	{"assertion.private.key.file=rsa assertion.claim.iss=i assertion.claim.sub=s assertion.template.file=template assertion.claim.exp.seconds=9 " +
		"assertion.claim.nbf.seconds=0 client.credentials.client.id=me client.credentials.client.secret=unused",
		`map[client_assertion:[map[alg:"RS256" kid:"one" typ:"JWT"] map[exp:9 iat:0 iss:"i" n:12345678901234567 nbf:0 roles:["a"] sub:"of the template"]] ` +
			"client_assertion_type:[urn:ietf:params:oauth:client-assertion-type:jwt-bearer] client_id:[me] grant_type:[client_credentials]]"},
	{"assertion.file=jwt assertion.claim.iss=i", "map[client_assertion:[" + assertionInFile + "] " +
		"client_assertion_type:[urn:ietf:params:oauth:client-assertion-type:jwt-bearer] grant_type:[client_credentials]]"},
}

func TestLoginSendsAnAssertion(t *testing.T) {
	w := newAssertionWorld(t)
	request := func(settings string, before func()) string {
		l, err := w.login(settings)
		if err != nil {
			t.Fatal(err)
		}
		before()
		if _, _, err := l.Authenticate(t.Context(), ""); err != nil {
			t.Fatal(err)
		}
		return <-w.requests
	}
	for _, tt := range assertionCases {
		if got := request(tt.settings, func() {}); got != tt.want {
			t.Errorf("%s:\n got %s\nwant %s", tt.settings, got, tt.want)
		}
	}
	if got := request(asGrant+"assertion.private.key.file=ec assertion.algorithm=es256", func() {}); !strings.Contains(got, `alg:"ES256"`) {
		t.Errorf("with an elliptic curve: %s", got)
	}
	if got := request("assertion.file=jwt", func() { w.write("jwt", assertionInFile+"MjIy\n") }); !strings.Contains(got, "MjIy]") {
		t.Errorf("with a file that has been replaced: %s", got)
	}
}

func TestWrongAssertionSettingsAreRejected(t *testing.T) {
	w := newAssertionWorld(t)
	w.write("password", "hush-hush")
	for settings, want := range map[string]string{
		asGrant:                          "JwtBearerJwtRetriever needs",
		"assertion.private.key.file=rsa": "needs sasl.oauthbearer.assertion.claim.iss",
		"assertion.claim.iss=i":          "an assertion needs",
		"assertion.file=missing":         "assertion.file: ",
		"assertion.file=password":        "does not have three parts",
		"assertion.file=jwt token.endpoint.url=file:///token":                       "this login asks none",
		"assertion.file=jwt token.endpoint.url=":                                    "this login asks none",
		"assertion.file=jwt assertion.algorithm=none":                               "RS256 or ES256",
		"assertion.file=jwt assertion.claim.exp.seconds=-1":                         "from 0 to 86400",
		asGrant + "assertion.private.key.file=ec":                                   "cannot sign with RS256",
		asGrant + "assertion.private.key.file=password":                             "0 private keys",
		asGrant + "assertion.private.key.file=rsa assertion.template.file=password": "not a JSON object",
	} {
		if _, err := w.login(settings); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hush") {
			t.Errorf("%s: %v, want %q", settings, err, want)
		}
	}
}

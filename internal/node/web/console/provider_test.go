package console_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/brokertest"
)

type claims = map[string]any

// provider is an OpenID Connect provider at which carol is logged in. It checks the client, the redirect and PKCE.
type provider struct {
	*httptest.Server
	key *ecdsa.PrivateKey

	mu         sync.Mutex
	codes      map[string]url.Values // the requests that they were given for
	id, access claims                // in place of the correct ones
	unsigned   bool                  // the ID token has another token's signature
}

func base64URL(b []byte) string { return base64.RawURLEncoding.EncodeToString(b) }

func startProvider(t *testing.T, start func(http.Handler) *httptest.Server) *provider {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	p, routes := &provider{key: key, codes: map[string]url.Values{}}, http.NewServeMux()
	routes.HandleFunc("GET /.well-known/openid-configuration", func(w http.ResponseWriter, _ *http.Request) {
		json.NewEncoder(w).Encode(claims{"issuer": p.URL, "authorization_endpoint": p.URL + "/authorize?tenant=1",
			"token_endpoint": p.URL + "/token", "jwks_uri": p.URL + "/keys"})
	})
	routes.HandleFunc("GET /keys", func(w http.ResponseWriter, _ *http.Request) {
		public, _ := key.PublicKey.Bytes() // 4, x, y
		fmt.Fprintf(w, `{"keys":[{"kty":"EC","crv":"P-256","kid":"k","x":%q,"y":%q}]}`, base64URL(public[1:33]), base64URL(public[33:]))
	})
	routes.HandleFunc("GET /authorize", p.authorize)
	routes.HandleFunc("POST /token", p.token)
	p.Server = start(routes)
	t.Cleanup(p.Close)
	return p
}

func (p *provider) authorize(w http.ResponseWriter, r *http.Request) {
	q, code := r.URL.Query(), rand.Text()
	if q.Get("tenant") != "1" || q.Get("client_id") != "console" || q.Get("response_type") != "code" ||
		q.Get("scope") != "openid kafka" || q.Get("code_challenge_method") != "S256" {
		http.Error(w, "invalid_request", http.StatusBadRequest)
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.codes[code] = q
	http.Redirect(w, r, q.Get("redirect_uri")+"?"+url.Values{"code": {code}, "state": {q.Get("state")}}.Encode(), http.StatusFound)
}

func (p *provider) token(w http.ResponseWriter, r *http.Request) {
	p.mu.Lock()
	defer p.mu.Unlock()
	asked := p.codes[r.FormValue("code")]
	delete(p.codes, r.FormValue("code"))
	client, secret, _ := r.BasicAuth()
	challenge := sha256.Sum256([]byte(r.FormValue("code_verifier")))
	if client != "console" || secret != "a%2Bb" || asked.Get("code_challenge") != base64URL(challenge[:]) ||
		asked.Get("redirect_uri") != r.FormValue("redirect_uri") {
		http.Error(w, `{"error":"invalid_grant"}`, http.StatusBadRequest)
		return
	}
	id, access := p.sign(claims{"aud": "console", "nonce": asked.Get("nonce")}, p.id), p.sign(claims{"aud": "kafka", "name": "carol"}, p.access)
	if p.unsigned {
		id = id[:strings.LastIndex(id, ".")] + access[strings.LastIndex(access, "."):]
	}
	json.NewEncoder(w).Encode(claims{"token_type": "Bearer", "id_token": id, "access_token": access})
}

func (p *provider) sign(own, changed claims) string {
	all := claims{"iss": p.URL, "sub": "1234", "iat": time.Now().Add(-2 * time.Hour).Unix(), "exp": time.Now().Add(time.Hour).Unix()}
	maps.Copy(all, own)
	maps.Copy(all, changed)
	payload, _ := json.Marshal(all)
	text := base64URL([]byte(`{"alg":"ES256","kid":"k"}`)) + "." + base64URL(payload)
	digest := sha256.Sum256([]byte(text))
	r, s, _ := ecdsa.Sign(rand.Reader, p.key, digest[:])
	return text + "." + base64URL(append(r.FillBytes(make([]byte, 32)), s.FillBytes(make([]byte, 32))...))
}

func (p *provider) change(id, access claims, unsigned bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.id, p.access, p.unsigned = id, access, unsigned
}

// settings are those of a broker whose listener and console trust the provider.
func (p *provider) settings(t *testing.T) []string {
	t.Helper()
	trust := ""
	if p.TLS != nil {
		file := filepath.Join(t.TempDir(), "ca.pem")
		if err := os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: p.Certificate().Raw}), 0o600); err != nil {
			t.Fatal(err)
		}
		trust = fmt.Sprintf(" ssl.truststore.location=%q", filepath.ToSlash(file))
	}
	return []string{"sasl.enabled.mechanisms=PLAIN,OAUTHBEARER",
		"listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required" + trust + ";",
		"sasl.oauthbearer.jwks.endpoint.url=" + p.URL + "/keys", "sasl.oauthbearer.expected.issuer=" + p.URL, "sasl.oauthbearer.expected.audience=kafka",
		"sasl.oauthbearer.sub.claim.name=name", "barnabas.console.oidc.issuer=" + p.URL, "barnabas.console.oidc.client.id=console",
		"barnabas.console.oidc.client.secret=a+b", "barnabas.console.oidc.scopes=kafka"}
}

// callback begins a login, and returns the path to which the provider sends the browser back.
func (p *person) callback() (path string) {
	p.t.Helper()
	p.http.CheckRedirect = func(r *http.Request, _ []*http.Request) error {
		if r.URL.Path != "/login/oidc/callback" {
			return nil
		}
		path = r.URL.RequestURI()
		return http.ErrUseLastResponse
	}
	p.get("/login/oidc?next=" + url.QueryEscape("/topics?find=a+b"))
	p.http.CheckRedirect = nil
	p.wants("the provider", http.StatusFound)
	return path
}

func TestLoginAtAProvider(t *testing.T) {
	issuer := startProvider(t, httptest.NewTLSServer)
	b := brokertest.Start(t, secured(issuer.settings(t)...)...)
	newVisitor := func() *person {
		p := visitor(t, b)
		p.http.Transport = issuer.Client().Transport
		return p
	}
	carol := newVisitor()
	carol.get("/groups")
	carol.wants("the login page", 401, `href="/login/oidc?next=%2Fgroups"`)
	back := carol.callback()
	before := carol.cookie()

	other := newVisitor()
	other.get(back)
	other.wants("the response in another browser", 400, "started in another browser")
	stolen, _ := url.Parse(carol.callback())
	own, _ := url.Parse(other.callback())
	other.get(own.Path + "?" + url.Values{"state": {own.Query().Get("state")}, "code": {stolen.Query().Get("code")}}.Encode())
	other.wants("the code of another login", 401, "has failed")

	carol.get(back)
	carol.wants("the login", 200, "User:carol", `value="a b"`)
	if carol.cookie() == before {
		t.Error("a value that was known before the login is the session")
	}
	carol.get("/security")
	carol.wants("a page without permission", 200, "You lack the permission Describe")
	carol.get(back)
	carol.wants("the same response again", 400)

	past := time.Now().Add(-time.Hour).Unix()
	for name, tt := range map[string]struct {
		id, access claims
		unsigned   bool
	}{
		"another nonce":                    {id: claims{"nonce": "other"}},
		"an ID token for another client":   {id: claims{"aud": "other"}},
		"an ID token of another issuer":    {id: claims{"iss": "https://other.example"}},
		"an ID token of another party":     {id: claims{"azp": "other"}},
		"an ID token with a bad signature": {unsigned: true},
		"an access token not for Kafka":    {access: claims{"aud": "other"}},
		"an access token that has ended":   {access: claims{"exp": past}},
	} {
		issuer.change(tt.id, tt.access, tt.unsigned)
		p := newVisitor()
		p.get(p.callback())
		p.wants(name, 401, "has failed")
		p.get("/")
		p.wants(name, 401)
	}

	// The session ends with the token. A slow machine may need a longer one to log in at all.
	for lifetime := 2 * time.Second; ; lifetime *= 4 {
		ends := time.Now().Add(lifetime).Unix()
		issuer.change(nil, claims{"exp": ends}, false)
		p := newVisitor()
		p.get(p.callback())
		if p.status != 200 && time.Now().Unix() >= ends {
			continue
		}
		p.wants("a short token", 200)
		time.Sleep(time.Until(time.Unix(ends+1, 0)))
		p.get("/")
		p.wants("after the token", 401)
		return
	}
}

func TestFailedLoginsAtAProviderLockNoOtherPersonOut(t *testing.T) {
	issuer := startProvider(t, httptest.NewServer)
	b := brokertest.Start(t, secured(issuer.settings(t)...)...)
	stranger := visitor(t, b)
	back, _ := url.Parse(stranger.callback())
	for _, response := range []string{"&error=access_denied", "&code=wrong"} {
		for range 11 {
			stranger.get(back.Path + "?state=" + back.Query().Get("state") + response)
			stranger.wants("a failed login", 401)
		}
	}
	carol := visitor(t, b)
	carol.get(carol.callback())
	carol.wants("a person with the same address", 200, "User:carol")
}

func TestSessionHasTheGroupsOfItsToken(t *testing.T) {
	issuer := startProvider(t, httptest.NewServer)
	b := brokertest.Start(t, secured(append(issuer.settings(t), "barnabas.oauthbearer.groups.claims=roles", "barnabas.password.min.length=10")...)...)
	run(t, b, "barnabas acl create --allow-principal Group:ops --operation Alter --cluster")
	member, other := visitor(t, b), visitor(t, b)
	other.get(other.callback())
	issuer.change(nil, claims{"roles": []string{"ops"}}, false)
	member.get(member.callback())
	member.get("/security")
	member.wants("a session with the group", 200, "Group:ops")
	other.get("/security")
	other.wants("a session of the same user without it", 200, "You lack the permission Describe")
	member.get("/security/explain?principal=User:dora&operation=Alter&type=Cluster&groups=dev|ops")
	member.wants("an explanation", 200, "User:dora may Alter", "--member-of ops")
	member.post("/security/new-user", "name", "dora", "password", "short")
	member.wants("a short password", 200, "requires 10 characters")
}

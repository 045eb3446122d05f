package console_test

import (
	"crypto/tls"
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
)

func (p *person) cookie() string {
	p.t.Helper()
	r, err := http.NewRequest(http.MethodGet, p.url, nil)
	if err != nil {
		p.t.Fatal(err)
	}
	for _, c := range p.http.Jar.Cookies(r.URL) {
		return c.Value
	}
	return ""
}

func TestALoginBeginsANewSession(t *testing.T) {
	b := startBroker(t, secured()...)
	p := visitor(t, b)
	p.get("/topics?find=x")
	p.wants("a page before the login", 401, `name="next" value="/topics?find=x"`)
	before := p.cookie()
	p.post("/login", "user", "alice", "password", "wrong")
	p.wants("a wrong password", 401, "The name or the password is wrong.")
	p.post("/login", "user", "alice", "password", "secret", "next", "/topics?find=x")
	p.wants("the login", 200, "User:alice", `value="x"`)
	session := p.cookie()
	if session == before || session == "" {
		t.Error("a value that was known before the login is the session")
	}
	other := visitor(t, b)
	r, _ := http.NewRequest(http.MethodGet, p.url, nil)
	for _, c := range p.http.Jar.Cookies(r.URL) {
		other.http.Jar.SetCookies(r.URL, []*http.Cookie{{Name: c.Name, Value: before, Path: "/"}})
	}
	other.get("/")
	other.wants("the value from before", 401)

	p.post("/logout")
	p.wants("after the logout", 401)
	for _, c := range p.http.Jar.Cookies(r.URL) {
		other.http.Jar.SetCookies(r.URL, []*http.Cookie{{Name: c.Name, Value: session, Path: "/"}})
	}
	other.get("/")
	other.wants("the old session", 401)

	for _, next := range []string{"https://other.example/", "//other.example", "/\\other.example", "javascript:alert(1)"} {
		p := visitor(t, b)
		p.get("/login")
		p.post("/login", "user", "bob", "password", "other", "next", next)
		p.wants("a login that leads elsewhere", 200, "Overview")
	}
}

// A user whose password has changed, or that is gone, is logged out.
func TestNewPasswordEndsSessions(t *testing.T) {
	b := startBroker(t, secured("sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256", "barnabas.scram.users=SCRAM-SHA-256=[name=dora,password=fourth]",
		"listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;")...)
	dora, bob := logIn(t, b, "dora", "fourth"), logIn(t, b, "bob", "other")
	admin := kadm.NewClient(client(t, b, kgo.SASL(plain.Auth{User: "alice", Pass: "secret"}.AsMechanism())))
	changed, err := admin.AlterUserSCRAMs(t.Context(), nil, []kadm.UpsertSCRAM{{User: "dora", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "fifth"}})
	if err != nil || changed.Error() != nil {
		t.Fatal(err, changed.Error())
	}
	testkit.Eventually(t, "the session to end", func() bool {
		dora.get("/")
		return dora.status == http.StatusUnauthorized
	})
	bob.get("/")
	bob.wants("another user", 200)
	logIn(t, b, "dora", "fifth")
}

// funcSink is an audit sink that calls a function for each line.
type funcSink func(line []byte) error

func (f funcSink) Write(line []byte, done func(error)) { done(f(line)) }
func (funcSink) Close() error                          { return nil }

// A login is recorded after the check of its password and before its session begins. The user is deleted at that moment.
func TestSessionEndsWhenUserIsDeleted(t *testing.T) {
	b := brokertest.Start(t, secured("sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256", "barnabas.scram.users=SCRAM-SHA-256=[name=dora,password=fourth]",
		"listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;")...)
	var logins atomic.Int32
	deleteAtSecondLogin := funcSink(func(line []byte) error {
		var e audit.Event
		if err := json.Unmarshal(line, &e); err != nil || e.Mechanism != "form" || logins.Add(1) != 2 {
			return err
		}
		_, err := inspect.Store(b).AlterUserScramCredentials(t.Context(), []metadata.ScramDeletion{{User: "dora", Mechanism: metadata.ScramSHA256}}, nil)
		return err
	})
	inspect.Broker(b).Audit = audit.New(audit.Options{Sinks: []audit.Sink{deleteAtSecondLogin}, FailClosed: true})

	early, late := logIn(t, b, "dora", "fourth"), visitor(t, b)
	late.get("/login")
	before := late.cookie()
	late.post("/login", "user", "dora", "password", "fourth")
	if late.cookie() == before {
		t.Fatal("the second login has begun no session")
	}
	for _, p := range []*person{early, late} {
		p.get("/")
		p.wants("a deleted user", http.StatusUnauthorized)
	}
}

// The users of PLAIN are in a setting, which can change while the broker runs.
func TestChangedPlainUsersAreLoggedOut(t *testing.T) {
	const key, module = "listener.name.sasl_plaintext.plain.sasl.jaas.config", `org.apache.kafka.common.security.plain.PlainLoginModule ` +
		`required user_alice="secret"`
	b := startBroker(t, secured(key+"="+module+` user_bob="other" user_carl="third";`)...)
	alice, bob, carl := logIn(t, b, "alice", "secret"), logIn(t, b, "bob", "other"), logIn(t, b, "carl", "third")
	admin := kadm.NewClient(client(t, b, kgo.SASL(plain.Auth{User: "alice", Pass: "secret"}.AsMechanism())))
	changed, err := admin.AlterBrokerConfigs(t.Context(),
		[]kadm.AlterConfig{{Name: key, Value: kadm.StringPtr(module + ` user_carl="new";`)}}, inspect.Broker(b).NodeID)
	if err != nil || changed[0].Err != nil {
		t.Fatal(err, changed)
	}
	testkit.Eventually(t, "the session of the removed user to end", func() bool {
		bob.get("/")
		return bob.status == http.StatusUnauthorized
	})
	carl.get("/")
	carl.wants("a user with another password", 401)
	alice.get("/")
	alice.wants("a user with the same password", 200)
	carl = logIn(t, b, "carl", "new")
	carl.get("/")
	carl.wants("a session with the new password", 200)
}

// After several wrong passwords a client has to wait before the next login. Other clients can still log in.
func TestGuessingPasswordsIsSlow(t *testing.T) {
	b := startBroker(t, secured()...)
	p := visitor(t, b)
	p.get("/login")
	tries := 0
	for denied := false; !denied; { // a slow machine gives time for another guess, even between these two
		for ; p.status != http.StatusTooManyRequests; tries++ {
			p.post("/login", "user", "alice", "password", "guess")
		}
		p.post("/login", "user", "alice", "password", "secret")
		if denied = p.status == http.StatusTooManyRequests; denied {
			p.wants("the correct password after the guesses", 429, "try again in")
		}
	}
	if tries < 11 {
		t.Errorf("the guess number %d is rejected", tries)
	}
	for range 15 {
		logIn(t, b, "bob", "other")
	}
}

func TestOtherSitesCannotUseTheConsole(t *testing.T) {
	b := startBroker(t, "barnabas.console.listener=HTTP://127.0.0.1:0", "barnabas.console.hosts=console.example")
	p := visitor(t, b)
	p.get("/new-topic")
	for _, tt := range []struct {
		name, method, path string
		headers            map[string]string
		status             int
	}{
		{"a form", "POST", "/new-topic", nil, 200},
		{"a form of this site", "POST", "/new-topic", map[string]string{"Origin": p.url, "Sec-Fetch-Site": "same-origin"}, 200},
		{"a form without a token", "POST", "/new-topic?none", nil, 403},
		{"a form of another site", "POST", "/new-topic", map[string]string{"Origin": "http://other.example"}, 403},
		{"a form of a page without an origin", "POST", "/new-topic", map[string]string{"Origin": "null"}, 403},
		{"a form of a server on another port",
			"POST", "/new-topic", map[string]string{"Sec-Fetch-Site": "same-site", "Sec-Fetch-Mode": "navigate", "Sec-Fetch-Dest": "document"}, 403},
		{"a link on another site", "GET", "/", map[string]string{"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Mode": "navigate", "Sec-Fetch-Dest": "document"}, 200},
		{"a frame on another site", "GET", "/", map[string]string{"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Mode": "navigate", "Sec-Fetch-Dest": "iframe"}, 403},
		{"a picture on another site", "GET", "/", map[string]string{"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Mode": "no-cors"}, 403},
		{"a name that was made to lead here", "GET", "/", map[string]string{"Host": "other.example"}, 421},
		{"a name of the configuration", "GET", "/", map[string]string{"Host": "console.example:80"}, 200},
		{"another method", "PUT", "/", nil, 405},
	} {
		form := "name=&token=" + p.token
		if strings.HasSuffix(tt.path, "?none") {
			form = "name="
		}
		r, err := http.NewRequestWithContext(t.Context(), tt.method, p.url+tt.path, strings.NewReader(form))
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		for name, value := range tt.headers {
			r.Header.Set(name, value)
			if name == "Host" {
				r.Host = value
			}
		}
		resp, err := p.http.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode != tt.status {
			t.Errorf("%s: status %d, want %d", tt.name, resp.StatusCode, tt.status)
		}
		if policy := resp.Header.Get("Content-Security-Policy"); !strings.HasPrefix(policy, "default-src 'none'") ||
			!strings.Contains(policy, "frame-ancestors 'none'") {
			t.Errorf("%s: the policy is %q", tt.name, policy)
		}
	}
}

// withTLS returns the options of a console with HTTPS.
func withTLS(t *testing.T) []string {
	t.Helper()
	ca, err := tlsconf.NewDevCA("test CA", nil)
	if err != nil {
		t.Fatal(err)
	}
	pair, err := ca.Issue(tlsconf.DevCertificate{CommonName: "broker", Hosts: []string{"127.0.0.1"}, Server: true})
	if err != nil {
		t.Fatal(err)
	}
	store := filepath.Join(t.TempDir(), "server.pem")
	if err := os.WriteFile(store, pair.Joined(), 0o600); err != nil {
		t.Fatal(err)
	}
	return []string{"barnabas.console.listener=HTTPS://127.0.0.1:0", "listener.name.console.ssl.keystore.type=PEM",
		"listener.name.console.ssl.keystore.location=" + store}
}

func TestCookieGoesOverTLSAlone(t *testing.T) {
	b := startBroker(t, secured(withTLS(t)...)...)
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	defer client.CloseIdleConnections()
	resp, err := client.Get("https://" + b.Address("CONSOLE"))
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	cookies := resp.Cookies()
	if len(cookies) != 1 || !cookies[0].Secure || !cookies[0].HttpOnly ||
		cookies[0].SameSite != http.SameSiteLaxMode || !strings.HasPrefix(cookies[0].Name, "__Host-") {
		t.Errorf("the cookies are %v", cookies)
	}
	if got := resp.Header.Get("Strict-Transport-Security"); got != "max-age=31536000" {
		t.Errorf("Strict-Transport-Security is %q", got)
	}
}

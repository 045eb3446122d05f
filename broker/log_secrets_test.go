package broker_test

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/internal/base/loggers"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// loggedBroker is a broker that logs everything.
type loggedBroker struct {
	*node.Node
	address string
	log     *lockedBuffer
}

type lockedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *lockedBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *lockedBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

// startLogged starts a broker with all loggers at TRACE. Its log begins with the lines that the program logs at its start.
func startLogged(t *testing.T, options ...string) *loggedBroker {
	t.Helper()
	c, err := config.Load(config.Options{SecureListeners: true,
		Overrides: append([]string{"log.dirs=" + t.TempDir(), "barnabas.admin.listener=", "group.initial.rebalance.delay.ms=0"}, options...)})
	if err != nil {
		t.Fatal(err)
	}
	b := &loggedBroker{log: new(lockedBuffer)}
	registry := loggers.New(loggers.LevelTrace)
	logger := registry.Logger(loggers.Root, slog.NewJSONHandler(b.log, &slog.HandlerOptions{Level: loggers.LevelTrace}))
	for _, note := range node.Notes(c) {
		logger.Info("configuration note", "text", note.String())
	}
	for _, w := range c.Weaknesses() {
		logger.Warn("weak configuration", "text", w.Text, "key", w.Key)
	}
	logger.Info("effective configuration", "text", node.EffectiveConfig(c))
	logger.Info("whole configuration", "text", strings.Join(c.Print(true), "\n"))
	if b.Node, err = node.Open(t.Context(), node.Options{Config: c, Logger: logger, Loggers: registry}); err != nil {
		t.Fatal(err)
	}
	registry.Unset("kafka.request.logger") // which has a level of its own
	t.Cleanup(func() { b.Close(context.Background()) })
	for _, address := range b.Broker().Addresses() {
		b.address = address
	}
	return b
}

func (b *loggedBroker) client(t *testing.T, options ...kgo.Opt) *kgo.Client {
	t.Helper()
	c, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(b.address), kgo.RequestRetries(0)}, options...)...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// With every logger at TRACE, no secret that a broker reads, receives or creates appears in its log, in the audit log, in
// the error for a bad value, or in any response except the one that is meant to have it.
func TestNoSecretIsLogged(t *testing.T) {
	p := &secretProbe{secrets: map[string][]byte{}}
	auditFile := filepath.Join(t.TempDir(), "audit")
	options := fixture.SASLOptions("SASL_PLAINTEXT", "delegation.token.secret.key="+p.secret("token key"),
		"ssl.key.password="+p.secret("key password"), "ssl.truststore.password="+p.secret("trust store"),
		"some.plugin.password="+p.secret("unknown key"), "barnabas.audit.log.file="+auditFile, "delegation.token.expiry.check.interval.ms=100")
	for i, o := range options {
		if strings.HasPrefix(o, plainJAASKey+"=") {
			options[i] = plainJAASKey + "=" + plainJAAS(p.secret("password of alice"))
		}
	}
	b := startLogged(t, options...)
	p.failLogins(t, b)
	alice := b.client(t, kgo.SASL(plain.Auth{User: "alice", Pass: string(p.secrets["password of alice"])}.AsMechanism()))
	p.useSCRAM(t, b, alice)
	p.sendMalformedRequests(t, b)
	p.useDelegationTokens(t, b, alice)
	p.alterSecretSettings(t, alice)
	testkit.Eventually(t, "the token to be removed", func() bool { // the expired token goes
		for range b.Store().Image().DelegationTokens() {
			return false
		}
		return true
	})
	if err := b.Close(context.Background()); err != nil {
		t.Fatal(err)
	}

	// If a bad setting stops the start, the error names the setting but not its value.
	for _, bad := range []string{plainJAASKey + "=" + p.secret("bad JAAS at start"),
		plainJAASKey + `=x.Y required user_a="` + p.secret("module at start") + `";`, "ssl.keystore.key=" + p.secret("key at start"),
		"listeners=SSL://127.0.0.1:0", "num.partitions=none", "delegation.token.master.key=" + p.secret("old key")} {
		err := fixture.StartError(t, append(append([]string{}, options...), bad))
		fmt.Fprintf(&p.responses, "%s: %v\n", bad[:strings.IndexByte(bad, '=')], err)
	}

	auditText, err := os.ReadFile(auditFile)
	if err != nil {
		t.Fatal(err)
	}
	log := b.log.String()
	if !strings.Contains(log, "failed authentication") || !strings.Contains(log, `"level":"DEBUG"`) || !strings.Contains(log, "completed request") ||
		len(auditText) == 0 || !strings.Contains(log, "created a delegation token") {
		t.Fatalf("the log lacks expected lines:\n%s", log)
	}
	for what, value := range p.secrets {
		for form, text := range map[string]string{"as it is": string(value),
			"in base 64": base64.StdEncoding.EncodeToString(value), "in hexadecimal": hex.EncodeToString(value),
			"as numbers": strings.Trim(fmt.Sprint(value), "[]")} {
			for where, place := range map[string]string{"the log": log, "the record": string(auditText), "a response": p.responses.String()} {
				if i := strings.Index(place, text); i >= 0 {
					t.Errorf("the %s is in %s %s: ...%s", what, where, form, place[max(0, i-300):min(len(place), i+200)])
				}
			}
		}
	}
}

const plainJAASKey = "listener.name.sasl_plaintext.plain.sasl.jaas.config"

func plainJAAS(password string) string {
	return `org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="` + password + `" user_bob="other";`
}

// secretProbe sends secrets to a broker, and keeps the secrets and the broker's responses.
type secretProbe struct {
	secrets   map[string][]byte // by description
	responses strings.Builder
}

// secret returns a new secret with the given description.
func (p *secretProbe) secret(what string) string {
	s := "hush-" + strings.ReplaceAll(what, " ", "-") + "-hush"
	p.secrets[what] = []byte(s)
	return s
}

func (p *secretProbe) keepResponse(resp kmsg.Response, err error) {
	text, _ := json.Marshal(resp)
	fmt.Fprintf(&p.responses, "%s %v\n", text, err)
}

// failLogins sends logins that fail at each step, and bytes that are not a login at all. A name that no user has may be a password.
func (p *secretProbe) failLogins(t *testing.T, b *loggedBroker) {
	for _, token := range []string{"\x00alice\x00" + p.secret("wrong password"), "\x00" + p.secret("a password for a name") + "\x00x",
		p.secret("no PLAIN"), "x\x00alice\x00" + p.secret("for another")} {
		w := fixture.DialAddress(t, b.address)
		p.keepResponse(w.Call(fixture.Handshake("PLAIN", 1)), nil)
		req := kmsg.NewPtrSASLAuthenticateRequest()
		req.SetVersion(2)
		req.SASLAuthBytes = []byte(token)
		p.keepResponse(w.Call(req), nil)
	}
	for _, bytes := range [][]byte{
		append([]byte{0, 17, 0, 1, 0, 0, 0, 1, 0xff, 0xff, 0, 60}, p.secret("mechanism that is none")...),
		append([]byte{0, 36, 0, 2, 0, 0, 0, 1, 0xff, 0xff}, p.secret("token without handshake")...),
		append([]byte{0x60, 0x82}, p.secret("ticket")...),
		append([]byte{0x7f, 0x7f, 0, 0, 0, 0, 0, 1, 0xff, 0xff}, p.secret("unknown API")...),
		[]byte(p.secret("no request")),
		[]byte("GET /" + p.secret("a path") + " HTTP/1.1\r\nAuthorization: Bearer " + p.secret("a header") + "\r\n\r\n"),
	} {
		w := fixture.DialAddress(t, b.address)
		w.Conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(bytes))), bytes...))
		w.Receive()
		w = fixture.DialAddress(t, b.address)
		w.Conn.Write(bytes)
		w.Conn.(interface{ CloseWrite() error }).CloseWrite()
		w.Receive()
	}
}

func (p *secretProbe) useSCRAM(t *testing.T, b *loggedBroker, alice *kgo.Client) {
	fixture.SetSCRAM(t, alice, "alice", p.secret("scram password"))
	for _, password := range []string{string(p.secrets["scram password"]), p.secret("wrong scram password")} {
		c := b.client(t, kgo.SASL(scram.Auth{User: "alice", Pass: password}.AsSha256Mechanism()))
		p.keepResponse(kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), c))
	}
	for _, mechanism := range []int8{1, 2, 9} { // good, good, and no mechanism
		req := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
		u := kmsg.NewAlterUserSCRAMCredentialsRequestUpsertion()
		u.Name, u.Mechanism, u.Iterations, u.Salt, u.SaltedPassword = "carol", mechanism, 4096, []byte(p.secret("salt")), []byte(p.secret("salted password"))
		req.Upsertions = append(req.Upsertions, u)
		p.keepResponse(req.RequestWith(t.Context(), alice))
	}
	p.keepResponse(kmsg.NewPtrDescribeUserSCRAMCredentialsRequest().RequestWith(t.Context(), alice))
}

// sendMalformedRequests sends a SCRAM credential in a request that is cut short or has extra bytes at its end. The client is allowed to send such a
// request.
func (p *secretProbe) sendMalformedRequests(t *testing.T, b *loggedBroker) {
	for _, cut := range []int{-3, 5} {
		w := fixture.DialAddress(t, b.address)
		w.Authenticate("alice", string(p.secrets["password of alice"]))
		req := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
		u := kmsg.NewAlterUserSCRAMCredentialsRequestUpsertion()
		u.Name, u.Mechanism, u.Iterations, u.Salt, u.SaltedPassword = "carol", 1, 4096, []byte("salt"), []byte(p.secret("in a broken request"))
		req.Upsertions = append(req.Upsertions, u)
		frame := w.Frame(req)
		if cut < 0 {
			frame = frame[:len(frame)+cut]
		} else {
			frame = append(frame, make([]byte, cut)...)
		}
		binary.BigEndian.PutUint32(frame, uint32(len(frame)-4))
		w.Conn.Write(frame)
		w.Receive()
	}
}

// useDelegationTokens creates, renews and expires a token. Only the responses that create or list a token may have its HMAC.
func (p *secretProbe) useDelegationTokens(t *testing.T, b *loggedBroker, alice *kgo.Client) {
	token := fixture.CreateToken(t, alice, "", -1, "bob")
	if token.ErrorCode != 0 {
		t.Fatal(protocol.ErrorCode(token.ErrorCode))
	}
	p.secrets["HMAC"] = token.HMAC
	fixture.RenewToken(t, alice, token.HMAC, 60_000)
	fixture.RenewToken(t, alice, []byte(p.secret("no HMAC")), 60_000)
	byToken := b.client(t, kgo.SASL(scram.Auth{User: token.TokenID, Pass: base64.StdEncoding.EncodeToString(token.HMAC), IsToken: true}.AsSha256Mechanism()))
	p.keepResponse(kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), byToken))
	fixture.ExpireToken(t, alice, token.HMAC, -1)
	fixture.ExpireToken(t, alice, []byte(p.secret("expired HMAC")), -1)
}

// alterSecretSettings sends secret settings with valid and invalid values, and secrets in the wrong settings.
func (p *secretProbe) alterSecretSettings(t *testing.T, alice *kgo.Client) {
	set := func(t kmsg.ConfigResourceType, name, key, value string) {
		old := kmsg.NewPtrAlterConfigsRequest()
		o := kmsg.NewAlterConfigsRequestResource()
		o.ResourceType, o.ResourceName = t, name
		oc := kmsg.NewAlterConfigsRequestResourceConfig()
		oc.Name, oc.Value = key, &value
		o.Configs = append(o.Configs, oc)
		old.Resources = append(old.Resources, o)
		old.ValidateOnly = true
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		p.keepResponse(old.RequestWith(ctx, alice))
		req := kmsg.NewPtrIncrementalAlterConfigsRequest()
		r := kmsg.NewIncrementalAlterConfigsRequestResource()
		r.ResourceType, r.ResourceName = t, name
		c := kmsg.NewIncrementalAlterConfigsRequestResourceConfig()
		c.Name, c.Value = key, &value
		r.Configs = append(r.Configs, c)
		req.Resources = append(req.Resources, r)
		p.keepResponse(req.RequestWith(ctx, alice))
	}
	const brokers = kmsg.ConfigResourceTypeBroker
	set(brokers, "1", plainJAASKey, plainJAAS(string(p.secrets["password of alice"]))+" ")
	set(brokers, "1", plainJAASKey, p.secret("no JAAS line"))
	set(brokers, "1", plainJAASKey, `x.Y required password="`+p.secret("unknown module")+`";`)
	set(brokers, "1", plainJAASKey, `x.Y required password="`+p.secret("unended")+``)
	set(brokers, "1", "ssl.keystore.password", p.secret("dynamic key store password"))
	set(brokers, "1", "ssl.keystore.key", p.secret("no key"))
	set(brokers, "1", "listener.name.sasl_plaintext.ssl.key.password", p.secret("key password of a listener"))
	set(brokers, "1", "some.other.password", p.secret("dynamic unknown key"))
	set(brokers, "", "ssl.truststore.password", p.secret("password for all brokers"))
	set(brokers, "7", "ssl.key.password", p.secret("password for nobody"))
	set(kmsg.ConfigResourceTypeTopic, "nowhere", "ssl.key.password", p.secret("password of a topic"))
	for _, c := range []struct {
		kind kmsg.ConfigResourceType
		name string
	}{{brokers, "1"}, {brokers, ""}} {
		req := kmsg.NewPtrDescribeConfigsRequest()
		req.IncludeSynonyms, req.IncludeDocumentation = true, true
		r := kmsg.NewDescribeConfigsRequestResource()
		r.ResourceType, r.ResourceName = c.kind, c.name
		req.Resources = append(req.Resources, r)
		p.keepResponse(req.RequestWith(t.Context(), alice))
	}
}

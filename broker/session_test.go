package broker_test

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"
)

func token(user, password string) *kmsg.SASLAuthenticateRequest {
	req := kmsg.NewPtrSASLAuthenticateRequest()
	req.SetVersion(2)
	req.SASLAuthBytes = []byte("\x00" + user + "\x00" + password)
	return req
}

// auditEvent has the fields of an audit event that these tests check.
type auditEvent struct{ Kind, Outcome, Principal, Previous, Mechanism, Reason string }

func auditEvents(t *testing.T, path string) (events []auditEvent) {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		var e auditEvent
		if err := json.Unmarshal([]byte(line), &e); err != nil {
			t.Fatal(err)
		}
		events = append(events, e)
	}
	return events
}

func has(events []auditEvent, want auditEvent) bool {
	for _, e := range events {
		if reason := e.Reason; strings.Contains(reason, want.Reason) {
			e.Reason = want.Reason
			if e == want {
				return true
			}
		}
	}
	return false
}

func TestARejectedLoginWaitsForItsResponseWithoutAGoroutine(t *testing.T) {
	b := brokertest.Start(t, fixture.SASLOptions("SASL_PLAINTEXT", "connection.failed.authentication.delay.ms=60000")...)
	before := watchLeaks(t).goroutines
	for range 100 {
		w := fixture.Dial(t, b)
		w.Call(fixture.Handshake("PLAIN", 1))
		w.Send(token("alice", "wrong"))
	}
	testkit.Eventually(t, "the logins to fail and their goroutines to exit", func() bool {
		return inspect.Broker(b).Sockets.Metrics.FailedAuthentications.Load() >= 100 && runtime.NumGoroutine() <= before+10
	})
}

func TestARejectedClientSeesTheResponseWhateverElseItHasSent(t *testing.T) {
	b := brokertest.Start(t, fixture.SASLOptions("SASL_PLAINTEXT", "connection.failed.authentication.delay.ms=20")...)
	for range 50 {
		w := fixture.Dial(t, b)
		w.Call(fixture.Handshake("PLAIN", 1))
		frames := w.Frame(token("alice", "wrong"))
		id := w.CorrelationID
		for range 30 { // more than the broker takes in with the token
			frames = append(frames, w.Frame(kmsg.NewPtrMetadataRequest())...)
		}
		w.Conn.Write(frames)
		w.Conn.Write(make([]byte, 100_000))
		got, body, err := w.Receive()
		if err != nil || got != id || len(body) < 3 || body[2] != byte(protocol.ErrSASLAuthenticationFailed) {
			t.Fatalf("%v, correlation id %d, % x", err, got, body)
		}
		if _, _, err := w.Receive(); err == nil {
			t.Fatal("another response")
		}
	}
}

func TestUnauthenticatedConnectionsShareAMemoryLimit(t *testing.T) {
	b := brokertest.Start(t, fixture.SASLOptions("SASL_PLAINTEXT")...)
	inspect.Broker(b).Sockets.Testing().LimitUnauthenticated(1000, 20_000) // half of it for one address
	begin := func() *fixture.Wire {
		w := fixture.Dial(t, b)
		w.Conn.Write([]byte{0, 0, 15, 255}) // of 4 KiB
		w.Conn.Write(append([]byte{0, 17, 0, 1}, make([]byte, 4000)...))
		return w
	}
	// Two connections take 4 KiB each. The third is one too many.
	conns := []*fixture.Wire{begin(), begin(), begin()}
	closed := make(chan int, 3)
	for i, w := range conns {
		go func() {
			w.Conn.Read(make([]byte, 1))
			closed <- i
		}()
	}
	gone := <-closed
	select {
	case <-closed:
		t.Fatal("two are closed")
	case <-time.After(50 * time.Millisecond):
	}
	for i, w := range conns {
		if i != gone {
			w.Conn.Close()
			<-closed
		}
	}
	testkit.Eventually(t, "the memory to be released", func() bool { return inspect.Broker(b).Sockets.Unauthenticated().Bytes == 0 })
	if resp := fixture.Dial(t, b).Authenticate("alice", "secret"); resp.ErrorCode != 0 {
		t.Fatal(resp)
	}
}

// Access tokens and Kerberos tickets need some of that memory, so one address must not get all of it.
func TestOneAddressLeavesMemoryForOtherLogins(t *testing.T) {
	const frame, limit = 4 << 10, 64 * 4 << 10
	password := strings.Repeat("p", 3000)
	b := brokertest.Start(t, fixture.SASLOptions("SASL_PLAINTEXT",
		`listener.name.sasl_plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_long="`+password+`";`)...)
	inspect.Broker(b).Sockets.Testing().LimitUnauthenticated(1000, limit)
	inspect.Broker(b).Sockets.Testing().SetAuthTimeout(time.Hour)
	other := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}}
	for range limit / frame {
		conn, err := other.Dial("tcp", b.Address())
		if err != nil {
			t.Skip("no second loopback address:", err)
		}
		defer conn.Close()
		before := inspect.Broker(b).Sockets.Unauthenticated()
		conn.Write(append([]byte{0, 0, 15, 252, 0, 17, 0, 1}, make([]byte, 4000)...)) // not the whole frame
		closed := make(chan struct{})
		go func() {
			conn.Read(make([]byte, 1))
			close(closed)
		}()
		testkit.Eventually(t, "the broker to buffer the bytes or close the connection", func() bool {
			select {
			case <-closed:
				return true
			default:
				return inspect.Broker(b).Sockets.Unauthenticated().Bytes > before.Bytes
			}
		})
	}
	if resp := fixture.Dial(t, b).Authenticate("long", password); resp.ErrorCode != 0 {
		t.Fatal(resp)
	}
}

func TestUnauthenticatedConnectionsPerAddressAreLimited(t *testing.T) {
	b := brokertest.Start(t, fixture.SASLOptions("SASL_PLAINTEXT")...)
	inspect.Broker(b).Sockets.Testing().LimitUnauthenticated(3, 1<<20)
	var in []*fixture.Wire
	for range 6 { // authenticated connections do not count
		w := fixture.Dial(t, b)
		w.Authenticate("alice", "secret")
		in = append(in, w)
	}
	idle := []*fixture.Wire{fixture.Dial(t, b), fixture.Dial(t, b), fixture.Dial(t, b)}
	for _, w := range idle {
		w.Call(kmsg.NewPtrApiVersionsRequest())
	}
	// One more takes the place of the oldest, once that is stalled.
	isFirst := true
	testkit.Eventually(t, "a new connection to be served", func() bool {
		w := fixture.Dial(t, b)
		w.Send(kmsg.NewPtrApiVersionsRequest())
		if _, _, err := w.Receive(); err == nil {
			return true
		}
		if isFirst {
			idle[0].Call(fixture.Handshake("PLAIN", 1)) // still there
		}
		isFirst = false
		return false
	}, testkit.Every(50*time.Millisecond))
	if _, _, err := idle[0].Receive(); err == nil {
		t.Fatal("the oldest is still there")
	}
	for _, w := range in {
		w.Call(kmsg.NewPtrMetadataRequest())
	}
}

func TestChangeOfPrincipalOnOneConnection(t *testing.T) {
	audit := filepath.Join(t.TempDir(), "audit")
	b := brokertest.Start(t, fixture.SASLOptions("SASL_PLAINTEXT", "barnabas.su.enable=true", "barnabas.audit.log.file="+audit)...)
	advance := inspect.Broker(b).PutSessionsForward()
	fixture.SetSCRAM(t, fixture.SASLClient(t, b, plain.Auth{User: "alice", Pass: "secret"}.AsMechanism()), "bob", "other")
	w := fixture.Dial(t, b)
	w.Authenticate("alice", "secret")
	if err := w.TryCreateTopic("by-alice"); err != nil {
		t.Fatal(err)
	}
	// A fetch session of alice's.
	fetch := kmsg.NewPtrFetchRequest()
	fetch.SetVersion(11)
	fetch.ReplicaID, fetch.MaxBytes, fetch.SessionEpoch = -1, 1<<20, 0
	topic, part := kmsg.NewFetchRequestTopic(), kmsg.NewFetchRequestTopicPartition()
	topic.Topic, part.PartitionMaxBytes = "by-alice", 1<<20
	topic.Partitions = append(topic.Partitions, part)
	fetch.Topics = append(fetch.Topics, topic)
	session := w.Call(fetch).(*kmsg.FetchResponse).SessionID
	if session == 0 {
		t.Fatal("no session")
	}
	// Waiting requests keep their principal. Requests of alice must end before bob is authenticated.
	late := kmsg.NewPtrFetchRequest()
	late.SetVersion(11)
	late.ReplicaID, late.MaxBytes, late.MaxWaitMillis, late.MinBytes, late.SessionEpoch = -1, 1<<20, 200, 1, -1
	late.Topics = fetch.Topics
	w.Send(late)
	w.Send(fixture.Handshake("PLAIN", 1))
	w.Send(token("bob", "other"))
	for _, what := range []string{"fetch", "handshake", "token"} {
		if _, _, err := w.Receive(); err != nil {
			t.Fatal(what, err)
		}
	}
	if err := w.TryCreateTopic("by-bob"); !errors.Is(err, kerr.TopicAuthorizationFailed) {
		t.Fatal(err)
	}
	fetch.SessionID, fetch.SessionEpoch, fetch.Topics = session, 1, nil
	if code := w.Call(fetch).(*kmsg.FetchResponse).ErrorCode; protocol.ErrorCode(code) != protocol.ErrFetchSessionIDNotFound {
		t.Fatal("bob reads on in alice's session", code)
	}
	advance(1100 * time.Millisecond) // between two logins
	if resp := w.Authenticate("alice", "secret"); protocol.ErrorCode(resp.ErrorCode) != protocol.ErrSASLAuthenticationFailed ||
		strings.Contains(*resp.ErrorMessage, "super") {
		t.Fatalf("bob became a super user, or learned why not: %+v", resp)
	}
	b.Stop()
	events := auditEvents(t, audit)
	for _, want := range []auditEvent{
		{Kind: "authentication", Outcome: "succeeded", Principal: "User:bob", Previous: "User:alice", Mechanism: "PLAIN"},
		{Kind: "authentication", Outcome: "failed", Previous: "User:bob", Mechanism: "PLAIN", Reason: "only a super user may re-authenticate as a super user"},
	} {
		if !has(events, want) {
			t.Errorf("the record has no %+v: %+v", want, events)
		}
	}
}

func TestAnonymousPrincipalOfASASLListener(t *testing.T) {
	audit := filepath.Join(t.TempDir(), "audit")
	b := brokertest.Start(t, fixture.SASLOptions("SASL_PLAINTEXT", "barnabas.sasl.anonymous.enable=true", "barnabas.anonymous.principal=User:josephk",
		"super.users=User:alice;User:josephk", "barnabas.audit.log.file="+audit)...)
	w := fixture.Dial(t, b)
	if err := w.TryCreateTopic("by-anonymous"); err != nil {
		t.Fatal(err)
	}
	if resp := w.Authenticate("bob", "other"); resp.ErrorCode != 0 {
		t.Fatal(resp)
	}
	if err := w.TryCreateTopic("by-bob"); !errors.Is(err, kerr.TopicAuthorizationFailed) {
		t.Fatal(err)
	}
	c := fixture.SASLClient(t, b, plain.Auth{User: "bob", Pass: "other"}.AsMechanism())
	if err := fixture.TryCreateTopic(t, c, "by-bob-too"); !errors.Is(err, kerr.TopicAuthorizationFailed) {
		t.Fatal(err)
	}
	// The anonymous principal's permissions end when a client begins to log in, also if the login fails.
	w = fixture.Dial(t, b)
	if resp := w.Authenticate("bob", "wrong"); resp.ErrorCode == 0 {
		t.Fatal(resp)
	}
	if _, _, err := w.Receive(); err == nil {
		t.Fatal("the connection stays open")
	}
	b.Stop()
	if events := auditEvents(t, audit); !has(events, auditEvent{Kind: "authentication", Outcome: "succeeded", Principal: "User:josephk", Mechanism: "ANONYMOUS"}) {
		t.Error(events)
	}
	strict := fixture.Dial(t, brokertest.Start(t, fixture.SASLOptions("SASL_PLAINTEXT", "barnabas.anonymous.principal=User:alice")...))
	strict.Send(kmsg.NewPtrMetadataRequest())
	if _, _, err := strict.Receive(); err == nil {
		t.Fatal("an unauthenticated client was served")
	}
}

func TestAddressIdentifiesClientUntilLogin(t *testing.T) {
	audit := filepath.Join(t.TempDir(), "audit")
	more := []string{"barnabas.address.principals=127.0.0.0/8=User:alice", "barnabas.audit.log.file=" + audit}
	plaintext := brokertest.Start(t, append(more, fixture.AuthorizerOption, "super.users=User:alice")...)
	if err := fixture.Dial(t, plaintext).TryCreateTopic("plaintext"); err != nil {
		t.Fatal(err)
	}
	f := fixture.NewTLSFiles(t)
	b := brokertest.Start(t, fixture.SSLOptions(f, "requested", more...)...)
	if err := fixture.TryCreateTopic(t, fixture.SASLClient(t, b, nil, kgo.DialTLSConfig(f.Client(t, ""))), "no-certificate"); err != nil {
		t.Fatal(err)
	}
	bob := fixture.SASLClient(t, b, nil, kgo.DialTLSConfig(f.Client(t, "bob")))
	if err := fixture.TryCreateTopic(t, bob, "bob"); !errors.Is(err, kerr.TopicAuthorizationFailed) {
		t.Fatal(err)
	}
	// On a SASL listener, a client cannot authenticate by its address.
	w := fixture.Dial(t, brokertest.Start(t, fixture.SASLOptions("SASL_PLAINTEXT", more...)...))
	w.Send(kmsg.NewPtrMetadataRequest())
	if _, _, err := w.Receive(); err == nil {
		t.Fatal("served")
	}
	plaintext.Stop()
	if events := auditEvents(t, audit); !has(events, auditEvent{Kind: "authentication", Outcome: "succeeded", Principal: "User:alice", Mechanism: "ADDRESS"}) {
		t.Error(events)
	}
}

func TestOnePortForClientsWithAndWithoutTLS(t *testing.T) {
	f := fixture.NewTLSFiles(t)
	sasl := brokertest.Start(t, append(append(fixture.SASLOptions("SASL_SSL"), f.Options()...), "barnabas.tls.optional.enable=true")...)
	user := plain.Auth{User: "alice", Pass: "secret"}.AsMechanism()
	for name, more := range map[string][]kgo.Opt{"with": {kgo.DialTLSConfig(f.Client(t, ""))}, "without": nil} {
		if err := fixture.TryCreateTopic(t, fixture.SASLClient(t, sasl, user, more...), "sasl-"+name); err != nil {
			t.Error(name, err)
		}
	}
	w := fixture.Dial(t, sasl)
	w.Send(kmsg.NewPtrMetadataRequest())
	if _, _, err := w.Receive(); err == nil {
		t.Error("without TLS and SASL: served")
	}
	ssl := brokertest.Start(t, fixture.SSLOptions(f, "requested", "barnabas.tls.optional.enable=true")...)
	if err := fixture.TryCreateTopic(t, fixture.SASLClient(t, ssl, nil, kgo.DialTLSConfig(f.Client(t, "alice"))), "ssl"); err != nil {
		t.Error(err)
	}
	if err := fixture.Dial(t, ssl).TryCreateTopic("plaintext"); !errors.Is(err, kerr.TopicAuthorizationFailed) {
		t.Error(err)
	}
	if err := fixture.StartError(t, fixture.SSLOptions(f, "required", "barnabas.tls.optional.enable=true")); err == nil ||
		!strings.Contains(err.Error(), "ssl.client.auth") {
		t.Error("a listener that asks for certificates opened for clients without:", err)
	}
	inspect.Broker(ssl).Sockets.Testing().SetAuthTimeout(50 * time.Millisecond)
	silent := fixture.Dial(t, ssl)
	if _, err := silent.Conn.Read(make([]byte, 1)); err != io.EOF {
		t.Error("a client that sends nothing:", err)
	}
}

func TestStalledTLSHandshakeBlocksNoOtherClient(t *testing.T) {
	f := fixture.NewTLSFiles(t)
	b := brokertest.Start(t, fixture.SSLOptions(f, "requested")...)
	for i := range 20 {
		conn, err := net.Dial("tcp", b.Address())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		conn.Write([]byte{22, 3, 1, 2, 0, 1, 0}[:1+i%7])
	}
	conn, err := tls.Dial("tcp", b.Address(), f.Client(t, "alice"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	w := &fixture.Wire{T: t, Conn: conn}
	if err := w.TryCreateTopic("t"); err != nil {
		t.Fatal(err)
	}
}

func TestSilentConnectionIsClosed(t *testing.T) {
	f := fixture.NewTLSFiles(t)
	for name, options := range map[string][]string{
		"SASL": fixture.SASLOptions("SASL_PLAINTEXT"),
		"TLS":  fixture.SSLOptions(f, "none"),
	} {
		b := brokertest.Start(t, options...)
		inspect.Broker(b).Sockets.Testing().SetAuthTimeout(50 * time.Millisecond)
		if _, _, err := fixture.Dial(t, b).Receive(); !errors.Is(err, io.EOF) {
			t.Errorf("%s: got %v, want the end of the connection", name, err)
		}
	}
}

func TestChangedCertificatesAreShownToNewConnections(t *testing.T) {
	f := fixture.NewTLSFiles(t)
	b := brokertest.Start(t, fixture.SSLOptions(f, "requested")...)
	before := fixture.SASLClient(t, b, nil, kgo.DialTLSConfig(f.Client(t, "alice")))
	if err := fixture.TryCreateTopic(t, before, "before"); err != nil {
		t.Fatal(err)
	}
	old := f.Client(t, "alice")
	next, err := tlsconf.NewDevCA("next CA", nil)
	if err != nil {
		t.Fatal(err)
	}
	f.CA = next
	f.IssueServer(t)
	f.Write(t, "ca.pem", next.Certificate())
	if err := inspect.Broker(b).ReloadTLS(); err != nil {
		t.Fatal(err)
	}
	if err := fixture.TryCreateTopic(t, fixture.SASLClient(t, b, nil, kgo.DialTLSConfig(f.Client(t, "alice"))), "after"); err != nil {
		t.Errorf("new certificates: %v", err)
	}
	if err := fixture.TryCreateTopic(t, fixture.SASLClient(t, b, nil, kgo.DialTLSConfig(old)), "old"); err == nil {
		t.Error("the old certificate still works")
	}
	if err := fixture.TryCreateTopic(t, before, "still"); err != nil {
		t.Errorf("a connection from before: %v", err)
	}
	f.Write(t, "server.pem", []byte("nonsense"))
	if err := inspect.Broker(b).ReloadTLS(); err == nil {
		t.Error("nonsense was taken for a key store")
	}
	if err := fixture.TryCreateTopic(t, fixture.SASLClient(t, b, nil, kgo.DialTLSConfig(f.Client(t, "alice"))), "after-nonsense"); err != nil {
		t.Errorf("after a bad file: %v", err)
	}
}

func TestASessionEndsUnlessItIsRenewedInTime(t *testing.T) {
	b := brokertest.Start(t, fixture.SASLOptions("SASL_PLAINTEXT", "listener.name.sasl_plaintext.plain.connections.max.reauth.ms=3000")...)
	advance := inspect.Broker(b).PutSessionsForward()
	w := fixture.Dial(t, b)
	if resp := w.Authenticate("alice", "secret"); resp.ErrorCode != 0 || resp.SessionLifetimeMillis != 3000 {
		t.Fatalf("%+v", resp)
	}
	advance(1500 * time.Millisecond)
	w.Call(kmsg.NewPtrMetadataRequest())
	if resp := w.Authenticate("alice", "secret"); resp.ErrorCode != 0 {
		t.Fatalf("renewed: %+v", resp)
	}
	advance(1500 * time.Millisecond)
	w.Call(kmsg.NewPtrMetadataRequest())
	advance(1600 * time.Millisecond)
	w.Send(kmsg.NewPtrMetadataRequest())
	if _, _, err := w.Receive(); err == nil {
		t.Fatal("an expired session was served")
	}
	other := fixture.Dial(t, b)
	other.Authenticate("alice", "secret")
	if resp := other.Authenticate("bob", "other"); resp.ErrorCode != int16(protocol.ErrSASLAuthenticationFailed) ||
		!strings.Contains(*resp.ErrorMessage, "Cannot change principals") {
		t.Fatalf("another principal: %+v", resp)
	}
	if _, _, err := other.Receive(); err == nil {
		t.Fatal("the connection stays open")
	}
}

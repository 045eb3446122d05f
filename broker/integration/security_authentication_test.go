package integration

import (
	"bytes"
	"crypto/tls"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

func TestPrincipalIsTheAuthenticatedIdentity(t *testing.T) {
	dir := t.TempDir()
	b := brokertest.Start(t, fixture.SASLOptions("SASL_PLAINTEXT", "barnabas.audit.log.file="+filepath.Join(dir, "audit"))...)
	alice := fixture.SASLClient(t, b, plain.Auth{User: "alice", Pass: "secret"}.AsMechanism())
	if err := fixture.TryCreateTopic(t, alice, "by-alice"); err != nil {
		t.Fatal(err)
	}
	fixture.SetSCRAM(t, alice, "alice", "sesame")
	fixture.SetSCRAM(t, alice, "bob", "other")
	for _, tt := range []struct {
		name      string
		mechanism sasl.Mechanism
		want      error
	}{
		{"plain-bob", plain.Auth{User: "bob", Pass: "other"}.AsMechanism(), kerr.TopicAuthorizationFailed},
		{"plain-wrong", plain.Auth{User: "alice", Pass: "other"}.AsMechanism(), kerr.SaslAuthenticationFailed},
		{"sha256-alice", scram.Auth{User: "alice", Pass: "sesame"}.AsSha256Mechanism(), nil},
		{"sha512-alice", scram.Auth{User: "alice", Pass: "sesame"}.AsSha512Mechanism(), nil},
		{"sha256-bob", scram.Auth{User: "bob", Pass: "other"}.AsSha256Mechanism(), kerr.TopicAuthorizationFailed},
		{"sha512-wrong", scram.Auth{User: "alice", Pass: "secret"}.AsSha512Mechanism(), kerr.SaslAuthenticationFailed},
		{"sha512-nobody", scram.Auth{User: "carol", Pass: "secret"}.AsSha512Mechanism(), kerr.SaslAuthenticationFailed},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if err := fixture.TryCreateTopic(t, fixture.SASLClient(t, b, tt.mechanism), tt.name); !errors.Is(err, tt.want) {
				t.Fatalf("got %v, want %v", err, tt.want)
			}
		})
	}
	b.Stop()
	outcomes := map[string]int{}
	text, err := os.ReadFile(filepath.Join(dir, "audit"))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		var e struct{ Kind, Outcome, Principal, Mechanism string }
		if err := json.Unmarshal([]byte(line), &e); err != nil {
			t.Fatal(err)
		}
		if e.Kind == "authentication" {
			outcomes[e.Outcome+" "+e.Principal+" "+e.Mechanism]++
		}
	}
	for _, want := range []string{"succeeded User:alice PLAIN", "succeeded User:alice SCRAM-SHA-256", "succeeded User:bob SCRAM-SHA-256", "failed  PLAIN"} {
		if outcomes[want] == 0 {
			t.Errorf("the audit record has no %q: %v", want, outcomes)
		}
	}
	if bytes.Contains(text, []byte("secret")) || bytes.Contains(text, []byte("sesame")) {
		t.Error("the audit record holds a password")
	}
}

func TestSASLRequestsAfterAuthenticationAreIllegal(t *testing.T) {
	w := fixture.Dial(t, brokertest.Start(t, fixture.SASLOptions("SASL_PLAINTEXT")...))
	if resp := w.Authenticate("alice", "secret"); resp.ErrorCode != 0 || resp.SessionLifetimeMillis != 0 {
		t.Fatalf("%+v", resp)
	}
	handshake := kmsg.NewPtrSASLHandshakeRequest()
	handshake.Mechanism = "PLAIN"
	if resp := w.Call(handshake).(*kmsg.SASLHandshakeResponse); resp.ErrorCode != int16(protocol.ErrIllegalSASLState) {
		t.Fatalf("%+v", resp)
	}
	w.Call(kmsg.NewPtrMetadataRequest())
}

func TestACertificateIsAPrincipal(t *testing.T) {
	f := fixture.NewTLSFiles(t)
	b := brokertest.Start(t, fixture.SSLOptions(f, "requested")...)
	strict := brokertest.Start(t, fixture.SSLOptions(f, "required")...)
	for _, tt := range []struct {
		name   string
		broker *brokertest.Broker
		cn     string
		want   error
	}{
		{"alice", b, "alice", nil},
		{"bob", b, "bob", kerr.TopicAuthorizationFailed},
		{"nobody", b, "", kerr.TopicAuthorizationFailed},
		{"strict-alice", strict, "alice", nil},
	} {
		c := fixture.SASLClient(t, tt.broker, nil, kgo.DialTLSConfig(f.Client(t, tt.cn)))
		if err := fixture.TryCreateTopic(t, c, tt.name); !errors.Is(err, tt.want) {
			t.Errorf("%s: got %v, want %v", tt.name, err, tt.want)
		}
	}
	if err := fixture.TryCreateTopic(t, fixture.SASLClient(t, strict, nil, kgo.DialTLSConfig(f.Client(t, ""))), "strict-nobody"); err == nil {
		t.Error("no certificate: got in")
	}
	stranger := fixture.NewTLSFiles(t).Client(t, "alice")
	stranger.RootCAs = f.Client(t, "").RootCAs
	if err := fixture.TryCreateTopic(t, fixture.SASLClient(t, b, nil, kgo.DialTLSConfig(stranger)), "stranger"); err == nil {
		t.Error("certificate of another CA: got in")
	}
	if err := fixture.TryCreateTopic(t, fixture.SASLClient(t, b, nil), "plain"); err == nil {
		t.Error("without TLS: got in")
	}
}

func TestRecordsOverTLSComeBackAsTheyWere(t *testing.T) {
	f := fixture.NewTLSFiles(t)
	options := append(fixture.SASLOptions("SASL_SSL"), f.Options()...)
	b := brokertest.Start(t, options...)
	c := fixture.SASLClient(t, b, plain.Auth{User: "alice", Pass: "secret"}.AsMechanism(), kgo.DialTLSConfig(f.Client(t, "")),
		kgo.ConsumeTopics("t"), kgo.AllowAutoTopicCreation(), kgo.RequestRetries(5), kgo.ProducerBatchCompression(kgo.NoCompression()))
	r := rand.New(rand.NewPCG(1, 1))
	var want [][]byte
	for i := range 40 {
		value := make([]byte, 1+i*i*400)
		for j := range value {
			value[j] = byte(r.Uint32())
		}
		want = append(want, value)
		if err := c.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: value}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	for len(want) > 0 {
		fetches := c.PollFetches(t.Context())
		if err := fetches.Err(); err != nil {
			t.Fatal(err)
		}
		fetches.EachRecord(func(rec *kgo.Record) {
			if !bytes.Equal(rec.Value, want[0]) {
				t.Fatalf("record %d differs", rec.Offset)
			}
			want = want[1:]
		})
	}
}

func TestListenersThatAskForWhatThereIsNotDoNotOpen(t *testing.T) {
	for name, options := range map[string][]string{
		"no such": fixture.SASLOptions("SASL_PLAINTEXT", "sasl.enabled.mechanisms=PLAIN,DIGEST-MD5"),
		"no key table": fixture.SASLOptions("SASL_PLAINTEXT", "sasl.enabled.mechanisms=PLAIN,GSSAPI",
			"listener.name.sasl_plaintext.gssapi.sasl.jaas.config=com.sun.security.auth.module.Krb5LoginModule "+
				"required keyTab=\"/nowhere\" principal=\"kafka/localhost@R\";"),
		"no JAAS entry": fixture.SASLOptions("SASL_PLAINTEXT", "sasl.enabled.mechanisms=PLAIN",
			"listener.name.sasl_plaintext.plain.sasl.jaas.config="+fixture.SCRAMLogin),
		"a Java class":   fixture.SASLOptions("SASL_PLAINTEXT", "listener.name.sasl_plaintext.plain.sasl.server.callback.handler.class=a.B"),
		"no key store":   {"listeners=SSL://127.0.0.1:0", "security.inter.broker.protocol=SSL"},
		"no TLS version": {"listeners=SSL://127.0.0.1:0", "security.inter.broker.protocol=SSL", "ssl.enabled.protocols=SSLv3"},
	} {
		if err := fixture.StartError(t, options); err == nil {
			t.Errorf("%s: the broker started", name)
		} else if strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: the error shows a password: %v", name, err)
		}
	}
}

// Load balancers and monitoring connect and close to see whether a port is open.
func TestConnectionsThatSayNothingAreNoFailedLogins(t *testing.T) {
	f := fixture.NewTLSFiles(t)
	for name, tt := range map[string]struct {
		options []string
		client  *tls.Config
	}{
		"a cluster secret": {[]string{"barnabas.cluster.secret=the secret of the cluster of a test"}, nil},
		"SSL":              {fixture.SSLOptions(f, "required"), f.Client(t, "alice")},
	} {
		t.Run(name, func(t *testing.T) {
			b := brokertest.Start(t, tt.options...)
			for i := range 10 {
				conn, err := net.Dial("tcp", b.Address())
				if err != nil {
					t.Fatal(err)
				}
				if i%2 == 0 {
					conn.(*net.TCPConn).SetLinger(0) // a reset
				}
				conn.Close()
			}
			w := fixture.Dial(t, b) // accepted after all of them
			if tt.client != nil {
				w.Conn = tls.Client(w.Conn, tt.client)
			}
			w.Call(kmsg.NewPtrApiVersionsRequest())
			w.Conn.Close()
			testkit.Eventually(t, "the connection to close", func() bool { return inspect.Broker(b).Sockets.Testing().Connections() == 0 })
			if n := inspect.Broker(b).Sockets.Metrics.FailedAuthentications.Load(); n != 0 {
				t.Errorf("%d count as failed logins", n)
			}
		})
	}
}

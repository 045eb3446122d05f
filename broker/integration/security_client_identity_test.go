package integration

import (
	"crypto/tls"
	"errors"
	"path/filepath"
	"testing"

	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const certificateLogin = "listener.name.sasl_ssl.barnabas.sasl.certificate.enable=true"

// startSharedPort starts a SASL_SSL listener that asks for certificates. alice is a super user.
func startSharedPort(t *testing.T, f *fixture.TLSFiles, more ...string) *brokertest.Broker {
	options := append(f.Options(), "listener.name.sasl_ssl.ssl.client.auth=requested", "ssl.principal.mapping.rules=RULE:^CN=([a-z]+)$/$1/",
		"listeners=SASL_SSL://127.0.0.1:0,SSL://127.0.0.1:0", "security.inter.broker.protocol=SSL", "barnabas.node.principals=User:node")
	return brokertest.Start(t, fixture.SASLOptions("SASL_SSL", append(options, more...)...)...)
}

func dialSharedPort(t *testing.T, b *brokertest.Broker, config *tls.Config) *fixture.Wire {
	w := fixture.Dial(t, b)
	w.Conn = tls.Client(w.Conn, config)
	return w
}

func servesMetadata(w *fixture.Wire) bool {
	w.Conn.Write(w.Frame(kmsg.NewPtrMetadataRequest()))
	_, _, err := w.Receive()
	return err == nil
}

func TestCertificateGivesThePrincipalUntilASASLLogin(t *testing.T) {
	f := fixture.NewTLSFiles(t)
	b := startSharedPort(t, f, certificateLogin)
	w := dialSharedPort(t, b, f.Client(t, "alice"))
	if err := w.TryCreateTopic("by-certificate"); err != nil {
		t.Fatal(err)
	}
	w.Authenticate("bob", "other")
	if err := w.TryCreateTopic("by-bob"); !errors.Is(err, kerr.TopicAuthorizationFailed) {
		t.Errorf("bob has the certificate's permissions: %v", err)
	}
	w = dialSharedPort(t, b, f.Client(t, "alice"))
	w.Authenticate("bob", "wrong")
	if servesMetadata(w) {
		t.Error("a failed login falls back to the certificate")
	}
	for _, name := range []string{"", "no-rule-matches", "node"} {
		if servesMetadata(dialSharedPort(t, b, f.Client(t, name))) {
			t.Errorf("certificate %q skips SASL", name)
		}
		if resp := dialSharedPort(t, b, f.Client(t, name)).Authenticate("bob", "other"); resp.ErrorCode != 0 {
			t.Errorf("certificate %q prevents SASL: %+v", name, resp)
		}
	}
	foreign := f.Client(t, "")
	foreign.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		return &fixture.NewTLSFiles(t).Client(t, "alice").Certificates[0], nil
	}
	if servesMetadata(dialSharedPort(t, b, foreign)) {
		t.Error("a certificate of another authority skips SASL")
	}
	if servesMetadata(dialSharedPort(t, startSharedPort(t, f), f.Client(t, "alice"))) {
		t.Error("a certificate skips SASL by default")
	}
}

func TestProxyHeaderPrecedesTLSAndReachesTheAuditLog(t *testing.T) {
	f, path := fixture.NewTLSFiles(t), filepath.Join(t.TempDir(), "audit")
	b := startSharedPort(t, f, "listener.name.sasl_ssl.barnabas.proxy.protocol.networks=127.0.0.1", "barnabas.audit.log.file="+path,
		"barnabas.sasl.anonymous.enable=true", "barnabas.address.principals=10.0.0.1=User:alice;127.0.0.1=User:alice")
	for client, want := range map[string]error{"10.0.0.1": nil, "10.0.0.2": kerr.TopicAuthorizationFailed} {
		w := fixture.Dial(t, b)
		w.Conn.Write([]byte("PROXY TCP4 " + client + " 10.0.0.9 1 2\r\n"))
		w.Conn = tls.Client(w.Conn, f.Client(t, ""))
		if err := w.TryCreateTopic("by-" + client); !errors.Is(err, want) {
			t.Errorf("%s: %v", client, err)
		}
	}
	b.Stop()
	fixture.WantEvent(t, path, "the login", func(e audit.Event) bool { return e.Peer == "10.0.0.1" && e.Mechanism == "ADDRESS" })
	fixture.WantEvent(t, path, "the denial", func(e audit.Event) bool { return e.Peer == "10.0.0.2" && e.Outcome == audit.Denied })
}

package broker_test

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/brokertest"
)

// Other machines read metrics over TLS, with the password of a user that may describe the cluster.
func TestMetricsNeedALoginOnTheirListener(t *testing.T) {
	ca, err := tlsconf.NewDevCA("test CA", nil)
	if err != nil {
		t.Fatal(err)
	}
	pair, err := ca.Issue(tlsconf.DevCertificate{CommonName: "broker", Hosts: []string{"127.0.0.1"}, Server: true})
	if err != nil {
		t.Fatal(err)
	}
	keystore := filepath.Join(t.TempDir(), "broker.pem")
	if err := os.WriteFile(keystore, append(pair.Key, pair.Chain...), 0o600); err != nil {
		t.Fatal(err)
	}
	b := brokertest.Start(t, "listeners=SASL_PLAINTEXT://127.0.0.1:0", "security.inter.broker.protocol=SASL_PLAINTEXT",
		"sasl.enabled.mechanisms=PLAIN", "sasl.mechanism.inter.broker.protocol=PLAIN",
		`listener.name.sasl_plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_admin="secret" user_bob="other";`,
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:admin", "connection.failed.authentication.delay.ms=0",
		"barnabas.metrics.listener=HTTPS://127.0.0.1:0", "listener.name.metrics.ssl.keystore.type=PEM", "listener.name.metrics.ssl.keystore.location="+keystore)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca.Certificate())
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}
	defer client.CloseIdleConnections()
	for _, tt := range []struct {
		method, path, user, password string
		status                       int
		text                         string
	}{
		{"GET", "/metrics", "admin", "secret", 200, "barnabas_broker_ready 1"},
		{"GET", "/readyz", "admin", "secret", 200, "ok"},
		{"GET", "/livez", "admin", "secret", 200, "ok"},
		{"GET", "/debug/pprof/", "admin", "secret", 404, ""},
		{"POST", "/metrics", "admin", "secret", 405, "only GET"},
		{"GET", "/metrics", "bob", "other", 403, "Describe on the cluster"},
		{"GET", "/readyz", "bob", "other", 403, "Describe on the cluster"},
		{"GET", "/metrics", "admin", "wrong", 401, ""},
		{"GET", "/metrics", "", "", 401, ""},
	} {
		r, err := http.NewRequestWithContext(t.Context(), tt.method, "https://"+b.Address("METRICS")+tt.path, nil)
		if err != nil {
			t.Fatal(err)
		}
		if tt.user != "" {
			r.SetBasicAuth(tt.user, tt.password)
		}
		response, err := client.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		text, _ := io.ReadAll(response.Body)
		response.Body.Close()
		if response.StatusCode != tt.status || !strings.Contains(string(text), tt.text) {
			t.Errorf("%s %s as %q: status %d, want %d with %q: %.200s", tt.method, tt.path, tt.user, response.StatusCode, tt.status, tt.text, text)
		}
	}
}

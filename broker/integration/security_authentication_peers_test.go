//go:build peers

package integration

import (
	"crypto/tls"
	"os/exec"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"
)

func TestKcatLogsIn(t *testing.T) {
	tools.Need(t, "kcat")
	f := fixture.NewTLSFiles(t)
	pair := f.Issue(t, tlsconf.DevCertificate{CommonName: "alice", Client: true, Validity: time.Hour})
	key, chain := f.Write(t, "alice.key", pair.Key), f.Write(t, "alice.pem", pair.Chain)
	plaintext := brokertest.Start(t, fixture.SASLOptions("SASL_PLAINTEXT")...)
	encrypted := brokertest.Start(t, append(fixture.SASLOptions("SASL_SSL"), f.Options()...)...)
	mutual := brokertest.Start(t, fixture.SSLOptions(f, "required")...)
	for _, b := range []struct {
		broker *brokertest.Broker
		tls    *tls.Config
	}{{plaintext, nil}, {encrypted, f.Client(t, "")}} {
		var more []kgo.Opt
		if b.tls != nil {
			more = append(more, kgo.DialTLSConfig(b.tls))
		}
		fixture.SetSCRAM(t, fixture.SASLClient(t, b.broker, plain.Auth{User: "alice", Pass: "secret"}.AsMechanism(), more...), "alice", "sesame")
	}
	password := func(mechanism, password string) []string {
		return []string{"sasl.mechanisms=" + mechanism, "sasl.username=alice", "sasl.password=" + password}
	}
	ssl := []string{"ssl.ca.location=" + f.CAFile}
	for _, tt := range []struct {
		name     string
		broker   *brokertest.Broker
		protocol string
		options  []string
		ok       bool
	}{
		{"PLAIN", plaintext, "SASL_PLAINTEXT", password("PLAIN", "secret"), true},
		{"PLAIN, wrong", plaintext, "SASL_PLAINTEXT", password("PLAIN", "x"), false},
		{"SCRAM-SHA-256", plaintext, "SASL_PLAINTEXT", password("SCRAM-SHA-256", "sesame"), true},
		{"SCRAM-SHA-512", plaintext, "SASL_PLAINTEXT", password("SCRAM-SHA-512", "sesame"), true},
		{"PLAIN, TLS", encrypted, "SASL_SSL", append(password("PLAIN", "secret"), ssl...), true},
		{"SCRAM-SHA-512, TLS", encrypted, "SASL_SSL", append(password("SCRAM-SHA-512", "sesame"), ssl...), true},
		{"mutual TLS", mutual, "SSL", append([]string{"ssl.certificate.location=" + chain, "ssl.key.location=" + key}, ssl...), true},
		{"TLS without a certificate", mutual, "SSL", ssl, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			timeout := "15"
			if !tt.ok {
				timeout = "2" // it goes on trying until then
			}
			args := []string{"-L", "-b", tt.broker.Address(), "-m", timeout, "-X", "security.protocol=" + tt.protocol}
			for _, o := range tt.options {
				args = append(args, "-X", o)
			}
			out, err := exec.Command("kcat", args...).CombinedOutput()
			if (err == nil) != tt.ok {
				t.Fatalf("%v\n%s", err, out)
			}
		})
	}
}

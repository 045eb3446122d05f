package security

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/internal/config"
)

func TestClosedListenerNamesTheKeysAtFault(t *testing.T) {
	const prefix, jaas = "listener.name.sasl_ssl.", "plain.sasl.jaas.config"
	ca, err := tlsconf.NewDevCA("ca", nil)
	if err != nil {
		t.Fatal(err)
	}
	pair, err := ca.Issue(tlsconf.DevCertificate{CommonName: "node", Server: true})
	if err != nil {
		t.Fatal(err)
	}
	key, trusted := filepath.Join(t.TempDir(), "key"), filepath.Join(t.TempDir(), "ca")
	for path, content := range map[string][]byte{key: pair.Joined(), trusted: ca.Certificate()} {
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	users := func(password string) string { return plainLoginModule + ` required user_a="` + password + `";` }
	static, err := config.Load(config.Options{SecureListeners: true, Overrides: []string{"listeners=PLAINTEXT://:1,SASL_SSL://:2",
		"sasl.enabled.mechanisms=PLAIN", prefix + jaas + "=" + users("a"), "ssl.keystore.type=PEM", "ssl.truststore.type=PEM",
		"ssl.keystore.location=" + key, "ssl.truststore.location=" + trusted}})
	if err != nil {
		t.Fatal(err)
	}
	for want, faults := range map[string]map[string]string{
		jaas:                            {jaas: users("${env:PASSWORD}")},
		"ssl.truststore.password":       {"ssl.truststore.password": "${file:/a:b}"}, // PEM would load with any password
		"ssl.truststore.location":       {"ssl.truststore.location": "/missing"},
		jaas + " ssl.keystore.location": {jaas: "invalid", "ssl.keystore.location": "/missing"},
	} {
		dynamic := map[string]string{prefix + "ssl.client.auth": "required", prefix + "ssl.keystore.location": key,
			prefix + "ssl.truststore.location": trusted, prefix + jaas: users("b")}
		for name, value := range faults {
			dynamic[prefix+name] = value
		}
		c, _ := static.WithDynamic(dynamic, nil)
		m := New(Options{Config: c, Logger: slog.New(slog.DiscardHandler)})
		t.Cleanup(m.Close)
		_, err := m.Listen(t.Context(), c.Broker().Listeners[1])
		if len(m.ClosedListeners()) != 1 {
			t.Errorf("%s: the listener is not closed: %v", want, err)
		} else if got := strings.ReplaceAll(strings.Join(m.ClosedListeners()[0].AtFault, " "), prefix, ""); got != want {
			t.Errorf("at fault are %q, not %q", got, want)
		}
	}
}

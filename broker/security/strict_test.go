package security

import (
	"crypto/tls"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/internal/config"
)

func TestStrictOffersNoWeakCipherSuite(t *testing.T) {
	ca, err := tlsconf.NewDevCA("authority", nil)
	if err != nil {
		t.Fatal(err)
	}
	pair, err := ca.Issue(tlsconf.DevCertificate{CommonName: "broker", Hosts: []string{"localhost"}, Server: true})
	if err != nil {
		t.Fatal(err)
	}
	keystore := filepath.Join(t.TempDir(), "broker.pem")
	if err := os.WriteFile(keystore, pair.Joined(), 0o600); err != nil {
		t.Fatal(err)
	}
	c, err := config.Load(config.Options{SecureListeners: true, Overrides: []string{"security.profile=strict", "listeners=SASL_SSL://:9092",
		"security.inter.broker.protocol=SASL_SSL", "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"ssl.keystore.type=PEM", "ssl.keystore.location=" + keystore}})
	if err != nil {
		t.Fatal(err)
	}
	server, err := tlsconf.NewServer(tlsOptions(c, c.Broker().Listeners[0]))
	if err != nil {
		t.Fatal(err)
	}
	offered, _ := server.Config().GetConfigForClient(nil)
	isWeak := func(id uint16) bool { return strings.Contains(tls.CipherSuiteName(id), "_CBC_") }
	if len(offered.CipherSuites) == 0 || slices.ContainsFunc(offered.CipherSuites, isWeak) { // none means Go's default, which has CBC
		t.Errorf("the suites are %x", offered.CipherSuites)
	}
}

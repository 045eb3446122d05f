package security

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/internal/config"
)

func TestListenersWithOneTrustStoreWarnOnce(t *testing.T) {
	ca, err := tlsconf.NewDevCA("test CA", nil)
	if err != nil {
		t.Fatal(err)
	}
	pair, err := ca.Issue(tlsconf.DevCertificate{CommonName: "broker", Hosts: []string{"localhost"}, Server: true})
	if err != nil {
		t.Fatal(err)
	}
	block, _ := pem.Decode(ca.Certificate())
	certificate, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		t.Fatal(err)
	}
	// Its subject is no name.
	odd := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE",
		Bytes: bytes.Replace(block.Bytes, certificate.RawSubject, make([]byte, len(certificate.RawSubject)), 1)})
	dir := t.TempDir()
	for name, content := range map[string][]byte{"key.pem": pair.Joined(), "trust.pem": append(odd, ca.Certificate()...)} {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	c, err := config.Load(config.Options{SecureListeners: true, Overrides: []string{
		"listeners=ONE://127.0.0.1:0,TWO://127.0.0.1:0", "listener.security.protocol.map=ONE:SSL,TWO:SSL", "inter.broker.listener.name=ONE", "log.dirs=" + dir,
		"ssl.keystore.type=PEM", "ssl.keystore.location=" + filepath.Join(dir, "key.pem"),
		"ssl.truststore.type=PEM", "ssl.truststore.location=" + filepath.Join(dir, "trust.pem")}})
	if err != nil {
		t.Fatal(err)
	}
	var log bytes.Buffer
	m := New(Options{Config: c, Logger: slog.New(slog.NewTextHandler(&log, nil))})
	for _, l := range c.Broker().Listeners {
		if _, err := m.Listen(t.Context(), l); err != nil {
			t.Fatal(err)
		}
	}
	if strings.Count(log.String(), "cannot be read") != 1 {
		t.Errorf("the log is\n%s", log.String())
	}
}

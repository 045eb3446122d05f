//go:build peers

package tlsconf

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
)

func TestStoresOfTheDevCAAreReadByKeytoolAndOpenSSL(t *testing.T) {
	tools.Need(t, "keytool", "openssl")
	ca, err := NewDevCA("a CA", nil)
	if err != nil {
		t.Fatal(err)
	}
	pair, err := ca.Issue(DevCertificate{CommonName: "alice", Client: true})
	if err != nil {
		t.Fatal(err)
	}
	const plain = "changeit" // keytool's environment may not know the other letters
	keys, err := pair.PKCS12("alice", plain)
	if err != nil {
		t.Fatal(err)
	}
	trust, err := TruststorePKCS12(ca.Certificate(), "ca", plain)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	for name, data := range map[string][]byte{"keys.p12": keys, "trust.p12": trust, "alice.pem": pair.Joined(), "ca.pem": ca.Certificate()} {
		if err := os.WriteFile(filepath.Join(dir, name), data, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, tt := range []struct{ command, want string }{
		{"keytool -list -keystore keys.p12 -storepass changeit", "alice, "},
		{"keytool -list -keystore keys.p12 -storepass changeit", "PrivateKeyEntry"},
		{"keytool -list -keystore trust.p12 -storepass changeit", "trustedCertEntry"},
		{"keytool -printcert -file ca.pem", "CN=a CA"},
		{"openssl pkcs12 -in keys.p12 -passin pass:changeit -nodes", "BEGIN PRIVATE KEY"},
		{"openssl pkey -in alice.pem -noout -text", "256 bit"},
		{"openssl verify -CAfile ca.pem alice.pem", "alice.pem: OK"},
	} {
		words := strings.Fields(tt.command)
		cmd := exec.Command(words[0], words[1:]...)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), tt.want) {
			t.Errorf("%s: %v\n%s", tt.command, err, out)
		}
	}
}

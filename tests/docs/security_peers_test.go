//go:build peers

package docs_test

import (
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
	"github.com/barnabas-broker/barnabas/internal/testkit/walk"
)

// runBetween runs the commands of a page between two scripts of the test.
func runBetween(t *testing.T, w walk.Walk, prologue, epilogue string) {
	t.Helper()
	runOnFreePorts(t, walk.Join(walk.Step(prologue), w, walk.Step(epilogue)))
}

func TestRevocationListOfSecurityGuide(t *testing.T) {
	t.Parallel()
	tools.Need(t, "openssl")
	w := parse(t, "security.md", "crl")
	w.Want = append(w.Want, "certificate revoked")
	runBetween(t, w, "barnabas cert ca\nbarnabas cert client billing -b localhost:9093",
		"openssl verify -crl_check -CAfile certs/ca.pem -CRLfile certs/revoked.pem certs/billing.pem || true")
}

func TestChecksOfFIPSGuide(t *testing.T) {
	t.Parallel()
	runBetween(t, parse(t, "fips.md", ""),
		"printf 'log.dirs=data\\nlisteners=PLAINTEXT://localhost:9092\\nbarnabas.admin.listener=\\nenable.fips=true\\n' > server.properties", "")
}

// The tools ask for the passwords, so the test adds them as arguments.
func TestConversionsOfFIPSGuide(t *testing.T) {
	t.Parallel()
	tools.Need(t, "keytool", "openssl")
	runBetween(t, parse(t, "fips.md", "convert"), `
keytool -genkeypair -keyalg RSA -dname CN=localhost -storetype JKS -keystore old.jks -storepass a-long-password -keypass a-long-password
barnabas cert ca
openssl pkcs12 -export -legacy -in certs/ca.pem -inkey certs/ca-key.pem -out old.p12 -passout pass:a-long-password
keytool() { command keytool "$@" -srcstorepass a-long-password -deststorepass a-long-password; }
openssl() { command openssl "$@" -passin pass:a-long-password; }`,
		"test -s new.p12\ngrep 'BEGIN PRIVATE KEY' new.pem")
}

func TestSharedPortOfSecurityGuide(t *testing.T) {
	t.Parallel()
	tools.Need(t, "python3")
	runOnFreePorts(t, parse(t, "../../tests/docs/testdata/shared_port.txt", ""))
}

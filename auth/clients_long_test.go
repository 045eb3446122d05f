//go:build long

package auth_test

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

func TestJavaGetsIn(t *testing.T) {
	libs := peers.JarsFor(t, peers.Apache39)
	server := clientServer(t)
	security := "org.apache.kafka.common.security."
	var args []string
	for _, mechanism := range [][2]string{
		{"PLAIN", security + `plain.PlainLoginModule required username="alice" password="secret";`},
		{"SCRAM-SHA-256", security + `scram.ScramLoginModule required username="alice" password="secret";`},
		{"SCRAM-SHA-512", security + `scram.ScramLoginModule required username="alice" password="secret";`},
		{"OAUTHBEARER", security + `oauthbearer.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub="alice";`},
		{"SCRAM-SHA-512", security + `scram.ScramLoginModule required username="alice" password="wrong";`},
		{"PLAIN", security + `plain.PlainLoginModule required username="alice" password="wrong";`},
	} {
		args = append(args, mechanism[0], mechanism[1])
	}
	source, err := filepath.Abs("testdata/Login.java")
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("java", append([]string{"-Xshare:auto", "-XX:TieredStopAtLevel=1", "-cp", libs + "/*", source, server.Addr}, args...)...)
	cmd.Dir = t.TempDir()
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	want := []string{
		"PLAIN in", "SCRAM-SHA-256 in", "SCRAM-SHA-512 in", "OAUTHBEARER in",
		"SCRAM-SHA-512 Authentication failed during authentication due to invalid credentials with SASL mechanism SCRAM-SHA-512",
		"PLAIN Authentication failed: Invalid username or password",
	}
	if got := strings.TrimSpace(string(out)); got != strings.Join(want, "\n") {
		t.Fatalf("got\n%s\nwant\n%s\nrejected: %v", got, strings.Join(want, "\n"), server.Errors())
	}
}

//go:build peers

package broker_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/brokertest"
)

// If BARNABAS_KAFKA_LIBS names the directory with the jars of Apache Kafka 3.9, Apache's own tool creates, describes,
// renews and expires tokens, and its client logs in with one.
func TestApachesTokenToolAndClient(t *testing.T) {
	libs := os.Getenv("BARNABAS_KAFKA_LIBS")
	if libs == "" {
		t.Skip("BARNABAS_KAFKA_LIBS does not name a folder with Apache Kafka's jars")
	}
	b := brokertest.Start(t, saslOptions("SASL_PLAINTEXT", tokenKey)...)
	dir := t.TempDir()
	file := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	login := func(name, mechanism, jaas string) string {
		return file(name,
			"security.protocol=SASL_PLAINTEXT\nsasl.mechanism="+mechanism+"\nsasl.jaas.config="+jaas+"\ndefault.api.timeout.ms=20000\nrequest.timeout.ms=20000\n")
	}
	tool := func(class string, args ...string) string {
		t.Helper()
		command := exec.CommandContext(t.Context(), "java", append([]string{"-Xshare:auto", "-XX:TieredStopAtLevel=1", "-cp", libs + "/*", class,
			"--bootstrap-server", b.Address()}, args...)...)
		out, _ := command.CombinedOutput()
		return string(out)
	}
	const tokens, topics = "org.apache.kafka.tools.DelegationTokenCommand", "org.apache.kafka.tools.TopicCommand"
	alice := login("alice", "PLAIN", `org.apache.kafka.common.security.plain.PlainLoginModule required username="alice" password="secret";`)
	bob := login("bob", "PLAIN", `org.apache.kafka.common.security.plain.PlainLoginModule required username="bob" password="other";`)
	created := tool(tokens, "--command-config", alice,
		"--create", "--max-life-time-period", "-1", "--renewer-principal", "User:bob", "--owner-principal", "User:carol")
	row := regexp.MustCompile(`(?m)^(\S{22})\s+(\S{88})\s+User:carol\s+User:alice\s+\[User:bob\]`).FindStringSubmatch(created)
	if row == nil {
		t.Fatalf("created:\n%s", created)
	}
	id, hmac := row[1], row[2]
	for _, args := range [][]string{
		{"--command-config", bob, "--describe", "--owner-principal", "User:bob"}, // as a renewer
		{"--command-config", alice, "--describe", "--owner-principal", "User:carol"},
		{"--command-config", bob, "--renew", "--renew-time-period", "-1", "--hmac", hmac},
	} {
		out := tool(tokens, args...)
		if want := map[bool]string{true: id, false: "Completed renew"}[args[2] == "--describe"]; !strings.Contains(out, want) {
			t.Errorf("%q: no %q in\n%s", args, want, out)
		}
	}
	for _, mechanism := range []string{"SCRAM-SHA-256", "SCRAM-SHA-512"} {
		jaas := fmt.Sprintf(`org.apache.kafka.common.security.scram.ScramLoginModule required username="%s" password="%s" tokenauth="true";`, id, hmac)
		byToken := login("token", mechanism, jaas)
		// carol may do nothing: the error says that she has come in.
		if out := tool(topics, "--command-config", byToken, "--create", "--topic", "carols"); !strings.Contains(out, "Authorization failed") {
			t.Errorf("%s:\n%s", mechanism, out)
		}
		if out := tool(tokens, "--command-config", byToken,
			"--create", "--max-life-time-period", "-1"); !strings.Contains(out, "DelegationToken") || !strings.Contains(out, "not allowed") {
			t.Errorf("%s:\n%s", mechanism, out)
		}
	}
	if out := tool(tokens, "--command-config", bob, "--expire", "--expiry-time-period", "-1", "--hmac", hmac); !strings.Contains(out, "Completed expire") {
		t.Errorf("expire:\n%s", out)
	}
	if out := tool(topics, "--command-config", filepath.Join(dir, "token"), "--list"); !strings.Contains(out, "invalid credentials") {
		t.Errorf("after the end:\n%s", out)
	}
}

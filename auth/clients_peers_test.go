//go:build peers

package auth_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
)

func TestKcatGetsIn(t *testing.T) {
	tools.Need(t, "kcat")
	for _, tt := range []struct {
		name    string
		options []string
		ok      bool
	}{
		{"PLAIN", []string{"sasl.mechanisms=PLAIN", "sasl.username=alice", "sasl.password=secret"}, true},
		{"PLAIN, wrong password", []string{"sasl.mechanisms=PLAIN", "sasl.username=alice", "sasl.password=x"}, false},
		{"SCRAM-SHA-256", []string{"sasl.mechanisms=SCRAM-SHA-256", "sasl.username=alice", "sasl.password=secret"}, true},
		{"SCRAM-SHA-512", []string{"sasl.mechanisms=SCRAM-SHA-512", "sasl.username=alice", "sasl.password=secret"}, true},
		{"SCRAM-SHA-512, wrong password", []string{"sasl.mechanisms=SCRAM-SHA-512", "sasl.username=alice", "sasl.password=x"}, false},
		{"OAUTHBEARER", []string{"sasl.mechanisms=OAUTHBEARER", "enable.sasl.oauthbearer.unsecure.jwt=true", "sasl.oauthbearer.config=principal=alice"}, true},
		{"OAUTHBEARER, another",
			[]string{"sasl.mechanisms=OAUTHBEARER", "enable.sasl.oauthbearer.unsecure.jwt=true", "sasl.oauthbearer.config=principal=bob"}, false},
		{"PLAIN with handshake v0", []string{"sasl.mechanisms=PLAIN", "sasl.username=alice", "sasl.password=secret",
			"api.version.request=false", "broker.version.fallback=0.10.0.0"}, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			server := clientServer(t)
			timeout := "10"
			if !tt.ok {
				timeout = "2" // it goes on trying until then
			}
			args := []string{"-L", "-b", server.Addr, "-m", timeout, "-X", "security.protocol=SASL_PLAINTEXT"}
			for _, o := range tt.options {
				args = append(args, "-X", o)
			}
			out, err := exec.Command("kcat", args...).CombinedOutput()
			if (err == nil) != tt.ok || (len(server.Identities()) > 0) != tt.ok {
				t.Fatalf("%v\n%s\ngot in: %v, rejected: %v", err, out, server.Identities(), server.Errors())
			}
		})
	}
}

// With BARNABAS_KAFKA_LIBS, the folder of Apache Kafka's jars, Kafka's own client logs in.
func TestJavaGetsIn(t *testing.T) {
	libs := os.Getenv("BARNABAS_KAFKA_LIBS")
	if libs == "" {
		t.Skip("BARNABAS_KAFKA_LIBS does not name a folder with Apache Kafka's jars")
	}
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

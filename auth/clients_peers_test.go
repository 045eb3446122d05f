//go:build peers

package auth_test

import (
	"os/exec"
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

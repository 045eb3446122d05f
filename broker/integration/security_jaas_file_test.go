package integration

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// A JAAS file that is passed in KAFKA_OPTS, as to Apache's brokers. It has a section for one listener, a section for all
// others, and the test also sets a key for one mechanism, which takes precedence over both. The file has a byte order mark.
func TestAJAASFileHoldsTheUsersOfListeners(t *testing.T) {
	path := filepath.Join(t.TempDir(), "kafka_server_jaas.conf")
	err := os.WriteFile(path, []byte("\ufeff"+`
// users of all listeners
KafkaServer {
    org.apache.kafka.common.security.plain.PlainLoginModule required
    username="admin" password="admin-secret"
    user_alice="every\"where";
    org.apache.kafka.common.security.scram.ScramLoginModule required;
};
inside.KafkaServer {
    org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="inside";
};
Client { };
`), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	c, err := config.Load(config.Options{SecureListeners: true, Environ: []string{"KAFKA_OPTS=-Xmx1g -Djava.security.auth.login.config=" + path},
		Overrides: []string{"log.dirs=" + t.TempDir(), "barnabas.admin.listener=", "connection.failed.authentication.delay.ms=0",
			"listeners=INSIDE://127.0.0.1:0,OUTSIDE://127.0.0.1:0,KEYED://127.0.0.1:0", "inter.broker.listener.name=INSIDE",
			"listener.security.protocol.map=INSIDE:SASL_PLAINTEXT,OUTSIDE:SASL_PLAINTEXT,KEYED:SASL_PLAINTEXT",
			"sasl.mechanism.inter.broker.protocol=PLAIN", "sasl.enabled.mechanisms=PLAIN", "listener.name.outside.sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512",
			`listener.name.keyed.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="keyed";`}})
	if err != nil {
		t.Fatal(err)
	}
	s, err := node.Open(t.Context(), node.Options{Config: c})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close(context.Background())
	for listener, password := range map[string]string{"INSIDE": "inside", "OUTSIDE": `every"where`, "KEYED": "keyed"} {
		for _, tried := range []string{"inside", `every"where`, "keyed"} {
			client, err := kgo.NewClient(kgo.SeedBrokers(s.Broker().Addresses()[listener]), kgo.RequestRetries(0),
				kgo.SASL(plain.Auth{User: "alice", Pass: tried}.AsMechanism()))
			if err != nil {
				t.Fatal(err)
			}
			err = client.Ping(t.Context())
			client.Close()
			if (tried == password && err != nil) || (tried != password && !errors.Is(err, kerr.SaslAuthenticationFailed)) {
				t.Errorf("%s with %s: %v", listener, tried, err)
			}
		}
	}
}

// Compose files often enable more mechanisms than their JAAS file has modules.
func TestMechanismWithoutModuleInJAASFileHasNoUsers(t *testing.T) {
	logins := map[string]sasl.Mechanism{
		"plain.PlainLoginModule": plain.Auth{User: "alice", Pass: "secret"}.AsMechanism(),
		"scram.ScramLoginModule": scram.Auth{User: "alice", Pass: "secret"}.AsSha512Mechanism(),
	}
	for module := range logins {
		t.Run(module, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "jaas.conf")
			if err := os.WriteFile(path, []byte(`KafkaServer { org.apache.kafka.common.security.`+module+` required user_alice="secret"; };`), 0o600); err != nil {
				t.Fatal(err)
			}
			c, err := config.Load(config.Options{SecureListeners: true, Environ: []string{"KAFKA_OPTS=-Djava.security.auth.login.config=" + path},
				Overrides: []string{"log.dirs=" + t.TempDir(), "barnabas.admin.listener=", "connection.failed.authentication.delay.ms=0",
					"listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0", "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512",
					"barnabas.scram.users=SCRAM-SHA-512=[name=alice,password=secret]"}})
			if err != nil {
				t.Fatal(err)
			}
			s, err := node.Open(t.Context(), node.Options{Config: c})
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close(context.Background())
			for tried, login := range logins {
				client, err := kgo.NewClient(kgo.SeedBrokers(s.Broker().Addresses()["SASL_PLAINTEXT"]), kgo.RequestRetries(0), kgo.SASL(login))
				if err != nil {
					t.Fatal(err)
				}
				err = client.Ping(t.Context())
				client.Close()
				if (tried == module && err != nil) || (tried != module && !errors.Is(err, kerr.SaslAuthenticationFailed)) {
					t.Errorf("%s: %v", tried, err)
				}
			}
		})
	}
}

package auth_test

import (
	"context"
	"encoding/base64"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/auth/internal/authtest"
)

type noneTokens struct{}

// ValidateBearer reads the unsecured tokens that librdkafka and Java make for tests.
func (noneTokens) ValidateBearer(token string) (auth.BearerToken, error) {
	_, rest, _ := strings.Cut(token, ".")
	claims, _, _ := strings.Cut(rest, ".")
	text, err := base64.RawURLEncoding.DecodeString(claims)
	if err != nil || !strings.Contains(string(text), `"sub":"alice"`) {
		return auth.BearerToken{}, os.ErrPermission
	}
	return auth.BearerToken{Principal: "alice", ExpiresAt: time.Now().Add(time.Hour)}, nil
}

func clientServer(t *testing.T) *authtest.Server {
	t.Helper()
	mechanisms := []auth.Mechanism{
		auth.NewPlain(auth.NewPlainUsers(map[string]string{"user_alice": "secret"})),
		auth.NewOAuthBearer(noneTokens{}),
	}
	for _, h := range []auth.ScramHash{auth.ScramSHA256, auth.ScramSHA512} {
		credential := auth.DeriveScram(h, "secret", []byte("pepper and salt"), 4096)
		mechanisms = append(mechanisms, auth.NewScram(auth.ScramOptions{
			Hash: h, Credential: func(user string) (auth.ScramCredential, bool) { return credential, user == "alice" },
		}))
	}
	return authtest.Serve(t, &auth.GateOptions{Mechanisms: mechanisms})
}

func jwtNone() string {
	enc := base64.RawURLEncoding.EncodeToString
	return enc([]byte(`{"alg":"none"}`)) + "." + enc([]byte(`{"sub":"alice"}`)) + "."
}

func TestFranzGoGetsIn(t *testing.T) {
	for _, tt := range []struct {
		name      string
		mechanism sasl.Mechanism
		ok        bool
	}{
		{"PLAIN", plain.Auth{User: "alice", Pass: "secret"}.AsMechanism(), true},
		{"PLAIN, wrong password", plain.Auth{User: "alice", Pass: "x"}.AsMechanism(), false},
		{"SCRAM-SHA-256", scram.Auth{User: "alice", Pass: "secret"}.AsSha256Mechanism(), true},
		{"SCRAM-SHA-256, wrong password", scram.Auth{User: "alice", Pass: "x"}.AsSha256Mechanism(), false},
		{"SCRAM-SHA-512", scram.Auth{User: "alice", Pass: "secret"}.AsSha512Mechanism(), true},
		{"SCRAM-SHA-512, unknown user", scram.Auth{User: "bob", Pass: "secret"}.AsSha512Mechanism(), false},
		{"OAUTHBEARER", oauth.Auth{Token: jwtNone()}.AsMechanism(), true},
		{"OAUTHBEARER, bad token", oauth.Auth{Token: "x.y.z"}.AsMechanism(), false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			server := clientServer(t)
			c, err := kgo.NewClient(kgo.SeedBrokers(server.Addr), kgo.SASL(tt.mechanism), kgo.RequestRetries(0))
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			_, err = kmsg.NewPtrMetadataRequest().RequestWith(ctx, c)
			if (err == nil) != tt.ok || (len(server.Identities()) > 0) != tt.ok {
				t.Fatalf("%v; got in: %v, rejected: %v", err, server.Identities(), server.Errors())
			}
		})
	}
}

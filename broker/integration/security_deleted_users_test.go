package integration

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// askForMetadata sends a request on the client's connection, or on a new one if that has been closed.
func askForMetadata(ctx context.Context, c *kgo.Client) error {
	_, err := c.SeedBrokers()[0].Request(ctx, kmsg.NewPtrMetadataRequest())
	return err
}

func deleteSCRAM(t *testing.T, admin *kgo.Client, user string, mechanisms ...kadm.ScramMechanism) {
	t.Helper()
	for _, m := range mechanisms {
		done, err := kadm.NewClient(admin).AlterUserSCRAMs(t.Context(), []kadm.DeleteSCRAM{{User: user, Mechanism: m}}, nil)
		if err = errors.Join(err, done.Error()); err != nil {
			t.Fatal(err)
		}
	}
}

func TestAccessEndsWithTheCredential(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, fixture.SASLOptions("SASL_PLAINTEXT", fixture.TokenKey)...)
	alice := fixture.PlainClient(t, b, "alice", "secret")
	clients := map[string]*kgo.Client{"bob": fixture.PlainClient(t, b, "bob", "other")}
	for _, user := range []string{"deleted", "recreated", "changed", "halved"} {
		fixture.SetSCRAM(t, alice, user, "first")
		clients[user] = fixture.SASLClient(t, b, scram.Auth{User: user, Pass: "first"}.AsSha512Mechanism())
		token := fixture.CreateToken(t, clients[user], "", -1)
		clients["token of "+user] = tokenClient(t, b, token.TokenID, token.HMAC, true)
	}
	foreign := fixture.CreateToken(t, alice, "a user without a password", -1)
	clients["token from a scheduler"] = tokenClient(t, b, foreign.TokenID, foreign.HMAC, true)
	for name, c := range clients {
		if err := askForMetadata(t.Context(), c); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
	}

	fixture.SetSCRAM(t, alice, "changed", "second")
	deleteSCRAM(t, alice, "halved", kadm.ScramSha256)
	deleteSCRAM(t, alice, "recreated", kadm.ScramSha256, kadm.ScramSha512)
	fixture.SetSCRAM(t, alice, "recreated", "second")
	deleteSCRAM(t, alice, "deleted", kadm.ScramSha256, kadm.ScramSha512)
	late, err := kmsg.NewPtrCreateDelegationTokenRequest().RequestWith(t.Context(), clients["deleted"].SeedBrokers()[0])
	if err == nil && late.ErrorCode != int16(protocol.ErrDelegationTokenRequestNotAllowed) {
		t.Errorf("a deleted user asks for a token before its connection ends, and gets error %d", late.ErrorCode)
	}
	withoutBob := []kadm.AlterConfig{{Name: "listener.name.sasl_plaintext.plain.sasl.jaas.config",
		Value: new(strings.Replace(fixture.PlainLogin, ` user_bob="other"`, "", 1))}}
	altered, err := kadm.NewClient(alice).AlterBrokerConfigs(t.Context(), withoutBob, inspect.Node(b).NodeID())
	if err != nil || altered[0].Err != nil {
		t.Fatal(err, altered)
	}

	for _, name := range []string{"deleted", "token of deleted", "recreated", "token of recreated", "bob"} {
		testkit.Eventually(t, "the rejection of "+name, func() error {
			if err := askForMetadata(t.Context(), clients[name]); !errors.Is(err, kerr.SaslAuthenticationFailed) {
				return errors.Join(errors.New("it is not rejected"), err)
			}
			return nil
		}, testkit.Every(50*time.Millisecond))
		delete(clients, name)
	}
	for name, c := range clients {
		if err := askForMetadata(t.Context(), c); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	if left := inspect.Node(b).Broker().Image().TokensOfUsers("deleted", "recreated"); len(left) > 0 {
		t.Errorf("%d tokens of deleted users are left", len(left))
	}
}

// The owner of this token was deleted while no broker ran, for example by a tool that writes to ZooKeeper.
func TestTokenIsRejectedWhileItsOwnerCannotLogIn(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, fixture.SASLOptions("SASL_PLAINTEXT", fixture.TokenKey)...)
	served, end := inspect.Node(b).Broker(), time.Now().Add(time.Hour).UnixMilli()
	token := metadata.DelegationToken{ID: "left", Owner: "User:carl", Requester: "User:carl", ExpiryTimestampMs: end, MaxTimestampMs: end}
	if err := served.Metadata.CreateDelegationToken(t.Context(), token); err != nil {
		t.Fatal(err)
	}
	logIn := func() error {
		return askForMetadata(t.Context(), tokenClient(t, b, token.ID, served.Parts().Security.Tokens().HMAC(token.ID), true))
	}
	if err := logIn(); !errors.Is(err, kerr.SaslAuthenticationFailed) {
		t.Errorf("without a credential of the owner: %v", err)
	}
	fixture.SetSCRAM(t, fixture.PlainClient(t, b, "alice", "secret"), "carl", "first")
	if err := logIn(); err != nil {
		t.Errorf("with a credential of the owner: %v", err)
	}
}

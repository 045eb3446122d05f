package integration

import (
	"encoding/base64"
	"errors"
	"path/filepath"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

func TestSuperUserExpiresATokenWithoutItsSecret(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	b, _ := fixture.StartWithACLs(t, fixture.TokenKey, "barnabas.audit.log.file="+path, "barnabas.delegation.token.hide.hmac=true")
	alice := fixture.SASLClient(t, b, plain.Auth{User: "alice", Pass: "secret"}.AsMechanism(), adminapi.ClientOption())
	stolen, own := fixture.CreateToken(t, fixture.PlainClient(t, b, "bob", "other"), "", -1), fixture.CreateToken(t, alice, "", -1)
	fixture.CreateToken(t, alice, "carol", -1, "bob")
	wantTokens := func(user string, want int) {
		t.Helper()
		if tokens, err := adminapi.UserTokens.All(t.Context(), alice, adminapi.User{Name: user}); err != nil || len(tokens) != want {
			t.Errorf("%s has the tokens %+v (%v), want %d", user, tokens, err, want)
		}
	}
	wantTokens("alice", 2)
	wantTokens("bob", 1)

	expire := func(c *kgo.Client, want error) {
		t.Helper()
		if _, err := adminapi.ExpireToken.Call(t.Context(), c, adminapi.TokenID{ID: stolen.TokenID}); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
	byToken := scram.Auth{User: own.TokenID, Pass: base64.StdEncoding.EncodeToString(own.HMAC), IsToken: true}
	expire(fixture.SASLClient(t, b, byToken.AsSha256Mechanism(), adminapi.ClientOption()), kerr.DelegationTokenRequestNotAllowed)
	expire(alice, nil)
	expire(alice, kerr.DelegationTokenNotFound)
	wantTokens("bob", 0)
	b.Advance(25 * time.Hour)
	wantTokens("alice", 0)
	b.Stop()
	fixture.WantEvent(t, path, "the removal", func(e audit.Event) bool {
		isAboutToken := len(e.Changes) == 1 && e.Changes[0].Resource == "DelegationToken:"+stolen.TokenID
		return isAboutToken && e.Principal == "User:alice" && e.Outcome == audit.Succeeded
	})
}

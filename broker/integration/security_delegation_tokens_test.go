package integration

import (
	"encoding/base64"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

func tokenClient(t *testing.T, b *brokertest.Broker, id string, hmac []byte, sha512 bool) *kgo.Client {
	login := scram.Auth{User: id, Pass: base64.StdEncoding.EncodeToString(hmac), IsToken: true}
	if sha512 {
		return fixture.SASLClient(t, b, login.AsSha512Mechanism())
	}
	return fixture.SASLClient(t, b, login.AsSha256Mechanism())
}

func TestATokenLogsInAsItsOwner(t *testing.T) {
	dir := t.TempDir()
	b := brokertest.Start(t, fixture.SASLOptions("SASL_PLAINTEXT", fixture.TokenKey, "barnabas.audit.log.file="+filepath.Join(dir, "audit"))...)
	alice, bob := fixture.PlainClient(t, b, "alice", "secret"), fixture.PlainClient(t, b, "bob", "other")
	token := fixture.CreateToken(t, alice, "", -1, "bob")
	if token.ErrorCode != 0 || token.PrincipalName != "alice" || token.TokenRequesterPrincipalName != "alice" || len(token.HMAC) != 64 ||
		token.ExpiryTimestamp != token.IssueTimestamp+86400000 || token.MaxTimestamp != token.IssueTimestamp+604800000 {
		t.Fatalf("%+v", token)
	}
	for _, sha512 := range []bool{false, true} {
		byToken := tokenClient(t, b, token.TokenID, token.HMAC, sha512)
		if err := fixture.TryCreateTopic(t, byToken, "by-token-"+map[bool]string{false: "256", true: "512"}[sha512]); err != nil {
			t.Fatal(err) // alice is a super user
		}
		// A client that authenticated with a token may not create or change tokens.
		if got := fixture.CreateToken(t, byToken, "", -1); got.ErrorCode != int16(protocol.ErrDelegationTokenRequestNotAllowed) || got.MaxTimestamp != -1 {
			t.Errorf("%+v", got)
		}
		if at, code := fixture.RenewToken(t, byToken, token.HMAC, -1); code != protocol.ErrDelegationTokenRequestNotAllowed || at != -1 {
			t.Errorf("%d %v", at, code)
		}
		if at, code := fixture.ExpireToken(t, byToken, token.HMAC, -1); code != protocol.ErrDelegationTokenRequestNotAllowed || at != -1 {
			t.Errorf("%d %v", at, code)
		}
	}
	wrong := append([]byte(nil), token.HMAC...)
	wrong[0] ^= 1
	for _, c := range []*kgo.Client{tokenClient(t, b, token.TokenID, wrong, true), tokenClient(t, b, "no-such-token", token.HMAC, true),
		fixture.SASLClient(t, b, scram.Auth{User: token.TokenID, Pass: base64.StdEncoding.EncodeToString(token.HMAC)}.AsSha512Mechanism())} {
		if err := fixture.TryCreateTopic(t, c, "by-nobody"); !errors.Is(err, kerr.SaslAuthenticationFailed) {
			t.Errorf("got %v", err)
		}
	}

	// A renewal lasts for the shorter of the requested and the configured time, and never beyond the maximum lifetime.
	if at, code := fixture.RenewToken(t, bob, token.HMAC, 3600000); code != protocol.None ||
		at < token.IssueTimestamp+3600000 || at > token.IssueTimestamp+3700000 {
		t.Errorf("%d %v", at, code)
	}
	if at, code := fixture.RenewToken(t, alice, token.HMAC, 1<<60); code != protocol.None || at < token.ExpiryTimestamp || at > token.ExpiryTimestamp+100000 {
		t.Errorf("%d %v", at, code)
	}
	if _, code := fixture.RenewToken(t, alice, wrong, -1); code != protocol.ErrDelegationTokenNotFound {
		t.Errorf("%v", code)
	}
	if at, code := fixture.ExpireToken(t, bob, token.HMAC, 1<<62); code != protocol.None || at != token.MaxTimestamp {
		t.Errorf("%d %v", at, code)
	}

	// Expiring a token closes the connections that authenticated with it.
	byToken := tokenClient(t, b, token.TokenID, token.HMAC, true)
	if err := fixture.TryCreateTopic(t, byToken, "before-the-end"); err != nil {
		t.Fatal(err)
	}
	if _, code := fixture.ExpireToken(t, alice, token.HMAC, -1); code != protocol.None {
		t.Fatal(code)
	}
	if err := fixture.TryCreateTopic(t, byToken, "after-the-end"); err == nil {
		t.Error("a token that is no more can be used")
	}
	if _, code := fixture.ExpireToken(t, alice, token.HMAC, -1); code != protocol.ErrDelegationTokenNotFound {
		t.Errorf("%v", code)
	}
	b.Stop()
	text, err := os.ReadFile(filepath.Join(dir, "audit"))
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"create for oneself, max.lifetime.ms=-1", "renew for 3600000 ms", "expire in -1 ms"} {
		if !strings.Contains(string(text), want) {
			t.Errorf("the audit record has no %q", want)
		}
	}
	if strings.Contains(string(text), base64.StdEncoding.EncodeToString(token.HMAC)) {
		t.Error("the audit record holds an HMAC")
	}
}

func TestATokenThatHasExpiredIsRejectedAndSwept(t *testing.T) {
	b := brokertest.Start(t, fixture.SASLOptions("SASL_PLAINTEXT", fixture.TokenKey)...)
	alice := fixture.PlainClient(t, b, "alice", "secret")
	token := fixture.CreateToken(t, alice, "", -1)
	store := inspect.Store(b)
	if err := store.SetDelegationTokenExpiry(t.Context(), token.TokenID, time.Now().Add(-time.Second).UnixMilli()); err != nil {
		t.Fatal(err)
	}
	if err := fixture.TryCreateTopic(t, tokenClient(t, b, token.TokenID, token.HMAC, false), "too-late"); !errors.Is(err, kerr.SaslAuthenticationFailed) {
		t.Errorf("got %v", err)
	}
	if at, code := fixture.RenewToken(t, alice, token.HMAC, -1); code != protocol.ErrDelegationTokenExpired || at != 0 {
		t.Errorf("%d %v", at, code)
	}
	if at, code := fixture.ExpireToken(t, alice, token.HMAC, 1000); code != protocol.ErrDelegationTokenExpired || at != 0 {
		t.Errorf("%d %v", at, code)
	}
	kept := fixture.CreateToken(t, alice, "", 1000000)
	inspect.Broker(b).Parts().Security.RemoveExpiredTokens(t.Context(), time.Now())
	if store.Image().DelegationToken(token.TokenID) != nil || store.Image().DelegationToken(kept.TokenID) == nil {
		t.Error("the sweep took the wrong one")
	}
	if _, code := fixture.RenewToken(t, alice, token.HMAC, -1); code != protocol.ErrDelegationTokenNotFound {
		t.Errorf("%v", code)
	}
}

// A session ends at the expiry time that its token had at login, even if the token was renewed since.
func TestASessionByTokenLastsAsLongAsTheTokenDid(t *testing.T) {
	b := brokertest.Start(t, fixture.SASLOptions("SASL_PLAINTEXT", fixture.TokenKey)...)
	token := fixture.CreateToken(t, fixture.PlainClient(t, b, "alice", "secret"), "", 600000)
	w := fixture.Dial(t, b)
	handshake := kmsg.NewPtrSASLHandshakeRequest()
	handshake.SetVersion(1)
	handshake.Mechanism = "SCRAM-SHA-256"
	w.Call(handshake)
	session, next, err := scram.Auth{User: token.TokenID, Pass: base64.StdEncoding.EncodeToString(token.HMAC), IsToken: true}.
		AsSha256Mechanism().Authenticate(t.Context(), "")
	for done := false; err == nil && !done; {
		req := kmsg.NewPtrSASLAuthenticateRequest()
		req.SetVersion(2)
		req.SASLAuthBytes = next
		resp := w.Call(req).(*kmsg.SASLAuthenticateResponse)
		if resp.ErrorCode != 0 {
			t.Fatalf("%+v", resp)
		}
		if resp.SessionLifetimeMillis > 600000 || (len(resp.SASLAuthBytes) < 60 && resp.SessionLifetimeMillis < 500000) {
			t.Errorf("the session lasts %d ms", resp.SessionLifetimeMillis)
		}
		done, next, err = session.Challenge(resp.SASLAuthBytes)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestTokensOfOthersNeedACLs(t *testing.T) {
	b := brokertest.Start(t, fixture.SASLOptions("SASL_PLAINTEXT", fixture.TokenKey)...)
	alice, bob := fixture.PlainClient(t, b, "alice", "secret"), fixture.PlainClient(t, b, "bob", "other")
	if got := fixture.CreateToken(t, bob, "carol", -1); got.ErrorCode != int16(protocol.ErrDelegationTokenAuthorizationFailed) ||
		got.PrincipalName != "carol" || got.TokenRequesterPrincipalName != "bob" || got.IssueTimestamp != -1 {
		t.Errorf("%+v", got)
	}
	allow := func(kind acl.ResourceType, name string, operation acl.Operation) {
		t.Helper()
		errs, err := inspect.Store(b).CreateACLs(t.Context(), []metadata.ACL{{ResourceType: kind, ResourceName: name, PatternType: 3,
			Principal: "User:bob", Host: "*", Operation: operation, Permission: 3}})
		if err != nil || errs[0] != nil {
			t.Fatal(err, errs)
		}
	}
	const user, delegationToken, describe, create, describeThem = 7, 6, 8, 13, 14
	allow(user, "User:carol", create)
	carols := fixture.CreateToken(t, bob, "carol", -1, "dave")
	if carols.ErrorCode != 0 || carols.PrincipalName != "carol" || carols.TokenRequesterPrincipalName != "bob" {
		t.Fatalf("%+v", carols)
	}
	alices, bobs := fixture.CreateToken(t, alice, "", -1), fixture.CreateToken(t, bob, "", -1)
	sees := func(c *kgo.Client, owners []string, want ...string) {
		t.Helper()
		found := fixture.DescribeTokens(t, c, owners)
		if len(found) != len(want) {
			t.Errorf("%d tokens, want %d", len(found), len(want))
		}
		for _, id := range want {
			if _, ok := found[id]; !ok {
				t.Errorf("%s is not there", id)
			}
		}
	}
	// The requester is neither owner nor renewer.
	if _, code := fixture.RenewToken(t, bob, carols.HMAC, -1); code != protocol.ErrDelegationTokenOwnerMismatch {
		t.Errorf("%v", code)
	}
	if _, code := fixture.ExpireToken(t, bob, carols.HMAC, -1); code != protocol.ErrDelegationTokenOwnerMismatch {
		t.Errorf("%v", code)
	}
	sees(bob, nil, bobs.TokenID, carols.TokenID) // he asked for it
	sees(bob, []string{})
	sees(bob, []string{"carol"}, carols.TokenID)
	frank := fixture.CreateToken(t, alice, "frank", -1)
	sees(bob, []string{"frank"})
	sees(alice, nil, alices.TokenID, bobs.TokenID, carols.TokenID, frank.TokenID) // a super user
	sees(alice, []string{"dave"}, carols.TokenID)                                 // a renewer counts as one
	allow(user, "User:frank", describeThem)
	sees(bob, nil, bobs.TokenID, carols.TokenID, frank.TokenID)
	allow(delegationToken, alices.TokenID, describe)
	sees(bob, nil, bobs.TokenID, carols.TokenID, frank.TokenID, alices.TokenID)
	sees(bob, []string{"carol"}, carols.TokenID)
	d := fixture.DescribeTokens(t, bob, nil)[carols.TokenID]
	if d.PrincipalName != "carol" || d.TokenRequesterPrincipalName != "bob" || len(d.Renewers) != 1 || d.Renewers[0].PrincipalName != "dave" ||
		string(d.HMAC) != string(carols.HMAC) || d.MaxTimestamp != carols.MaxTimestamp {
		t.Errorf("%+v", d)
	}

	group := kmsg.NewPtrCreateDelegationTokenRequest()
	renewer := kmsg.NewCreateDelegationTokenRequestRenewer()
	renewer.PrincipalType, renewer.PrincipalName = "Group", "g"
	group.Renewers = append(group.Renewers, renewer)
	if got := fixture.Call[*kmsg.CreateDelegationTokenResponse](t, alice, group); got.ErrorCode != int16(protocol.ErrInvalidPrincipalType) {
		t.Errorf("%+v", got)
	}
}

// In a dry run of the ACLs, DescribeDelegationToken lists the tokens of other principals, and the audit log records the
// denial. The response leaves out the HMACs of these tokens: with them, a client could still log in as their owners after
// the dry run.
func TestDryRunHidesTokenSecrets(t *testing.T) {
	record := filepath.Join(t.TempDir(), "audit")
	b := brokertest.Start(t, fixture.SASLOptions("SASL_PLAINTEXT", fixture.TokenKey, "barnabas.acl.dry.run=true", "barnabas.audit.log.file="+record)...)
	alice, bob := fixture.PlainClient(t, b, "alice", "secret"), fixture.PlainClient(t, b, "bob", "other")
	alices, bobs := fixture.CreateToken(t, alice, "", -1), fixture.CreateToken(t, bob, "", -1)
	found := fixture.DescribeTokens(t, bob, nil)
	if len(found) != 2 || len(found[alices.TokenID].HMAC) != 0 || string(found[bobs.TokenID].HMAC) != string(bobs.HMAC) {
		t.Errorf("bob sees %+v", found)
	}
	lines, err := os.ReadFile(record)
	if err != nil {
		t.Fatal(err)
	}
	var denied int
	for line := range strings.Lines(string(lines)) {
		if strings.Contains(line, alices.TokenID) && strings.Contains(line, `"dryRun":true`) && strings.Contains(line, `"grant":`) {
			denied++
		}
	}
	if denied != 1 {
		t.Errorf("%d denials on record, want 1: %s", denied, lines)
	}
	errs, err := inspect.Store(b).CreateACLs(t.Context(), []metadata.ACL{{ResourceType: 7, ResourceName: "User:alice", PatternType: 3,
		Principal: "User:bob", Host: "*", Operation: 14, Permission: 3}})
	if err != nil || errs[0] != nil {
		t.Fatal(err, errs)
	}
	if d := fixture.DescribeTokens(t, bob, nil)[alices.TokenID]; string(d.HMAC) != string(alices.HMAC) {
		t.Errorf("with an ACL bob sees %+v", d)
	}
}

func TestTokensOutliveTheBroker(t *testing.T) {
	b := brokertest.Start(t, fixture.SASLOptions("SASL_PLAINTEXT", fixture.TokenKey, "barnabas.delegation.token.hide.hmac=true")...)
	token := fixture.CreateToken(t, fixture.PlainClient(t, b, "bob", "other"), "", -1)
	b.Restart()
	if err := fixture.TryCreateTopic(t, tokenClient(t, b, token.TokenID, token.HMAC, true), "restarted"); !errors.Is(err, kerr.TopicAuthorizationFailed) {
		t.Errorf("got %v", err)
	}
	bob, alice := fixture.PlainClient(t, b, "bob", "other"), fixture.PlainClient(t, b, "alice", "secret")
	if _, code := fixture.RenewToken(t, bob, token.HMAC, -1); code != protocol.None {
		t.Errorf("%v", code)
	}
	if d := fixture.DescribeTokens(t, bob, nil)[token.TokenID]; len(d.HMAC) != 64 {
		t.Errorf("%+v", d)
	}
	if d, ok := fixture.DescribeTokens(t, alice, nil)[token.TokenID]; !ok || len(d.HMAC) != 0 {
		t.Errorf("%+v", d)
	}
}

func TestWithoutASecretKeyThereAreNoTokens(t *testing.T) {
	b := brokertest.Start(t, fixture.SASLOptions("SASL_PLAINTEXT")...)
	alice := fixture.PlainClient(t, b, "alice", "secret")
	if got := fixture.CreateToken(t, alice, "", -1); got.ErrorCode != int16(protocol.ErrDelegationTokenAuthDisabled) ||
		got.MaxTimestamp != 0 || got.PrincipalName != "alice" {
		t.Errorf("%+v", got)
	}
	if at, code := fixture.RenewToken(t, alice, []byte("x"), -1); code != protocol.ErrDelegationTokenAuthDisabled || at != 0 {
		t.Errorf("%d %v", at, code)
	}
	if at, code := fixture.ExpireToken(t, alice, []byte("x"), -1); code != protocol.ErrDelegationTokenAuthDisabled || at != 0 {
		t.Errorf("%d %v", at, code)
	}
	req := kmsg.NewPtrDescribeDelegationTokenRequest()
	if got := fixture.Call[*kmsg.DescribeDelegationTokenResponse](t, alice, req); got.ErrorCode != int16(protocol.ErrDelegationTokenAuthDisabled) {
		t.Errorf("%+v", got)
	}
	if err := fixture.TryCreateTopic(t, tokenClient(t, b, "some-id", []byte("x"), true), "by-nobody"); !errors.Is(err, kerr.SaslAuthenticationFailed) {
		t.Errorf("got %v", err)
	}
}

func TestTheOldNameOfTheSecretKeyServes(t *testing.T) {
	b := brokertest.Start(t, fixture.SASLOptions("SASL_PLAINTEXT", "delegation.token.master.key=old")...)
	if got := fixture.CreateToken(t, fixture.PlainClient(t, b, "alice", "secret"), "", -1); got.ErrorCode != 0 {
		t.Errorf("%+v", got)
	}
}

// If a token is removed between the two messages of a login, the login fails.
func TestLoginFailsIfTokenIsRemovedDuringIt(t *testing.T) {
	b := brokertest.Start(t, fixture.SASLOptions("SASL_PLAINTEXT", fixture.TokenKey)...)
	alice := fixture.PlainClient(t, b, "alice", "secret")
	made := fixture.CreateToken(t, alice, "", -1)
	w := fixture.Dial(t, b)
	w.Call(fixture.Handshake("SCRAM-SHA-256", 1))
	session, first, err := scram.Auth{User: made.TokenID, Pass: base64.StdEncoding.EncodeToString(made.HMAC), IsToken: true}.
		AsSha256Mechanism().Authenticate(t.Context(), "")
	if err != nil {
		t.Fatal(err)
	}
	step := kmsg.NewPtrSASLAuthenticateRequest()
	step.SetVersion(2)
	step.SASLAuthBytes = first
	_, final, err := session.Challenge(w.Call(step).(*kmsg.SASLAuthenticateResponse).SASLAuthBytes)
	if err != nil {
		t.Fatal(err)
	}
	if _, code := fixture.ExpireToken(t, alice, made.HMAC, -1); code != protocol.None {
		t.Fatal(code)
	}
	step.SASLAuthBytes = final
	w.Send(step)
	if _, _, err := w.Receive(); err == nil {
		t.Errorf("logged in; a topic: %v", w.TryCreateTopic("by-a-token-that-is-gone"))
	}
}

func TestDelegationTokensOfOneUserAreBounded(t *testing.T) {
	b := brokertest.Start(t, fixture.SASLOptions("SASL_PLAINTEXT", fixture.TokenKey)...)
	bob, alice := fixture.PlainClient(t, b, "bob", "other"), fixture.PlainClient(t, b, "alice", "secret")
	renewer := strings.Repeat("r", 1000)
	renewers := func(n int) []string { return slices.Repeat([]string{renewer}, n) }
	if resp := fixture.CreateToken(t, bob, "", 0, renewers(100)...); resp.ErrorCode != int16(protocol.ErrPolicyViolation) {
		t.Errorf("a token of 100 KB: %v", protocol.ErrorCode(resp.ErrorCode))
	}
	made := 0
	for ; made < 100; made++ {
		resp := fixture.CreateToken(t, bob, "", 0, renewers(60)...)
		if resp.ErrorCode == int16(protocol.ErrPolicyViolation) {
			break
		}
		if resp.ErrorCode != 0 {
			t.Fatal(protocol.ErrorCode(resp.ErrorCode))
		}
	}
	if made < 50 || made == 100 {
		t.Errorf("%d tokens of 60 KB are made, want about 70", made)
	}
	if resp := fixture.CreateToken(t, alice, "", 0); resp.ErrorCode != 0 {
		t.Errorf("another user's token: %v", protocol.ErrorCode(resp.ErrorCode))
	}
}

//go:build long

package integration

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"
)

// tokenScript sends every kind of token request that can be rejected, in every version. It returns the responses, with times
// relative to the creation of the token.
func tokenScript(t *testing.T, address string) []string {
	client := func(user, password string) *kgo.Client {
		c, err := kgo.NewClient(kgo.SeedBrokers(address), kgo.RequestRetries(0), kgo.SASL(plain.Auth{User: user, Pass: password}.AsMechanism()))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(c.Close)
		return c
	}
	s := &tokenSession{t: t, alice: client("alice", "secret"), bob: client("bob", "other")}
	s.createTokens()
	s.renewAndExpireTokens()
	s.describeTokens()
	expire := kmsg.NewPtrExpireDelegationTokenRequest()
	expire.HMAC, expire.ExpiryPeriodMillis = s.renewable.HMAC, -1
	e := s.request(s.bob, 2, expire).(*kmsg.ExpireDelegationTokenResponse)
	s.record("expire: %d, %d", e.ErrorCode, s.hoursSinceIssue(e.ExpiryTimestamp))
	return s.responses
}

// tokenSession is the state of one run of tokenScript.
type tokenSession struct {
	t          *testing.T
	alice, bob *kgo.Client
	renewable  *kmsg.CreateDelegationTokenResponse // alice's token, which bob may renew
	carols     *kmsg.CreateDelegationTokenResponse // the token that alice has created for carol
	responses  []string
}

func (s *tokenSession) record(format string, args ...any) {
	s.responses = append(s.responses, fmt.Sprintf(format, args...))
}

// request sends req in the given version, whichever version the client would choose.
func (s *tokenSession) request(c *kgo.Client, version int16, req kmsg.Request) kmsg.Response {
	t := s.t
	t.Helper()
	req.SetVersion(version)
	resp, err := c.Broker(1).Request(t.Context(), &pinned{req, version})
	if err != nil {
		t.Fatal(err)
	}
	return resp
}

// hoursSinceIssue rounds to hours, so that the speed of the machine does not matter.
func (s *tokenSession) hoursSinceIssue(at int64) int64 {
	if at < 1e9 {
		return at
	}
	return (at - s.renewable.IssueTimestamp + 60000) / 3600000
}

func (s *tokenSession) create(c *kgo.Client, version int16, change func(*kmsg.CreateDelegationTokenRequest)) *kmsg.CreateDelegationTokenResponse {
	req := kmsg.NewPtrCreateDelegationTokenRequest()
	req.MaxLifetimeMillis = -1
	if change != nil {
		change(req)
	}
	r := s.request(c, version, req).(*kmsg.CreateDelegationTokenResponse)
	begun, expiry, lifetime := r.IssueTimestamp > 0, r.ExpiryTimestamp-r.IssueTimestamp, r.MaxTimestamp-r.IssueTimestamp
	if !begun {
		expiry, lifetime = r.ExpiryTimestamp, r.MaxTimestamp
	}
	s.record("create v%d: %d, %s:%s by %s:%s, begun %v, %d, %d, %d, %d", version, r.ErrorCode, r.PrincipalType, r.PrincipalName,
		r.TokenRequesterPrincipalType, r.TokenRequesterPrincipalName, begun, expiry, lifetime, len(r.TokenID), len(r.HMAC))
	return r
}

func (s *tokenSession) createTokens() {
	user := "User"
	ptr := func(s string) *string { return &s }
	renewer := func(kind, name string) func(*kmsg.CreateDelegationTokenRequest) {
		return func(req *kmsg.CreateDelegationTokenRequest) {
			r := kmsg.NewCreateDelegationTokenRequestRenewer()
			r.PrincipalType, r.PrincipalName = kind, name
			req.Renewers = append(req.Renewers, r)
		}
	}
	for version := int16(1); version <= 3; version++ {
		s.renewable = s.create(s.alice, version, renewer("User", "bob"))
		s.create(s.alice, version, renewer("Group", "bob"))
	}
	for _, lifetime := range []int64{0, -5, 1, 1000, 86400000, 86400001, 604800000, 604800001, 1 << 62} {
		s.create(s.alice, 3, func(req *kmsg.CreateDelegationTokenRequest) { req.MaxLifetimeMillis = lifetime })
	}
	for _, owner := range []string{"carol", "", "bob"} {
		s.create(s.bob, 3, func(req *kmsg.CreateDelegationTokenRequest) {
			req.OwnerPrincipalType, req.OwnerPrincipalName = &user, &owner
		})
	}
	s.create(s.bob, 3, func(req *kmsg.CreateDelegationTokenRequest) {
		req.OwnerPrincipalType, req.OwnerPrincipalName = ptr("Group"), ptr("carol")
		renewer("Group", "x")(req)
	})
	s.carols = s.create(s.alice, 3, func(req *kmsg.CreateDelegationTokenRequest) {
		req.OwnerPrincipalType, req.OwnerPrincipalName = &user, ptr("carol")
	})
	s.create(s.alice, 3, func(req *kmsg.CreateDelegationTokenRequest) {
		req.OwnerPrincipalType, req.OwnerPrincipalName = ptr("Group"), ptr("carol")
	})

	testkit.Eventually(s.t, "the new token to reach the broker", func() bool {
		renew := kmsg.NewPtrRenewDelegationTokenRequest()
		renew.HMAC = s.carols.HMAC
		return s.request(s.alice, 2, renew).(*kmsg.RenewDelegationTokenResponse).ErrorCode != int16(protocol.ErrDelegationTokenNotFound)
	}, testkit.Every(500*time.Millisecond))
}

func (s *tokenSession) renewAndExpireTokens() {
	for version := int16(1); version <= 2; version++ {
		for _, c := range []*kgo.Client{s.alice, s.bob} {
			for _, period := range []int64{-1, 0, 7200000, 1 << 61} {
				for _, mac := range [][]byte{s.renewable.HMAC, s.carols.HMAC, []byte("no such token"), {}} {
					renew := kmsg.NewPtrRenewDelegationTokenRequest()
					renew.HMAC, renew.RenewTimeMillis = mac, period
					r := s.request(c, version, renew).(*kmsg.RenewDelegationTokenResponse)
					s.record("renew v%d for %d: %d, %d", version, period, r.ErrorCode, s.hoursSinceIssue(r.ExpiryTimestamp))
					if period < 1 {
						continue
					}
					expire := kmsg.NewPtrExpireDelegationTokenRequest()
					expire.HMAC, expire.ExpiryPeriodMillis = mac, period
					e := s.request(c, version, expire).(*kmsg.ExpireDelegationTokenResponse)
					s.record("expire v%d in %d: %d, %d", version, period, e.ErrorCode, s.hoursSinceIssue(e.ExpiryTimestamp))
				}
			}
		}
	}
}

func (s *tokenSession) describeTokens() {
	for version := int16(1); version <= 3; version++ {
		for _, owners := range [][]string{nil, {}, {"alice"}, {"bob"}, {"carol"}, {"nobody", "carol"}} {
			for i, c := range []*kgo.Client{s.alice, s.bob} {
				req := kmsg.NewPtrDescribeDelegationTokenRequest()
				if owners != nil {
					req.Owners = []kmsg.DescribeDelegationTokenRequestOwner{}
				}
				for _, name := range owners {
					o := kmsg.NewDescribeDelegationTokenRequestOwner()
					o.PrincipalType, o.PrincipalName = "User", name
					req.Owners = append(req.Owners, o)
				}
				r := s.request(c, version, req).(*kmsg.DescribeDelegationTokenResponse)
				var lines []string
				for _, d := range r.TokenDetails {
					if d.MaxTimestamp-d.IssueTimestamp < 10000 {
						continue // swept at a time of the broker's choice
					}
					lines = append(lines, fmt.Sprintf("%s by %s: %d %d %d %v", d.PrincipalName, d.TokenRequesterPrincipalName, d.MaxTimestamp-d.IssueTimestamp,
						len(d.TokenID), len(d.HMAC), d.Renewers))
				}
				slices.Sort(lines)
				s.record("describe v%d %q as %d: %d\n\t%s", version, owners, i, r.ErrorCode, strings.Join(lines, "\n\t"))
			}
		}
	}
}

// pinned is a request with a fixed version, which the client library does not change.
type pinned struct {
	kmsg.Request
	version int16
}

func (p *pinned) SetVersion(int16) { p.Request.SetVersion(p.version) }

func (p *pinned) MaxVersion() int16 { return p.version }

func TestApacheRespondsToTokenRequestsAsWeDo(t *testing.T) {
	ours := tokenScript(t, brokertest.Start(t, fixture.SASLOptions("SASL_PLAINTEXT", fixture.TokenKey)...).Address())
	apaches := tokenScript(t, fixture.StartApache(t))
	t.Logf("%d responses", len(ours))
	for i := range ours {
		if ours[i] != apaches[i] {
			t.Errorf("ours:    %s\nApache's: %s", ours[i], apaches[i])
		}
	}
}

// The tool of Apache Kafka 3.9 creates, describes, renews and expires tokens, and its client logs in with one.
func TestApachesTokenToolAndClient(t *testing.T) {
	cache := peers.CacheFor(t)
	libs, err := cache.Jars(peers.Apache39.Version())
	if err != nil {
		t.Fatal(err)
	}
	b := brokertest.Start(t, fixture.SASLOptions("SASL_PLAINTEXT", fixture.TokenKey)...)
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

package bearer

import (
	"encoding/pem"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/auth/tlsconf"
)

func strimziValidator(t *testing.T, more StrimziOptions, issuer http.RoundTripper, now *time.Time) *StrimziValidator {
	t.Helper()
	options := StrimziOptions{"jwks.endpoint.uri": "https://issuer/keys", "valid.issuer.uri": "https://issuer", "check.access.token.type": "false"}
	maps.Copy(options, more)
	clock := func() time.Time { return *now }
	v, err := NewStrimziValidator(options, SourceOptions{Transport: issuer, Now: clock}, nil, clock)
	if err != nil {
		t.Fatal(err)
	}
	if err := v.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	return v
}

func TestStrimziRules(t *testing.T) {
	type options = StrimziOptions
	type claims = map[string]any
	rsa, ec, ed := testSigners()["RSA"], testSigners()["P-256"], testSigners()["Ed25519"]
	issuer := new(transport)
	issuer.set(jwks(rsa, ec, ed), nil)
	with := func(changes claims) string { return rsa.token("RS256", nil, goodClaims(changes)) }
	fallback := options{"username.claim": "a.b", "username.prefix": "u-", "fallback.username.claim": "['a'].['b']", "fallback.username.prefix": "f-"}
	for i, tt := range []struct {
		options     options
		token, want string // want has the principal and the groups
	}{
		{nil, with(claims{"iat": nil, "aud": nil}), "alice"},
		{nil, with(claims{"sub": " alice"}), " alice"},
		{nil, with(claims{"sub": int64(1)<<53 + 1}), "9007199254740993"},
		{nil, with(claims{"exp": testNow.Unix() - 1}), ""},
		{nil, rsa.token("RS256", claims{"kid": nil}, goodClaims(nil)), ""},
		{nil, ec.token("ES256", nil, goodClaims(nil)), ""},
		{options{"jwks.ignore.key.use": "true"}, ec.token("ES256", nil, goodClaims(nil)), "alice"},
		{options{"jwks.ignore.key.use": "true"}, ed.token("EdDSA", nil, goodClaims(nil)), ""},
		{options{"check.issuer": "false"}, with(claims{"iss": "other"}), ""},
		{options{"check.access.token.type": "yes"}, with(claims{"token_type": "Bearer"}), "alice"},
		{options{"check.access.token.type": "yes"}, with(claims{"token_type": "Bearer", "typ": "ID"}), ""},
		{options{"check.audience": "true", "client.id": "kafka"}, with(claims{"aud": "rest kafka"}), "alice"},
		{options{"check.audience": "true", "client.id": "kafka"}, with(claims{"aud": nil}), ""},
		{options{"custom.claim.check": "@.team == 'shop'"}, with(claims{"team": "shop"}), "alice"},
		{options{"custom.claim.check": "@.team == 'shop'"}, with(claims{"team": "bank"}), ""},
		{options{"custom.claim.check": "'banned' nin @.roles"}, with(nil), ""},
		{fallback, with(claims{"a.b": "x", "a": claims{"b": "y"}}), "u-x"},
		{fallback, with(claims{"a.b": "", "a": claims{"b": "y"}}), "f-y"},
		{fallback, with(nil), ""},
		{nil, with(claims{"scope": "a b a"}), ""},
		{nil, with(claims{"scope": " a  b"}), ""},
		{nil, with(claims{"scope": "a  b   "}), "alice"},
		{nil, with(claims{"scope": []string{"a", "a"}}), "alice"},
		{options{"groups.claim": "$.groups"}, with(claims{"groups": []any{7, "a"}}), "alice|7|a"},
		{options{"groups.claim": "$.apps.*.roles"}, with(claims{"apps": claims{"x": claims{"roles": []string{"a", "b"}}}}), "alice|a|b"},
		{options{"groups.claim": "$.groups"}, with(claims{"groups": []any{claims{"name": "a"}}}), ""},
		{options{"groups.claim": "$.groups"}, with(claims{"groups": "a, b,"}), "alice|a|b"},
		{options{"groups.claim": "$.scope", "groups.claim.delimiter": " "}, with(nil), "alice|read|write"},
		{options{"groups.claim": "$.groups"}, with(claims{"hasgroups": true}), ""},
	} {
		token, err := strimziValidator(t, tt.options, issuer, &testNow).ValidateBearer(tt.token)
		if got := strings.Join(append([]string{token.Principal}, token.Groups...), "|"); got != tt.want {
			t.Errorf("case %d, %v: got %q, want %q; %v", i, tt.options, got, tt.want, err)
		}
	}
}

// The issuer rejects the first token of the broker, and accepts the one that replaces it. The keys expire later.
func TestStrimziKeysArriveLateAndExpire(t *testing.T) {
	signer := testSigners()["RSA"]
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer new" {
			w.WriteHeader(http.StatusForbidden)
		}
		w.Write(jwks(signer))
	}))
	defer server.Close()
	file, now := filepath.Join(t.TempDir(), "token"), testNow
	write := func(token string) {
		if err := os.WriteFile(file, []byte(token), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("old")
	options := StrimziOptions{"jwks.endpoint.uri": server.URL, "server.bearer.token.location": file, "fail.fast": "false"}
	v := strimziValidator(t, options, server.Client().Transport, &now)
	expect := func(isAccepted bool) {
		t.Helper()
		if _, err := v.ValidateBearer(signer.token("RS256", nil, goodClaims(nil))); (err == nil) != isAccepted {
			t.Errorf("got %v", err)
		}
	}
	expect(false)
	write("new\n")
	if err := v.Keys.Load(t.Context()); err != nil {
		t.Fatal(err)
	}
	now = now.Add(359 * time.Second)
	expect(true)
	now = now.Add(time.Second)
	expect(false)
}

func TestStrimziChecksTheAuthorityAlsoWithoutTheHostName(t *testing.T) {
	server := httptest.NewTLSServer(http.NotFoundHandler())
	defer server.Close()
	const trust, algorithm = "ssl.truststore.certificates", "ssl.endpoint.identification.algorithm"
	ca := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
	for i, options := range []StrimziOptions{{trust: ca, algorithm: ""}, {trust: ca}, {algorithm: ""}} {
		transport, err := options.Transport(tlsconf.AltNamesOrCommonName)
		if err != nil {
			t.Fatal(err)
		}
		response, err := (&http.Client{Transport: transport}).Get(strings.Replace(server.URL, "127.0.0.1", "localhost", 1))
		if err == nil {
			response.Body.Close()
		}
		if (err == nil) != (i == 0) {
			t.Errorf("case %d: %v", i, err)
		}
	}
}

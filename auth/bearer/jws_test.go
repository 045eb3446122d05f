package bearer

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"math/big"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/fuzzcost"
)

// certificate returns a self-signed certificate of the key, as an element of x5c.
func (s signer) certificate(t *testing.T) string {
	t.Helper()
	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, s.key.Public(), s.key)
	if err != nil {
		t.Fatal(err)
	}
	return base64.StdEncoding.EncodeToString(der)
}

// members returns the public key as a JWK.
func (s signer) members() map[string]any {
	var set struct{ Keys []map[string]any }
	json.Unmarshal(jwks(s), &set)
	return set.Keys[0]
}

// Each of these tokens has good claims and a signature by the issuer's key.
func TestSignedTokensInOtherFormsAreRejected(t *testing.T) {
	s := testSigners()["RSA"]
	v, _ := testValidator(t, nil)
	claims, _ := json.Marshal(goodClaims(nil))
	raw := func(header, claims string) string {
		signed := enc([]byte(header)) + "." + enc([]byte(claims))
		return signed + "." + enc(s.sign("RS256", []byte(signed)))
	}
	with := func(members string) string { return raw(`{"alg":"RS256",`+members+`}`, string(claims)) }
	good := with(`"typ":"JWT"`)
	if _, err := v.ValidateBearer(good); err != nil {
		t.Fatal(err)
	}
	parts := strings.Split(good, ".")
	pss := enc([]byte(`{"alg":"PS256"}`)) + "." + parts[1]
	shortSalt, err := s.key.Sign(rand.Reader, algorithms["PS256"].digest([]byte(pss)), &rsa.PSSOptions{SaltLength: 20, Hash: crypto.SHA256})
	if err != nil {
		t.Fatal(err)
	}
	for name, token := range map[string]string{
		"crit that is null":      with(`"crit":null`),
		"crit that is empty":     with(`"crit":[]`),
		"crit with b64":          with(`"crit":["b64"],"b64":true`),
		"b64 without crit":       with(`"b64":true`),
		"alg twice":              with(`"alg":"RS256"`),
		"a malformed x5c":        with(`"x5c":["x"]`),
		"a malformed jwk":        with(`"jwk":{}`),
		"a large header":         with(`"x":"` + strings.Repeat("x", headerMaxBytes) + `"`),
		"alg in capitals":        raw(`{"ALG":"RS256"}`, string(claims)),
		"sub twice":              raw(`{"alg":"RS256"}`, `{"sub":"bob",`+string(claims[1:])),
		"two payloads":           raw(`{"alg":"RS256"}`, string(claims)+"{}"),
		"a null payload":         raw(`{"alg":"RS256"}`, "null"),
		"JSON serialization":     fmt.Sprintf(`{"protected":%q,"payload":%q,"signature":%q,"x":".."}`, parts[0], parts[1], parts[2]),
		"base64 with spare bits": good[:len(good)-1] + string(good[len(good)-1]+1),
		"a space":                " " + good,
		"PSS with a short salt":  pss + "." + enc(shortSalt),
	} {
		if got, err := v.ValidateBearer(token); err == nil {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}

func TestKeyInTheHeaderIsNotTrusted(t *testing.T) {
	key, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	foreign := signer{"P-256", key}
	v, _ := testValidator(t, nil)
	for _, header := range []map[string]any{{"jwk": foreign.members()}, {"x5c": []string{foreign.certificate(t)}}} {
		if got, err := v.ValidateBearer(foreign.token("ES256", header, goodClaims(nil))); err == nil {
			t.Errorf("%v: got %+v", header, got)
		}
	}
}

func TestLargestHeaderHasBoundedCost(t *testing.T) {
	v, _ := testValidator(t, nil)
	n := headerMaxBytes*3/8 - 20
	for _, value := range []string{strings.Repeat("[", n) + strings.Repeat("]", n), "[" + strings.Repeat("{},", n*2/3) + "0]"} {
		token := enc([]byte(`{"alg":"RS256","x":`+value+`}`)) + ".e30.AA"
		end := fuzzcost.Bound(t, len(token), 64)
		if _, err := v.ValidateBearer(token); err == nil || !strings.Contains(err.Error(), "signature") {
			t.Errorf("got %v", err)
		}
		end()
	}
}

func TestFormsOfKeys(t *testing.T) {
	r := testSigners()["RSA"]
	number := func(s signer, name string) []byte {
		b, _ := base64.RawURLEncoding.DecodeString(s.members()[name].(string))
		return b
	}
	var ec signer // its x begins with a zero byte
	for ec.key == nil || number(ec, "x")[0] != 0 {
		key, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		ec = signer{"ec", key}
	}
	for _, tt := range []struct {
		name      string
		signer    signer
		algorithm string
		change    map[string]any
		works     bool
	}{
		{"padding", r, "RS256", map[string]any{"n": base64.URLEncoding.EncodeToString(number(r, "n"))}, true},
		{"a modulus with a sign byte", r, "RS256", map[string]any{"n": enc(append([]byte{0}, number(r, "n")...))}, true},
		{"a short coordinate", ec, "ES256", map[string]any{"x": enc(number(ec, "x")[1:])}, true},
		{"a coordinate with a sign byte", ec, "ES256", map[string]any{"y": enc(append([]byte{0}, number(ec, "y")...))}, true},
		{"an odd thumbprint", r, "RS256", map[string]any{"x5t": "AA=="}, true},
		{"its certificate", r, "RS256", map[string]any{"x5c": []string{r.certificate(t)}}, true},
		{"the certificate of another key", r, "RS256", map[string]any{"x5c": []string{ec.certificate(t)}}, false},
		{"another algorithm", r, "RS256", map[string]any{"alg": "PS256"}, false},
		{"a coordinate that is too large", ec, "ES256", map[string]any{"y": enc(append([]byte{1}, number(ec, "y")...))}, false},
		{"no modulus", r, "RS256", map[string]any{"n": ""}, false},
	} {
		key := tt.signer.members()
		maps.Copy(key, tt.change)
		text, _ := json.Marshal(map[string]any{"keys": []any{key, testSigners()["Ed25519"].members()}})
		set, err := ParseKeySet(text)
		if err != nil {
			t.Fatalf("%s: %v", tt.name, err)
		}
		v, keys := testValidator(t, nil)
		keys.set = set
		if _, err := v.ValidateBearer(tt.signer.token(tt.algorithm, nil, goodClaims(nil))); (err == nil) != tt.works {
			t.Errorf("%s: %v", tt.name, err)
		}
	}
}

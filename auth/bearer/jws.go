package bearer

import (
	"bytes"
	"crypto"
	"crypto/fips140"
	"crypto/rsa"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/go-jose/go-jose/v4"
	josejson "github.com/go-jose/go-jose/v4/json" // rejects duplicate members, and matches names by case
)

const (
	tokenMaxBytes = 64 << 10
	// headerMaxBytes bounds the encoded header, which is decoded before the signature is verified. It has room for a chain
	// of certificates.
	headerMaxBytes = 16 << 10
)

// algorithm is a signature algorithm, with the type of key that it needs.
type algorithm struct {
	kind  string // the key's kty
	curve string // the key's crv, if it has one
	hash  crypto.Hash
}

// algorithms is the allow-list. It lacks "none" and the symmetric algorithms, because any client could forge a token with
// them: "none" needs no key, and the issuer's keys are public.
var algorithms = map[string]algorithm{
	"RS256": {"RSA", "", crypto.SHA256},
	"RS384": {"RSA", "", crypto.SHA384},
	"RS512": {"RSA", "", crypto.SHA512},
	"PS256": {"RSA", "", crypto.SHA256},
	"PS384": {"RSA", "", crypto.SHA384},
	"PS512": {"RSA", "", crypto.SHA512},
	"ES256": {"EC", "P-256", crypto.SHA256},
	"ES384": {"EC", "P-384", crypto.SHA384},
	"ES512": {"EC", "P-521", crypto.SHA512},
	"EdDSA": {"OKP", "Ed25519", 0},
}

// Algorithms returns the names of the signature algorithms that a [Validator] accepts.
func Algorithms() []string { return slices.Sorted(maps.Keys(algorithms)) }

// algorithmError is the name of an algorithm that is not accepted.
type algorithmError string

func (e algorithmError) Error() string {
	return fmt.Sprintf("algorithm %.20q is not accepted", string(e))
}

// token is a JWS whose signature is not verified yet. A key or a URL in its header (jwk, x5c, jku, x5u) is never used.
type token struct {
	algorithm string
	keyID     string
	jws       *jose.JSONWebSignature
}

// parseToken reads a JWS in compact form. It returns an [algorithmError] if the algorithm is not among the accepted ones.
func parseToken(text string, accepted []jose.SignatureAlgorithm) (*token, error) {
	if err := checkCompactForm(text); err != nil {
		return nil, err
	}
	// The library may compute SHA-1 thumbprints while it parses. They are never used.
	var jws *jose.JSONWebSignature
	var err error
	fips140.WithoutEnforcement(func() { jws, err = jose.ParseSignedCompact(text, accepted) })
	if unexpected, ok := errors.AsType[*jose.ErrUnexpectedSignatureAlgorithm](err); ok {
		return nil, algorithmError(unexpected.Got)
	}
	if err != nil {
		return nil, errMalformedHeader // err would quote the header
	}
	header := jws.Signatures[0].Protected
	return &token{algorithm: header.Algorithm, keyID: header.KeyID, jws: jws}, nil
}

var errMalformedHeader = errors.New("the token's header is malformed")

// checkCompactForm bounds a token, and limits it to the part of JWS that access tokens need: three parts in canonical
// base64 without padding, and no extension that changes what the signature means (crit, and b64 of RFC 7797).
func checkCompactForm(text string) error {
	switch {
	case len(text) > tokenMaxBytes:
		return fmt.Errorf("the token is too large: %d bytes", len(text))
	case strings.Count(text, ".") != 2:
		return errors.New("the token does not have three parts")
	case strings.IndexByte(text, '.') > headerMaxBytes:
		return errors.New("the token's header is too large")
	case strings.ContainsAny(text, "\r\n"): // package base64 skips them
		return errors.New("a part of the token contains line breaks")
	}
	var parts [][]byte
	for encoded := range strings.SplitSeq(text, ".") {
		part, err := base64.RawURLEncoding.Strict().DecodeString(encoded)
		if err != nil {
			return errors.New("a part of the token is not base64")
		}
		parts = append(parts, part)
	}
	var header map[string]josejson.RawMessage
	if josejson.Unmarshal(parts[0], &header) != nil {
		return errMalformedHeader
	}
	for _, name := range []string{"crit", "b64"} {
		if _, ok := header[name]; ok {
			return errors.New("the token's header has critical extensions")
		}
	}
	return nil
}

// verify returns the payload if the token is signed with the key.
func (t *token) verify(key crypto.PublicKey) (payload []byte, err error) {
	if k, ok := key.(*rsa.PublicKey); ok && strings.HasPrefix(t.algorithm, "PS") {
		return t.jws.Verify(pssVerifier{k})
	}
	return t.jws.Verify(key)
}

// pssVerifier is a [jose.OpaqueVerifier] that requires a salt as long as the hash, as RFC 7518 §3.5 does.
type pssVerifier struct{ key *rsa.PublicKey }

func (v pssVerifier) VerifyPayload(signed, signature []byte, name jose.SignatureAlgorithm) error {
	a := algorithms[string(name)]
	return rsa.VerifyPSS(v.key, a.hash, a.digest(signed), signature, &rsa.PSSOptions{SaltLength: rsa.PSSSaltLengthEqualsHash})
}

func (a algorithm) digest(b []byte) []byte {
	h := a.hash.New()
	h.Write(b)
	return h.Sum(nil)
}

// parseClaims reads a payload, which must be one JSON object without duplicate members. Numbers are of type [json.Number].
func parseClaims(payload []byte) (map[string]any, error) {
	var claims map[string]any
	if err := josejson.Unmarshal(payload, &claims); err != nil || claims == nil {
		return nil, errors.New("the token's claims are malformed")
	}
	// The second pass keeps the digits of large numbers, which can be the names of users.
	decoder := json.NewDecoder(bytes.NewReader(payload))
	decoder.UseNumber()
	var exact map[string]any
	err := decoder.Decode(&exact)
	return exact, err
}

package bearer

import (
	"bytes"
	"crypto"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/go-jose/go-jose/v4"
	josejson "github.com/go-jose/go-jose/v4/json"
)

const (
	keySetMaxBytes = 1 << 20
	keySetMaxKeys  = 100
	rsaMinBits     = 2048
	rsaMaxBits     = 8192
)

// KeySet is an issuer's public keys. It is immutable.
type KeySet struct {
	keys       []publicKey
	needsKeyID bool // a token without a key id matches only a key without one
}

type publicKey struct {
	id        string
	algorithm string // the only algorithm allowed for this key; "" allows every algorithm for the key's type
	kind      string
	curve     string
	hasUse    bool // the key has the member "use"
	key       crypto.PublicKey
}

// jwk is the JSON form of one key.
type jwk struct {
	Kind         string   `json:"kty"`
	ID           string   `json:"kid"`
	Use          *string  `json:"use"`
	Uses         []string `json:"key_ops"`
	Algorithm    string   `json:"alg"`
	Curve        string   `json:"crv"`
	N            string   `json:"n"`
	E            string   `json:"e"`
	X            string   `json:"x"`
	Y            string   `json:"y"`
	Certificates []string `json:"x5c"`
}

// ParseKeySet reads a JWKS document. It skips keys that are not for signatures, keys of unknown
// kinds and invalid keys, as RFC 7517 §5 asks: the issuer may have added them for other services.
// It returns an error if no key is left.
func ParseKeySet(data []byte) (*KeySet, error) {
	if len(data) > keySetMaxBytes {
		return nil, fmt.Errorf("the key set is too large: %d bytes", len(data))
	}
	var document struct {
		Keys []josejson.RawMessage `json:"keys"`
	}
	if err := josejson.Unmarshal(data, &document); err != nil {
		return nil, errors.New("the key set is not JSON") // the JSON error would quote the document
	}
	if len(document.Keys) > keySetMaxKeys {
		return nil, fmt.Errorf("the key set has too many keys: %d", len(document.Keys))
	}
	out := new(KeySet)
	var bad error // the first error
	for i, text := range document.Keys {
		var k jwk
		if err := josejson.Unmarshal(text, &k); err != nil {
			continue
		}
		if !k.allowsVerification() {
			continue
		}
		key, err := k.toPublicKey()
		if err != nil && bad == nil {
			bad = fmt.Errorf("key %d of the key set: %w", i, err)
		}
		if err == nil && key != nil {
			out.keys = append(out.keys, publicKey{id: k.ID, algorithm: k.Algorithm, kind: k.Kind, curve: k.Curve, hasUse: k.Use != nil, key: key})
		}
	}
	switch {
	case len(out.keys) == 0 && bad != nil:
		return nil, bad
	case len(out.keys) == 0:
		return nil, errors.New("the key set holds no key for signatures")
	}
	return out, nil
}

// allowsVerification reports whether the key may be used to verify signatures. As in jose4j, which Kafka uses,
// a missing field allows every use, and an empty one allows none.
func (k *jwk) allowsVerification() bool {
	return (k.Use == nil || *k.Use == "sig") && (k.Uses == nil || slices.Contains(k.Uses, "verify"))
}

// coordinateBytes is the size of a coordinate on each supported curve of type EC.
var coordinateBytes = map[string]int{"P-256": 32, "P-384": 48, "P-521": 66}

// toPublicKey builds the public key. It returns nil for unsupported key types, which include symmetric keys.
//
// The library gets only the public numbers, bounded and in canonical form. Otherwise it would reject keys that Apache Kafka
// accepts: those with padding, with coordinates of another length, or with a thumbprint in another encoding.
func (k *jwk) toPublicKey() (crypto.PublicKey, error) {
	members := map[string]string{"kty": k.Kind, "crv": k.Curve}
	switch size := coordinateBytes[k.Curve]; {
	case k.Kind == "RSA":
		members["n"] = canonicalNumber(k.N, 0)
		members["e"] = canonicalNumber(k.E, 0)
	case k.Kind == "EC" && size > 0:
		members["x"] = canonicalNumber(k.X, size)
		members["y"] = canonicalNumber(k.Y, size)
	case k.Kind == "OKP" && k.Curve == "Ed25519":
		members["x"] = canonicalNumber(k.X, 0)
	default:
		return nil, nil
	}
	text, err := josejson.Marshal(members)
	if err != nil {
		return nil, err
	}
	var parsed jose.JSONWebKey
	if parsed.UnmarshalJSON(text) != nil || !parsed.Valid() {
		return nil, fmt.Errorf("an %s key is malformed", k.Kind)
	}
	if key, ok := parsed.Key.(*rsa.PublicKey); ok {
		if err := checkRSAKey(key); err != nil {
			return nil, err
		}
	}
	if k.certifiesOtherKey(parsed.Key) {
		return nil, errors.New("a key differs from the key in its certificate")
	}
	return parsed.Key, nil
}

// canonicalNumber returns a number in base64 without padding, or "" if it is malformed or too long. If size is not 0, it
// adds or removes leading zeros so that the number has that many bytes.
func canonicalNumber(text string, size int) string {
	b, err := base64.RawURLEncoding.DecodeString(strings.TrimRight(text, "="))
	if err != nil || len(b) == 0 || len(b) > rsaMaxBits/8+1 {
		return ""
	}
	if size > 0 {
		if b = bytes.TrimLeft(b, "\x00"); len(b) > size {
			return ""
		}
		b = append(make([]byte, size-len(b)), b...)
	}
	return base64.RawURLEncoding.EncodeToString(b)
}

func checkRSAKey(key *rsa.PublicKey) error {
	if bits := key.N.BitLen(); bits < rsaMinBits || bits > rsaMaxBits {
		return fmt.Errorf("unsupported RSA key size: %d bits", bits)
	}
	if key.E < 3 || key.E > math.MaxInt32 || key.E%2 == 0 {
		return errors.New("an RSA key has an invalid exponent")
	}
	return nil
}

// certifiesOtherKey reports whether the first certificate holds another key, which RFC 7517 §4.7 forbids. It ignores a
// certificate that it cannot read, because Java reads more of them than Go, and the trust does not come from there.
func (k *jwk) certifiesOtherKey(key crypto.PublicKey) bool {
	if len(k.Certificates) == 0 {
		return false
	}
	der, _ := base64.StdEncoding.DecodeString(k.Certificates[0])
	certificate, err := x509.ParseCertificate(der)
	if err != nil {
		return false
	}
	certified, ok := certificate.PublicKey.(interface{ Equal(crypto.PublicKey) bool })
	return ok && !certified.Equal(key)
}

// maxCandidates limits how many keys are tried when verifying a token that has no key id.
const maxCandidates = 8

// candidateKeys returns the keys that may have signed the token.
func (s *KeySet) candidateKeys(t *token, a algorithm) []publicKey {
	var out []publicKey
	for _, k := range s.keys {
		hasOtherCurve := a.curve != "" && k.curve != a.curve
		hasOtherAlgorithm := k.algorithm != "" && k.algorithm != t.algorithm
		if k.kind != a.kind || hasOtherCurve || hasOtherAlgorithm {
			continue
		}
		if (t.keyID != "" || s.needsKeyID) && k.id != t.keyID {
			continue
		}
		if out = append(out, k); len(out) == maxCandidates {
			break
		}
	}
	return out
}

// hasKey reports whether there is a key with the id, of whatever kind.
func (s *KeySet) hasKey(id string) bool {
	for _, k := range s.keys {
		if k.id == id {
			return true
		}
	}
	return false
}

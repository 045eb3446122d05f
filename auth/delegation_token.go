package auth

import (
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/sha512"
	"encoding/base64"

	"github.com/barnabas-broker/barnabas/protocol"
	lru "github.com/hashicorp/golang-lru/v2"
)

// tokenCredentials is the number of derived SCRAM credentials that TokenSecrets caches.
const tokenCredentials = 10_000

// NewDelegationTokenID returns a random token id, in the same format as Apache Kafka's.
func NewDelegationTokenID() string { return protocol.NewUUID().String() }

// TokenSecrets derives the secrets of a delegation token from the token's id and delegation.token.secret.key, which all
// brokers share. It may be used by any number of goroutines.
type TokenSecrets struct {
	key         Secret
	credentials *lru.Cache[tokenCredentialKey, ScramCredential]
}

type tokenCredentialKey struct {
	id   string
	hash ScramHash
}

// NewTokenSecrets returns a TokenSecrets for the given secret key.
func NewTokenSecrets(key Secret) *TokenSecrets {
	credentials, _ := lru.New[tokenCredentialKey, ScramCredential](tokenCredentials) // fails only for a size below 1
	return &TokenSecrets{key: key, credentials: credentials}
}

// HMAC returns the secret of a token, which is the HMAC-SHA-512 of the token's id.
func (t *TokenSecrets) HMAC(id string) []byte {
	mac := hmac.New(sha512.New, []byte(t.key.Reveal()))
	mac.Write([]byte(id))
	return mac.Sum(nil)
}

// Matches reports, in constant time, whether mac is the HMAC of a token's id.
func (t *TokenSecrets) Matches(id string, mac []byte) bool { return hmac.Equal(t.HMAC(id), mac) }

// Credential returns the SCRAM credential of a token. The token's password is its HMAC in base64, and is hashed with 4,096 iterations.
// That takes about a millisecond, so the last 10,000 results are cached. Credential does not check that the token exists; the caller must
// do that first.
func (t *TokenSecrets) Credential(id string, h ScramHash) ScramCredential {
	key := tokenCredentialKey{id: id, hash: h}
	if c, ok := t.credentials.Get(key); ok {
		return c
	}
	mac := t.HMAC(id)
	salting := hmac.New(sha512.New, mac)
	salting.Write([]byte("salt"))
	c := DeriveScram(h, base64.StdEncoding.EncodeToString(mac), scramSalt(salting.Sum(nil)), scramMinIterations)
	t.credentials.Add(key, c)
	return c
}

// Forget removes the cached credentials of a token that no longer exists.
func (t *TokenSecrets) Forget(id string) {
	for _, h := range []ScramHash{ScramSHA256, ScramSHA512} {
		t.credentials.Remove(tokenCredentialKey{id: id, hash: h})
	}
}

// DeriveScram derives the credential of a password. The password is used as is: Kafka's clients do not apply SASLprep (RFC
// 4013) either.
func DeriveScram(h ScramHash, password string, salt []byte, iterations int32) ScramCredential {
	return ScramFromSalted(h, SaltPassword(h, password, salt, iterations), salt, iterations)
}

// SaltPassword returns the salted password, which AlterUserScramCredentials carries. It is as secret as the password: a client can
// log in with it.
func SaltPassword(h ScramHash, password string, salt []byte, iterations int32) []byte {
	salted, err := pbkdf2.Key(h.new, password, salt, int(iterations), h.Size())
	if err != nil {
		panic("auth: " + err.Error()) // pbkdf2 fails only for invalid parameters, which we never pass
	}
	return salted
}

// ScramFromSalted derives the credential from a salted password, which is the form that AlterUserScramCredentials carries.
func ScramFromSalted(h ScramHash, salted, salt []byte, iterations int32) ScramCredential {
	return ScramCredential{
		Salt:       salt,
		StoredKey:  digestOf(h, macOf(h, salted, []byte("Client Key"))),
		ServerKey:  macOf(h, salted, []byte("Server Key")),
		Iterations: iterations,
	}
}

package auth

import (
	"container/list"
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/sha512"
	"encoding/base64"
	"sync"

	"github.com/barnabas-broker/barnabas/protocol"
)

// tokenCredentials bounds how many derived credentials TokenSecrets keeps.
const tokenCredentials = 10_000

// NewDelegationTokenID returns a random id, made as Apache makes its ids.
func NewDelegationTokenID() string { return protocol.NewUUID().String() }

// TokenSecrets derives the secrets of a delegation token from the token's id and delegation.token.secret.key, which all
// brokers share. It may be used by any number of goroutines.
type TokenSecrets struct {
	key Secret

	mu     sync.Mutex // never held while deriving
	byID   map[tokenCredentialKey]*list.Element
	recent *list.List // of tokenCredential, most recently used first
}

type tokenCredentialKey struct {
	id   string
	hash ScramHash
}

type tokenCredential struct {
	key        tokenCredentialKey
	credential ScramCredential
}

// NewTokenSecrets returns a TokenSecrets for the given secret key.
func NewTokenSecrets(key Secret) *TokenSecrets {
	return &TokenSecrets{key: key, byID: make(map[tokenCredentialKey]*list.Element), recent: list.New()}
}

// HMAC returns the secret half of a token: HMAC-SHA-512 of its id.
func (t *TokenSecrets) HMAC(id string) []byte {
	mac := hmac.New(sha512.New, []byte(t.key.Reveal()))
	mac.Write([]byte(id))
	return mac.Sum(nil)
}

// Matches reports, in constant time, whether mac is the HMAC of a token's id.
func (t *TokenSecrets) Matches(id string, mac []byte) bool { return hmac.Equal(t.HMAC(id), mac) }

// Credential returns the SCRAM credential of a token. The password is base64(HMAC), with 4,096 iterations. Deriving a
// credential takes about a millisecond, so the last 10,000 results are cached. Call it only with ids that exist.
func (t *TokenSecrets) Credential(id string, h ScramHash) ScramCredential {
	key := tokenCredentialKey{id, h}
	if c := t.cachedCredential(key); c != nil {
		return c.credential
	}
	mac := t.HMAC(id)
	salting := hmac.New(sha512.New, mac)
	salting.Write([]byte("salt"))
	c := DeriveScram(h, base64.StdEncoding.EncodeToString(mac), scramSalt(salting.Sum(nil)), scramMinIterations)

	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byID[key] == nil {
		t.byID[key] = t.recent.PushFront(&tokenCredential{key, c})
		if t.recent.Len() > tokenCredentials {
			oldest := t.recent.Remove(t.recent.Back()).(*tokenCredential)
			delete(t.byID, oldest.key)
		}
	}
	return c
}

func (t *TokenSecrets) cachedCredential(key tokenCredentialKey) *tokenCredential {
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.byID[key]
	if e == nil {
		return nil
	}
	t.recent.MoveToFront(e)
	return e.Value.(*tokenCredential)
}

// Forget drops the credentials of a token that no longer exists.
func (t *TokenSecrets) Forget(id string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, h := range []ScramHash{ScramSHA256, ScramSHA512} {
		if e := t.byID[tokenCredentialKey{id, h}]; e != nil {
			t.recent.Remove(e)
			delete(t.byID, tokenCredentialKey{id, h})
		}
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

// ScramFromSalted makes the credential from a salted password, as AlterUserScramCredentials
// carries it.
func ScramFromSalted(h ScramHash, salted, salt []byte, iterations int32) ScramCredential {
	return ScramCredential{
		Salt:       salt,
		StoredKey:  digestOf(h, macOf(h, salted, []byte("Client Key"))),
		ServerKey:  macOf(h, salted, []byte("Server Key")),
		Iterations: iterations,
	}
}

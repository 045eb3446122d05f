package keys

import (
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
)

// Size is the size of a key in bytes.
const Size = 32

// Key is a secret key. It is immutable, and printing it does not show the secret. The zero Key is not usable.
type Key struct {
	id     ID
	secret *[Size]byte // a pointer, which package fmt does not follow
}

// ID names a key. It is derived from the key, and is no secret.
type ID [8]byte

// String returns the id in hexadecimal.
func (id ID) String() string { return hex.EncodeToString(id[:]) }

// New returns a random key.
func New() Key {
	secret := make([]byte, Size)
	rand.Read(secret)
	k, _ := FromBytes(secret)
	return k
}

// FromBytes returns the key with a copy of secret. It fails unless secret has [Size] bytes.
func FromBytes(secret []byte) (Key, error) {
	if len(secret) != Size {
		return Key{}, fmt.Errorf("a key has %d bytes, not %d", Size, len(secret))
	}
	k := Key{secret: new([Size]byte(secret))}
	k.id = ID(k.Derive("id"))
	return k, nil
}

// Bytes returns the secret. The caller must not change it.
func (k Key) Bytes() []byte { return k.secret[:] }

// ID returns the id of the key.
func (k Key) ID() ID { return k.id }

// String returns the id of the key.
func (k Key) String() string { return k.id.String() }

// Derive returns [Size] bytes that serve as the key for one purpose (HKDF-Expand with SHA-256, RFC 5869).
func (k Key) Derive(purpose string) []byte {
	derived, err := hkdf.Expand(sha256.New, k.secret[:], "barnabas "+purpose, Size)
	if err != nil {
		panic(err) // the hash and both sizes are constant
	}
	return derived
}

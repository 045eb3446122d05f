package fips

import (
	"crypto/fips140"
	"errors"
	"fmt"
)

const (
	minKeyBytes  = 14 // 112 bits, NIST SP 800-131A
	minSaltBytes = 16 // 128 bits, NIST SP 800-132
)

// ErrForbidden is wrapped by all errors of this package.
var ErrForbidden = errors.New("not allowed in FIPS 140-3 mode")

// Mode describes the mode and the cryptographic module. It returns "" if the mode is off.
func Mode() string {
	if !fips140.Enabled() {
		return ""
	}
	mode := "on"
	if fips140.Enforced() {
		mode = "only"
	}
	if fips140.Version() == "latest" {
		return mode + ", but this build does not have the validated module"
	}
	return mode + ", Go Cryptographic Module " + fips140.Version()
}

// Reject returns an error that names an algorithm, or a use of one, which is not approved.
func Reject(what string) error {
	if !fips140.Enabled() {
		return nil
	}
	return fmt.Errorf("%s is %w", what, ErrForbidden)
}

// CheckKey rejects a key that is too short for HMAC. what names the key, as in "a salted password".
func CheckKey(what string, size int) error { return checkSize(what, size, minKeyBytes) }

// CheckSalt rejects a salt that is too short for PBKDF2.
func CheckSalt(salt []byte) error { return checkSize("a salt", len(salt), minSaltBytes) }

func checkSize(what string, size, least int) error {
	if size >= least {
		return nil
	}
	return Reject(fmt.Sprintf("%s of less than %d bytes", what, least))
}

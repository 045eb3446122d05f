package zkstore

import (
	"errors"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/base/fips"
	"github.com/barnabas-broker/barnabas/internal/testkit/fipstest"
)

func TestPasswordsInFIPSMode(t *testing.T) {
	fipstest.Run(t, func() {
		for _, name := range []string{cipherCBC, cipherGCM} {
			e := PasswordEncoder{Secret: "secret", Cipher: name}
			text, err := e.encode("password")
			if got, failure := decodePassword(e.Secret, text); got != "password" {
				t.Errorf("%s: got %q: %v, %v", name, got, err, failure)
			}
			e.KeyFactory = "PBKDF2WithHmacSHA1"
			if _, err := e.encode("password"); !errors.Is(err, fips.ErrForbidden) {
				t.Errorf("%s with SHA-1: %v", name, err)
			}
		}
	})
}

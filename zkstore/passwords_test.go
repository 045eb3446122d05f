package zkstore

import (
	"strconv"
	"strings"
	"testing"
)

func TestDamagedPasswordsAreRejected(t *testing.T) {
	for _, e := range []PasswordEncoder{{Secret: "s"}, {Secret: "s", Cipher: cipherGCM, KeyLength: 256, KeyFactory: "PBKDF2WithHmacSHA1", Iterations: 1024}} {
		for _, password := range []string{"", "p", "sixteen letters!", "Grüße 😀"} {
			text, err := e.encode(password)
			if err != nil {
				t.Fatal(err)
			}
			if got, err := decodePassword("s", text); err != nil || got != password {
				t.Errorf("%q comes back as %q, %v", password, got, err)
			}
			if got, err := decodePassword("other", text); err == nil && got == password {
				t.Errorf("%q is read with another secret", password)
			}
			for _, field := range strings.Split(text, ",") {
				name, value, _ := strings.Cut(field, ":")
				for _, damaged := range []string{"", "!", "-1", "0", "AAAA", value + "A"} {
					decodePassword("s", strings.Replace(text, field, name+":"+damaged, 1)) // must not panic
				}
				if got, err := decodePassword("s", strings.Replace(text, field, name+":", 1)); err == nil && name != "authenticationTagLength" { // that is always 128
					t.Errorf("without %s %q is read as %q", name, password, got)
				}
			}
		}
	}
	if _, err := (&PasswordEncoder{}).encode("p"); err != errNoSecret {
		t.Errorf("without a secret: %v", err)
	}
}

// One wrong secret in 256 leaves a text with valid padding, of the right length.
func TestAnotherSecretIsNoticed(t *testing.T) {
	text, err := (&PasswordEncoder{Secret: "right", Iterations: 1}).encode("a password of thirty-one letter")
	if err != nil {
		t.Fatal(err)
	}
	for i := range 5000 {
		if got, err := decodePassword(strconv.Itoa(i), text); err == nil {
			t.Fatalf("secret %d reads %q", i, got)
		}
	}
}

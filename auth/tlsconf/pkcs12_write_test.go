package tlsconf

import (
	"testing"

	"github.com/barnabas-broker/barnabas/auth"
)

func TestStoresOfTheDevCAAreReadByUs(t *testing.T) {
	ca, err := NewDevCA("a CA", nil)
	if err != nil {
		t.Fatal(err)
	}
	pair, err := ca.Issue(DevCertificate{CommonName: "alice", Client: true})
	if err != nil {
		t.Fatal(err)
	}
	const password = "pass wörd"
	keys, err := pair.PKCS12("alice", password)
	if err != nil {
		t.Fatal(err)
	}
	trust, err := TruststorePKCS12(ca.Certificate(), "ca", password)
	if err != nil {
		t.Fatal(err)
	}
	s, err := ParseKeyStore(keys, Passwords{Store: auth.NewSecret(password)})
	if err != nil || len(s.Keys) != 1 || s.Keys[0].Alias != "alice" || len(s.Keys[0].Chain) != 2 {
		t.Errorf("key store: %+v, %v", s, err)
	}
	s, err = ParseKeyStore(trust, Passwords{Store: auth.NewSecret(password)})
	if err != nil || len(s.Trusted) != 1 || s.Trusted[0].Alias != "ca" {
		t.Errorf("trust store: %+v, %v", s, err)
	}
	if _, err := ParseKeyStore(keys, Passwords{Store: auth.NewSecret("guess")}); err == nil {
		t.Error("a wrong password opens the store")
	}
}

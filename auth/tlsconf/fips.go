package tlsconf

import (
	"crypto/ecdsa"
	"crypto/fips140"
	"crypto/rsa"
	"crypto/sha1"
	"crypto/x509"
	"fmt"
	"hash"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/base/fips"
)

// checkFIPS rejects the settings and keys that FIPS 140-3 mode forbids. Package crypto/tls would leave such settings out
// without a message, and such a key would fail only in a handshake.
func (o *Options) checkFIPS(keys []KeyEntry) error {
	if !fips140.Enabled() {
		return nil
	}
	for _, name := range o.EnabledProtocols {
		if name == "TLSv1" || name == "TLSv1.1" {
			return fips.Reject("ssl.enabled.protocols: " + name)
		}
	}
	for _, name := range o.CipherSuites {
		s, _ := findSuite(name)
		if s != nil && (strings.HasPrefix(s.Name, "TLS_RSA_") || strings.HasSuffix(s.Name, "_SHA") || !strings.Contains(s.Name, "_AES_")) {
			return fips.Reject("ssl.cipher.suites: " + name)
		}
	}
	for _, k := range keys {
		if err := checkFIPSChain(k.Chain); err != nil {
			return err
		}
	}
	return nil
}

// checkFIPSChain rejects certificates with keys that FIPS 140-3 mode forbids.
func checkFIPSChain(chain []*x509.Certificate) error {
	for _, c := range chain {
		switch key := c.PublicKey.(type) {
		case *rsa.PublicKey:
			if bits := key.N.BitLen(); bits < 2048 || bits%2 != 0 || key.E <= 1<<16 {
				return fips.Reject(fmt.Sprintf("certificate %q: an RSA key of %d bits with exponent %d", c.Subject, bits, key.E))
			}
		case *ecdsa.PublicKey:
			if curve := key.Params(); curve.BitSize < 256 {
				return fips.Reject(fmt.Sprintf("certificate %q: the curve %s", c.Subject, curve.Name))
			}
		}
	}
	return nil
}

// checkFIPSHash rejects SHA-1 in FIPS 140-3 mode. use says what the hash is for.
func checkFIPSHash(use string, newHash func() hash.Hash) error {
	if newHash().Size() == sha1.Size {
		return fips.Reject(use + " with SHA-1")
	}
	return nil
}

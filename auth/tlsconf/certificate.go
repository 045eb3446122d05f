package tlsconf

import (
	"crypto/x509"
	"encoding/asn1"
	"errors"
	"fmt"
	"strings"
)

// unreadableCertError is the error for a certificate that crypto/x509 cannot parse. That package is stricter than Java,
// especially about the characters in names.
type unreadableCertError struct {
	subject string // the certificate's subject, as far as it can be parsed
	err     error
}

func (e *unreadableCertError) Error() string {
	return fmt.Sprintf("(%s) cannot be read: %v", e.subject, e.err)
}

func (e *unreadableCertError) Unwrap() error { return e.err }

// parseCertificate parses a certificate in DER. An error is always an *unreadableCertError.
func parseCertificate(der []byte) (*x509.Certificate, error) {
	c, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, &unreadableCertError{subjectOfUnreadableCert(der), err}
	}
	return c, nil
}

// subjectOfUnreadableCert returns the subject of a certificate that cannot be read as a whole.
func subjectOfUnreadableCert(der []byte) string {
	var c struct {
		Signed struct {
			Version   int `asn1:"optional,explicit,default:0,tag:0"`
			Serial    asn1.RawValue
			Algorithm asn1.RawValue
			Issuer    asn1.RawValue
			Validity  asn1.RawValue
			Subject   asn1.RawValue
		}
	}
	if _, err := asn1.Unmarshal(der, &c); err != nil {
		return "no subject"
	}
	subject, err := FormatDN(c.Signed.Subject.FullBytes)
	if err != nil {
		return "no subject"
	}
	return subject
}

// addTrusted adds a trusted certificate. If err is not nil, the certificate could not be parsed, and addTrusted only records
// that in s.Skipped.
func (s *KeyStore) addTrusted(alias string, c *x509.Certificate, err error) {
	if err != nil {
		s.Skipped = append(s.Skipped, fmt.Sprintf("certificate %q %v; clients that it has signed are rejected", alias, err))
		return
	}
	s.Trusted = append(s.Trusted, TrustedCertificate{alias, c})
}

// warnings returns warnings about the content of a trust store.
func (s *KeyStore) warnings() (list []string) {
	if len(s.Trusted) == 0 {
		return []string{noTrustedCertsError(s).Error()}
	}
	for _, skipped := range s.Skipped {
		list = append(list, "the trust store's "+skipped)
	}
	for _, t := range s.Trusted {
		if t.Certificate.SerialNumber.Sign() < 0 {
			list = append(list, fmt.Sprintf("the trust store's certificate %q (%s) has a negative serial number: it is accepted here, other programs may reject it",
				t.Alias, subjectOfUnreadableCert(t.Certificate.Raw)))
		}
	}
	return list
}

var errNoTrustedCerts = errors.New("the trust store holds no trusted certificate")

// noTrustedCertsError is the error of a trust store without a certificate that can be used.
func noTrustedCertsError(s *KeyStore) error {
	if len(s.Skipped) > 0 {
		return fmt.Errorf("%w that can be used: %s", errNoTrustedCerts, strings.Join(s.Skipped, "; "))
	}
	return errNoTrustedCerts
}

// ExplainHandshake adds a hint to the error of a server's handshake if Go could not parse the
// client's certificate: Java accepts some that Go does not. Go's TLS library parses the
// certificate before our code gets it, so we cannot accept it either.
func ExplainHandshake(err error) error {
	if err == nil || !strings.Contains(err.Error(), "failed to parse client certificate") {
		return err
	}
	return fmt.Errorf("%w. Java accepts some certificates that Go does not read: it has to be issued again, see Certificates in docs/reference/security.md", err)
}

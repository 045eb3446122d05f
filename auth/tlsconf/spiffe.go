package tlsconf

import (
	"crypto/x509"
	"encoding/asn1"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"
)

// maxSPIFFEIDBytes is the length of the longest SPIFFE ID that the SPIFFE standard requires an implementation to support.
const maxSPIFFEIDBytes = 2048

// spiffeIDSyntax matches the SPIFFE ID of a workload: a trust domain in lower case, and a path. It has no escapes, so two
// texts never mean the same ID.
var spiffeIDSyntax = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`\Aspiffe://[a-z0-9._-]+(/[A-Za-z0-9._-]+)+\z`)
})

// spiffeID returns the SPIFFE ID of a certificate: the URI, such as spiffe://example.org/billing, that identifies a workload. It
// performs the checks that SPIFFE's standard for X.509 certificates (X509-SVID) requires of a validator.
func spiffeID(c *x509.Certificate) (string, error) {
	if c.IsCA || c.KeyUsage&(x509.KeyUsageCertSign|x509.KeyUsageCRLSign) != 0 {
		return "", errors.New("a certificate that can sign others is not the identity of a workload")
	}
	uris, err := rawURIs(c)
	if err != nil {
		return "", err
	}
	if len(uris) != 1 {
		return "", fmt.Errorf("the certificate has %d URIs as alternative names, and needs one, its SPIFFE ID", len(uris))
	}
	id := uris[0]
	hasRelativeSegment := strings.Contains(id+"/", "/./") || strings.Contains(id+"/", "/../")
	if len(id) > maxSPIFFEIDBytes || hasRelativeSegment || !spiffeIDSyntax().MatchString(id) {
		return "", fmt.Errorf("%.200q is not the SPIFFE ID of a workload", id)
	}
	return id, nil
}

// rawURIs returns the URIs among the subject alternative names, exactly as the authority has signed them. We cannot use
// Certificate.URIs, because package x509 normalizes those URIs, and some different URIs then become equal.
func rawURIs(c *x509.Certificate) (uris []string, err error) {
	const uriTag = 6 // in GeneralName of RFC 5280
	for _, e := range c.Extensions {
		if !isAltNames(e) {
			continue
		}
		var names []asn1.RawValue
		if rest, err := asn1.Unmarshal(e.Value, &names); err != nil || len(rest) > 0 {
			return nil, errors.New("the alternative names of the certificate are malformed")
		}
		for _, name := range names {
			// Package x509 ignores a URI in ASN.1's constructed (compound) encoding, also when it checks an authority's name
			// constraints. Such a URI has not been checked, so we ignore it too.
			if name.Class == asn1.ClassContextSpecific && name.Tag == uriTag && !name.IsCompound {
				uris = append(uris, string(name.Bytes))
			}
		}
	}
	return uris, nil
}

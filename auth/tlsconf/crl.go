package tlsconf

import (
	"bytes"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"time"
)

// certificateID is how a revocation list names a certificate (RFC 5280, 5.3.3).
type certificateID struct {
	issuer string // the name, in DER
	serial string // in hexadecimal
}

func idOf(c *x509.Certificate) certificateID {
	return certificateID{string(c.RawIssuer), c.SerialNumber.Text(16)}
}

// RevocationList describes a certificate revocation list (CRL) whose signature is valid.
type RevocationList struct {
	Path       string
	Issuer     string
	Count      int       // number of revoked certificates
	NextUpdate time.Time // when the issuer will publish the next list; zero if the list does not say
}

// IsStale reports whether the issuer has promised a newer list by now.
func (l RevocationList) IsStale(now time.Time) bool {
	return !l.NextUpdate.IsZero() && now.After(l.NextUpdate)
}

// splitCRLFile splits a file, in PEM or DER, into its revocation lists and the certificates that it also contains. The lists are
// returned in DER. Even if it returns an error, it returns the parts of the file that are complete.
func splitCRLFile(data []byte) (lists [][]byte, certificates []*x509.Certificate, err error) {
	blocks := bytes.Count(data, []byte("-----BEGIN"))
	if blocks == 0 {
		return [][]byte{data}, nil, nil
	}
	for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == "X509 CRL" {
			lists = append(lists, block.Bytes)
		} else if c, err := x509.ParseCertificate(block.Bytes); err == nil {
			certificates = append(certificates, c)
		}
	}
	switch {
	case len(lists)+len(certificates) != blocks:
		err = errors.New("a PEM block is incomplete, or is neither a revocation list nor a certificate")
	case len(lists) == 0:
		err = errors.New("the file has no revocation list")
	}
	return lists, certificates, err
}

// sha1Signatures are the signature algorithms with SHA-1. Go rejects them for certificates, but not for lists.
var sha1Signatures = []string{"1.2.840.113549.1.1.5", "1.3.14.3.2.29", "1.2.840.10040.4.3", "1.2.840.10045.4.1"}

// oidIssuingDistributionPoint limits which certificates a list covers. It does not change the meaning of an entry.
var oidIssuingDistributionPoint = asn1.ObjectIdentifier{2, 5, 29, 28}

// readCRL verifies that one of the authorities has signed a list, and then adds its entries to revoked.
func readCRL(der []byte, authorities []*x509.Certificate, revoked map[certificateID]bool) (RevocationList, error) {
	// x509.ParseRevocationList rejects lists of version 1, which `openssl ca -gencrl` writes without a crlnumber file.
	list, err := x509.ParseDERCRL(der) //nolint:staticcheck // for lists of version 1
	if err != nil {
		return RevocationList{}, errors.New("the content is not a revocation list in PEM or DER")
	}
	content := &list.TBSCertList
	out := RevocationList{Issuer: content.Issuer.String(), Count: len(content.RevokedCertificates), NextUpdate: content.NextUpdate}
	if slices.Contains(sha1Signatures, list.SignatureAlgorithm.Algorithm.String()) {
		return out, fmt.Errorf("the list of %s is signed with SHA-1; sign it with SHA-256", out.Issuer)
	}
	signer := slices.IndexFunc(authorities, func(c *x509.Certificate) bool {
		var subject pkix.RDNSequence
		_, err := asn1.Unmarshal(c.RawSubject, &subject)
		return err == nil && subject.String() == out.Issuer && c.CheckCRLSignature(list) == nil //nolint:staticcheck // for lists of version 1
	})
	if signer < 0 {
		return out, fmt.Errorf("the list of %s has no valid signature of an authority in the trust store; "+
			"for an intermediate authority, add its certificate to this file", out.Issuer)
	}
	extensions := content.Extensions
	for _, entry := range content.RevokedCertificates {
		extensions = append(extensions, entry.Extensions...)
	}
	for _, e := range extensions {
		if e.Critical && !e.Id.Equal(oidIssuingDistributionPoint) {
			return out, fmt.Errorf("the list of %s has the critical extension %v; delta lists and indirect lists are not supported", out.Issuer, e.Id)
		}
	}
	issuer := string(authorities[signer].RawSubject)
	for _, entry := range content.RevokedCertificates {
		revoked[certificateID{issuer, entry.SerialNumber.Text(16)}] = true
	}
	return out, nil
}

func isIssuedBy(c, authority *x509.Certificate) bool {
	return bytes.Equal(c.RawIssuer, authority.RawSubject) && c.CheckSignatureFrom(authority) == nil
}

// withSubordinates returns the authorities, and all authorities among the candidates that have a chain to one of them.
func withSubordinates(authorities, candidates []*x509.Certificate) []*x509.Certificate {
	all := slices.Clone(authorities)
	for i := 0; i < len(all); i++ {
		for _, c := range candidates {
			if c.IsCA && !slices.Contains(all, c) && isIssuedBy(c, all[i]) {
				all = append(all, c)
			}
		}
	}
	return all
}

package auth

// CertificateID identifies a certificate by its issuer and serial number, as a revocation list does. The zero value means that
// there is no certificate.
type CertificateID struct {
	Issuer string // the distinguished name of the authority
	Serial string // in upper-case hexadecimal, as OpenSSL prints it
}

// MaxCertificateIDBytes is the length to which each field of a [CertificateID] is truncated.
const MaxCertificateIDBytes = 256

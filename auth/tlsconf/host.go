package tlsconf

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/env"
)

// HostRule says where a server's certificate may name its host.
type HostRule int8

// The rules.
const (
	AltNamesOnly         HostRule = iota // in a subject alternative name, as in Go
	AltNamesOrCommonName                 // also in the CN of a certificate that has no alternative name, as in Java
)

// HostRuleOf returns the rule of a security profile.
func HostRuleOf(isStrict bool) HostRule {
	if isStrict {
		return AltNamesOnly
	}
	return AltNamesOrCommonName
}

// ForHost returns a copy of a client's settings for one connection to a host. If the settings check no host name, neither
// does the copy.
func (rule HostRule) ForHost(settings *tls.Config, host string) *tls.Config {
	config := settings.Clone()
	config.ServerName = host
	if rule == AltNamesOnly || config.InsecureSkipVerify {
		return config
	}
	// Package tls has no option for the CN, so verifyServer replaces its whole check.
	next := config.VerifyConnection
	config.InsecureSkipVerify = true
	config.VerifyConnection = func(state tls.ConnectionState) error {
		if err := rule.verifyServer(state.PeerCertificates, config.RootCAs, host); err != nil {
			return &tls.CertificateVerificationError{UnverifiedCertificates: state.PeerCertificates, Err: err}
		}
		if next == nil {
			return nil
		}
		return next(state)
	}
	return config
}

// Dial opens a TLS connection to a host and port.
func (rule HostRule) Dial(ctx context.Context, network env.Network, settings *tls.Config, address string) (net.Conn, error) {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	socket, err := env.Dial(ctx, network, address)
	if err != nil {
		return nil, err
	}
	conn := tls.Client(socket, rule.ForHost(settings, host))
	if err := conn.HandshakeContext(ctx); err != nil {
		socket.Close()
		return nil, err
	}
	return conn, nil
}

// Apply makes an HTTP transport follow the rule, and returns it. The transport must have a TLSClientConfig. Package http has no
// hook for a connection that is tunnelled through a proxy, so that one needs an alternative name under either rule.
func (rule HostRule) Apply(t *http.Transport) *http.Transport {
	t.DialTLSContext = func(ctx context.Context, _, address string) (net.Conn, error) {
		// The transport goes on connecting after its request has ended.
		ctx, cancel := context.WithTimeout(ctx, cmp.Or(t.TLSHandshakeTimeout, 30*time.Second))
		defer cancel()
		return rule.Dial(ctx, nil, t.TLSClientConfig, address)
	}
	return t
}

// VerifyHost checks that a certificate names a host. As in Java, an IP address always needs an alternative name.
func (rule HostRule) VerifyHost(c *x509.Certificate, host string) error {
	if rule == AltNamesOnly || hasAltNames(c) || c.Subject.CommonName == "" {
		return c.VerifyHostname(host)
	}
	return (&x509.Certificate{DNSNames: []string{c.Subject.CommonName}}).VerifyHostname(host)
}

// verifyServer checks the chain and the host name of a server's certificate.
func (rule HostRule) verifyServer(sent []*x509.Certificate, roots *x509.CertPool, host string) error {
	chains, err := verifyChain(sent, roots, x509.ExtKeyUsageServerAuth)
	if err != nil {
		return err
	}
	if err := rule.VerifyHost(sent[0], host); err != nil {
		return err
	}
	for _, chain := range chains {
		err = cmp.Or(checkFIPSChain(chain), checkCommonNameConstraints(chain, host))
		if err == nil {
			break
		}
	}
	return err
}

// checkCommonNameConstraints applies the name constraints of a chain to a host that matched the CN. Package x509 applies them
// only to alternative names.
func checkCommonNameConstraints(chain []*x509.Certificate, host string) error {
	if hasAltNames(chain[0]) {
		return nil
	}
	name := strings.ToLower(strings.TrimSuffix(host, "."))
	covers := func(domain string) bool {
		domain = strings.ToLower(domain)
		return domain == "" || name == domain || strings.HasSuffix(name, "."+strings.TrimPrefix(domain, "."))
	}
	for _, authority := range chain[1:] {
		isPermitted := len(authority.PermittedDNSDomains) == 0 || slices.ContainsFunc(authority.PermittedDNSDomains, covers)
		if !isPermitted || slices.ContainsFunc(authority.ExcludedDNSDomains, covers) {
			return x509.CertificateInvalidError{Cert: chain[0], Reason: x509.CANotAuthorizedForThisName, Detail: host}
		}
	}
	return nil
}

// hasAltNames reports whether a certificate has subject alternative names of any type.
func hasAltNames(c *x509.Certificate) bool { return slices.ContainsFunc(c.Extensions, isAltNames) }

func isAltNames(e pkix.Extension) bool { return e.Id.Equal(asn1.ObjectIdentifier{2, 5, 29, 17}) }

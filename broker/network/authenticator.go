package network

import (
	"crypto/tls"
	"net/netip"

	"github.com/barnabas-broker/barnabas/auth"
)

// Authenticator defines how the clients of a listener have to authenticate: by a TLS handshake, by SASL, by both or not at
// all. Many connections may call its methods at the same time. The results may change while the listener is open.
type Authenticator interface {
	// TLS returns the configuration of the TLS handshake, nil on a listener without TLS.
	TLS() *tls.Config
	// PlaintextAllowed reports whether a client of a listener with TLS may connect without it.
	PlaintextAllowed() bool
	// CertificateIdentity returns the identity of a client that has sent a certificate. The server calls it on a listener without
	// SASL, and on a listener with [ListenerOptions.CertificateLogin]. It may block while it looks the client up in an LDAP
	// directory.
	CertificateIdentity(tls.ConnectionState, netip.Addr) (auth.Identity, error)
	// Gate returns the options for [auth.Gate], which performs SASL authentication. It returns nil on a listener without
	// SASL.
	Gate() *auth.GateOptions
	// AnonymousPrincipal returns the principal of a client that has not authenticated. byAddress reports whether the
	// principal was chosen by the client's address.
	AnonymousPrincipal(address netip.Addr) (p auth.Principal, byAddress bool)
	// CertificateValidity returns a function with which the server checks a client's certificate again while the connection is
	// open. The function must not block. The result is nil if there is nothing to check.
	CertificateValidity(tls.ConnectionState) auth.Validity
	// TokenExists reports whether a delegation token still exists. The server calls it after a client has authenticated by the
	// token, because the token may have been removed during the login.
	TokenExists(id string) bool
}

// handshakeExplainer is an Authenticator that may know a better reason for a failed handshake than the TLS error.
type handshakeExplainer interface{ ExplainHandshake(error) error }

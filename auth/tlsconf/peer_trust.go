package tlsconf

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
)

// ErrNoLongerTrusted means that a certificate has expired since its handshake, or that its certificate authority has been removed
// from the trust store.
var ErrNoLongerTrusted = errors.New("the certificate is no longer trusted")

// peerTrust checks that a new handshake would still accept the certificates of an open connection; see
// [Options.ChecksOpenConnections]. Any number of goroutines may use it.
type peerTrust struct {
	// Constant.
	sent  []*x509.Certificate // the certificates that the peer has sent; not empty
	usage x509.ExtKeyUsage

	mu       sync.Mutex
	verified [][]*x509.Certificate // chains from the peer's certificate to an authority, whose signatures have been verified
}

// check returns an error if the given stores no longer trust the peer. Usually a chain that was verified earlier is still
// trusted, and no signature needs to be verified. If none is, check verifies the peer's certificates from scratch, because a
// different chain may be valid now. That happens, for example, when an authority's certificate has been renewed with the same
// key.
func (p *peerTrust) check(stores *loadedStores) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if slices.ContainsFunc(p.verified, stores.stillTrusts) {
		return nil
	}
	chains, err := verifyChain(p.sent, stores.roots, p.usage)
	if err != nil {
		leaf := p.sent[0]
		return fmt.Errorf("%w: %.256s, serial number %X: %w", ErrNoLongerTrusted, leaf.Subject.String(), leaf.SerialNumber, err)
	}
	p.verified = chains
	return nil
}

// stillTrusts reports whether a chain that was verified earlier is still valid: none of its certificates has expired, and its
// authority is still in the trust store. Without a trust store, the system's authorities apply. They do not change while the
// process runs, so only the expiry is checked then.
func (m *loadedStores) stillTrusts(chain []*x509.Certificate) bool {
	now := time.Now()
	if slices.ContainsFunc(chain, func(c *x509.Certificate) bool { return now.After(c.NotAfter) }) {
		return false
	}
	isAuthority := func(t TrustedCertificate) bool { return t.Certificate.Equal(chain[len(chain)-1]) }
	return m.trusted == nil || slices.ContainsFunc(m.trusted, isAuthority)
}

// withPeerTrust returns a check that first calls notRevoked, and then verifies with a [peerTrust] that the peer is still trusted.
// The peer must have sent a certificate.
func withPeerTrust(notRevoked auth.Validity, state tls.ConnectionState, usage x509.ExtKeyUsage,
	stores func() *loadedStores) auth.Validity {
	trust := &peerTrust{sent: state.PeerCertificates, usage: usage, verified: state.VerifiedChains}
	return func() error {
		if err := notRevoked.Err(); err != nil {
			return err
		}
		return trust.check(stores())
	}
}

// PeerValidity returns a function that checks the client's certificate again while the connection is open. The function fails if
// the certificate has been revoked (see [Server.Validity]). With [Options.ChecksOpenConnections], it also fails if the
// certificate is no longer trusted. It does no I/O. PeerValidity returns nil if there is nothing to check.
func (s *Server) PeerValidity(state tls.ConnectionState) auth.Validity {
	notRevoked := s.Validity(state.PeerCertificates)
	if !s.checksOpenConnections || len(state.PeerCertificates) == 0 {
		return notRevoked
	}
	return withPeerTrust(notRevoked, state, x509.ExtKeyUsageClientAuth, s.current.Load)
}

// PeerValidity is like [Server.PeerValidity], but checks a server's certificate. Unlike a Server's check, this check can do I/O,
// because it reloads the files at intervals. If a newer Client has replaced c, the check uses the trust store of the newest
// Client. c may be nil.
func (c *Client) PeerValidity(state tls.ConnectionState) auth.Validity {
	notRevoked := c.Validity(state.PeerCertificates)
	if c == nil || !c.options.ChecksOpenConnections || len(state.PeerCertificates) == 0 {
		return notRevoked
	}
	return withPeerTrust(notRevoked, state, x509.ExtKeyUsageServerAuth, func() *loadedStores {
		return c.newest.Load().reload(crlInterval)
	})
}

// verifyChain verifies a peer's certificates, but does not check the host name. If roots is nil, it trusts the system's
// authorities.
func verifyChain(sent []*x509.Certificate, roots *x509.CertPool, usage x509.ExtKeyUsage) ([][]*x509.Certificate, error) {
	if len(sent) == 0 {
		return nil, errors.New("the peer has no certificate")
	}
	if err := checkFIPSChain(sent); err != nil {
		return nil, err
	}
	intermediates := x509.NewCertPool()
	for _, c := range sent[1:] {
		intermediates.AddCert(c)
	}
	return sent[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: intermediates, KeyUsages: []x509.ExtKeyUsage{usage}})
}

package interbroker

import (
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/internal/config"
)

// minSecretLength is the length of the shortest secret that is accepted. Any client that connects sees a public key derived
// from the secret, and could find a short secret by brute force.
const minSecretLength = 32

// Secret is the key that only the nodes of one cluster know. During a key rotation it holds two keys.
//
// Both ends of a connection have to use the same key, and nodes that have not been restarted yet know only the old one.
// So the connecting node lists the names of its keys in the TLS handshake, and the listening node chooses one that both
// have.
type Secret struct {
	keys           []derivedCertKey // the current key first
	isOnlyAccepted bool             // a [Dialer] does not use it, because other nodes may not have it yet
}

// derivedCertKey is a private key with its certificate, both derived from one secret text.
type derivedCertKey struct {
	certificate tls.Certificate
	public      ed25519.PublicKey
	name        string // names the public key in handshakes, as an application protocol (ALPN)
}

// ClusterSecret returns the secret of a configuration (barnabas.cluster.secret, barnabas.cluster.secret.previous). It is
// nil if there is none.
func ClusterSecret(b *config.Broker) (*Secret, error) {
	m := &b.Metadata
	if m.Secret == "" {
		return nil, nil
	}
	s, err := NewSecret(auth.NewSecret(m.Secret))
	if err != nil {
		return nil, fmt.Errorf("barnabas.cluster.secret: %w", err)
	}
	s.isOnlyAccepted = !m.ProvesSecret()
	if m.PreviousSecret != "" {
		previous, err := NewSecret(auth.NewSecret(m.PreviousSecret))
		if err != nil {
			return nil, fmt.Errorf("barnabas.cluster.secret.previous: %w", err)
		}
		s.keys = append(s.keys, previous.keys...)
	}
	return s, nil
}

// NewSecret derives the key from the text of barnabas.cluster.secret, which all nodes of a cluster have in their
// configurations.
func NewSecret(text auth.Secret) (*Secret, error) {
	if len(text.Reveal()) < minSecretLength {
		return nil, fmt.Errorf("a cluster secret must have %d characters or more; `openssl rand -hex 32` generates one", minSecretLength)
	}
	seed, err := hkdf.Key(sha256.New, []byte(text.Reveal()), nil, "barnabas cluster key", ed25519.SeedSize)
	if err != nil {
		return nil, err
	}
	private := ed25519.NewKeyFromSeed(seed)
	public := private.Public().(ed25519.PublicKey)
	template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "barnabas cluster"},
		NotBefore: time.Unix(0, 0), NotAfter: time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC)}
	der, err := x509.CreateCertificate(nil, template, template, public, private)
	if err != nil {
		return nil, err
	}
	hash := sha256.Sum256(public)
	key := derivedCertKey{tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private}, public, "barnabas-" + hex.EncodeToString(hash[:8])}
	return &Secret{keys: []derivedCertKey{key}}, nil
}

// Config returns the TLS configuration for one connection, the same for both ends. The certificates only carry the public
// key: each end proves that it has the private key, and checks that it knows the other end's key. Both ends are
// Barnabas, so the key exchange is always post-quantum.
func (s *Secret) Config() *tls.Config {
	var names []string
	for _, k := range s.keys {
		names = append(names, k.name)
	}
	shown := s.keys[0] // the key that the listening end presented; set by the callback below
	known := func(state tls.ConnectionState) error {
		if len(state.PeerCertificates) == 1 {
			for _, k := range s.keys {
				if k.public.Equal(state.PeerCertificates[0].PublicKey) {
					shown = k
					return nil
				}
			}
		}
		return errOtherSecret
	}
	return &tls.Config{
		MinVersion: tls.VersionTLS13, InsecureSkipVerify: true, VerifyConnection: known, NextProtos: names,
		CurvePreferences: tlsconf.PostQuantumGroups(),
		// The connecting end has already verified the listening end at this point, and presents the same key.
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &shown.certificate, nil },
		GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			return &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{s.negotiateKey(hello.SupportedProtos).certificate},
				ClientAuth: tls.RequireAnyClientCert, SessionTicketsDisabled: true, VerifyConnection: known, CurvePreferences: tlsconf.PostQuantumGroups()}, nil
		},
	}
}

// negotiateKey returns the key to present to a node that has offered the given key names. A node that has none of the keys
// gets the first, and reports that the secrets differ.
func (s *Secret) negotiateKey(names []string) derivedCertKey {
	for _, k := range s.keys {
		if slices.Contains(names, k.name) {
			return k
		}
	}
	return s.keys[0]
}

var errOtherSecret = errors.New("the other node has another barnabas.cluster.secret")

// Explain annotates the error of an incoming connection if it suggests that the two nodes have different settings of
// barnabas.cluster.secret. The TLS and framing errors do not say so themselves. s is nil on a node without a secret.
func (s *Secret) Explain(err error) error {
	var record tls.RecordHeaderError
	var frame frameSizeError
	switch {
	case err == nil || errors.Is(err, errOtherSecret):
		return err
	// The connecting node checks the key first and aborts the handshake on a mismatch, so this node sees only a TLS alert.
	case s != nil && strings.Contains(err.Error(), "remote error: tls: bad certificate"):
		return fmt.Errorf("%w (%w)", errOtherSecret, err)
	case s != nil && errors.As(err, &record):
		return fmt.Errorf("the other node has no barnabas.cluster.secret, or is not a Barnabas node (%w)", err)
	case s == nil && errors.As(err, &frame) && frame>>8 == tlsHandshake:
		return fmt.Errorf("the other node has a barnabas.cluster.secret, and this one has none (%w)", err)
	}
	return err
}

// tlsHandshake is the first three bytes of a TLS connection. A node that expects plaintext reads them as the upper three
// bytes of a frame size.
const tlsHandshake = 0x160301

package tlsconf

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"sync"
)

// Client holds the TLS settings for outgoing connections for the lifetime of the process. Each new connection uses the
// current content of the files.
type Client struct {
	// These fields do not change after NewClient.
	options    Options
	verifyHost bool

	mu      sync.Mutex
	current *tls.Config
	seen    [sha256.Size]byte // digest of the files from which c.current was built
}

// NewClient reads the stores as [ClientConfig] does.
func NewClient(options Options, verifyHost bool) (*Client, error) {
	// compute the digest before reading the stores; see NewServer
	c := &Client{options: options, verifyHost: verifyHost, seen: options.storeFilesDigest()}
	var err error
	if c.current, _, err = ClientConfig(options, verifyHost); err != nil {
		return nil, err
	}
	return c, nil
}

// Config returns the settings for a new connection. If the files have changed and are not valid, it returns the previous settings.
func (c *Client) Config() *tls.Config {
	c.mu.Lock()
	defer c.mu.Unlock()
	if digest := c.options.storeFilesDigest(); digest != c.seen {
		if next, _, err := ClientConfig(c.options, c.verifyHost); err == nil {
			c.current, c.seen = next, digest
		}
	}
	return c.current
}

// ClientConfig builds the TLS settings for an outgoing connection. The client trusts the CAs in the trust store, or the
// system's CAs if there is no trust store. If there is a key store, the client presents its certificate. Without verifyHost
// (an empty ssl.endpoint.identification.algorithm) a broker's certificate only has to come from a trusted authority, and may
// name any host. Unlike Java, Go ignores a host name in the CN: certificates need subject alternative names.
func ClientConfig(o Options, verifyHost bool) (config *tls.Config, warnings []string, err error) {
	truststore, err := o.readTruststore()
	if err != nil {
		return nil, nil, err
	}
	m := &loadedStores{}
	if o.KeystoreLocation != "" || !o.KeystoreKey.IsEmpty() || !o.KeystoreCertificateChain.IsEmpty() || !o.KeystorePassword.IsEmpty() {
		keystore, err := o.readKeystore()
		if err != nil {
			return nil, nil, err
		}
		if len(keystore.Keys) == 0 {
			return nil, nil, fmt.Errorf("the key store holds no usable key: %v", keystore.Skipped)
		}
		m.keys, m.warnings = keystore.Keys, keystore.Skipped
	}
	var pool *x509.CertPool // nil means the system's CAs
	if truststore != nil {
		pool = x509.NewCertPool()
		m.warnings = append(m.warnings, truststore.warnings()...)
		for _, t := range truststore.Trusted {
			pool.AddCert(t.Certificate)
		}
	}
	config, err = o.config(m, nil)
	if err != nil {
		return nil, nil, err
	}
	config.ClientAuth, config.RootCAs = tls.NoClientCert, pool
	if !verifyHost {
		config.InsecureSkipVerify = true
		config.VerifyConnection = func(state tls.ConnectionState) error { return verifyChain(state, pool) }
	}
	return config, m.warnings, nil
}

// verifyChain checks everything about a server's certificate but its name.
func verifyChain(state tls.ConnectionState, roots *x509.CertPool) error {
	if len(state.PeerCertificates) == 0 {
		return errors.New("the server has no certificate")
	}
	intermediates := x509.NewCertPool()
	for _, c := range state.PeerCertificates[1:] {
		intermediates.AddCert(c)
	}
	_, err := state.PeerCertificates[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: intermediates,
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}})
	return err
}

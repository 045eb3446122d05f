package tlsconf

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
)

// Client holds the TLS settings for outgoing connections for the lifetime of the process. Each new connection uses the
// current content of the files.
type Client struct {
	// These fields do not change after NewClient.
	options    Options
	verifyHost bool
	revoked    *revocations // nil without revocation lists
	// newest is the last Client of this line of successors, which all share the pointer.
	newest *atomic.Pointer[Client]

	mu      sync.Mutex
	current *loadedStores
	seen    [sha256.Size]byte // digest of the files from which c.current was built
	readAt  time.Time
}

// NewClient reads the stores as [ClientConfig] does, and the revocation lists.
func NewClient(options Options, verifyHost bool) (*Client, error) {
	return (*Client)(nil).Successor(options, verifyHost)
}

// Successor is NewClient for changed options. Certificates that c knows as revoked stay revoked. c may be nil.
func (c *Client) Successor(options Options, verifyHost bool) (*Client, error) {
	// compute the digest before reading the stores; see NewServer
	next := &Client{options: options, verifyHost: verifyHost, seen: options.storeFilesDigest(), newest: new(atomic.Pointer[Client])}
	var err error
	if next.current, err = options.loadForClient(verifyHost); err != nil {
		return nil, err
	}
	if c != nil {
		next.revoked, next.newest = c.revoked, c.newest
	} else if next.revoked, err = newRevocations(options, next.current.trusted); err != nil {
		return nil, err
	}
	next.revoked.enforce(next.current.config)
	next.newest.Store(next)
	return next, nil
}

// Config returns the settings for a new connection. If the files have changed and are not valid, it returns the previous settings.
func (c *Client) Config() *tls.Config { return c.reload(0).config }

// Validity returns the check that a server's certificates have not been revoked since the handshake. A Client has no
// goroutine, so the check reads the files when that is due. It is nil without revocation lists. c may be nil.
func (c *Client) Validity(chain []*x509.Certificate) auth.Validity {
	if c == nil || c.revoked == nil {
		return nil
	}
	validity := c.revoked.validity(chain)
	return func() error {
		c.reload(crlInterval)
		return validity.Err()
	}
}

// reload reads the files, unless they were read within maxAge, and returns the stores. It drops errors: a listener that
// uses the same files logs them.
func (c *Client) reload(maxAge time.Duration) *loadedStores {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.readAt) < maxAge {
		return c.current
	}
	c.readAt = time.Now()
	if digest := c.options.storeFilesDigest(); digest != c.seen {
		if next, err := c.options.loadForClient(c.verifyHost); err == nil {
			c.revoked.enforce(next.config)
			c.current, c.seen = next, digest
		}
	}
	if c.revoked != nil {
		_, _ = c.revoked.reload(c.current.trusted)
	}
	return c.current
}

// ClientConfig builds the TLS settings for an outgoing connection. The client trusts the CAs in the trust store, or the
// system's CAs if there is no trust store. If there is a key store, the client presents its certificate. Without verifyHost
// (an empty ssl.endpoint.identification.algorithm) a broker's certificate only has to come from a trusted authority, and may
// name any host. [HostRule.ForHost] completes the settings for one connection.
func ClientConfig(o Options, verifyHost bool) (config *tls.Config, warnings []string, err error) {
	m, err := o.loadForClient(verifyHost)
	if err != nil {
		return nil, nil, err
	}
	return m.config, m.warnings, nil
}

func (o *Options) loadForClient(verifyHost bool) (*loadedStores, error) {
	m := &loadedStores{}
	if err := o.loadTrust(m, true); err != nil {
		return nil, err
	}
	if o.KeystoreLocation != "" || !o.KeystoreKey.IsEmpty() || !o.KeystoreCertificateChain.IsEmpty() || !o.KeystorePassword.IsEmpty() {
		keystore, err := o.readKeystore()
		if err != nil {
			return nil, err
		}
		if len(keystore.Keys) == 0 {
			return nil, fmt.Errorf("the key store holds no usable key: %v", keystore.Skipped)
		}
		m.keys, m.warnings = keystore.Keys, append(m.warnings, keystore.Skipped...)
	}
	config, err := o.config(m, nil)
	if err != nil {
		return nil, err
	}
	config.ClientAuth, config.RootCAs = tls.NoClientCert, m.roots // nil means the system's CAs
	if !verifyHost {
		SkipHostName(config)
	}
	m.config = config
	return m, nil
}

// SkipHostName makes a client accept a certificate for any host, if it comes from one of config.RootCAs.
func SkipHostName(config *tls.Config) {
	config.InsecureSkipVerify = true
	config.VerifyConnection = func(state tls.ConnectionState) error {
		_, err := verifyChain(state.PeerCertificates, config.RootCAs, x509.ExtKeyUsageServerAuth)
		return err
	}
}

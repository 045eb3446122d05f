package tlsconf

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/barnabas-broker/barnabas/auth"
)

// Options are the ssl.* settings of one listener, as they appear in the configuration. The zero value of a field means that
// the key is not set.
type Options struct {
	KeystoreType             string
	KeystoreLocation         string
	KeystorePassword         auth.Secret
	KeyPassword              auth.Secret
	KeystoreKey              auth.Secret // inline PEM
	KeystoreCertificateChain auth.Secret // inline PEM

	TruststoreType         string
	TruststoreLocation     string
	TruststorePassword     auth.Secret
	TruststoreCertificates auth.Secret // inline PEM
	hasInlineTruststore    bool        // ssl.truststore.certificates is set, though it may be empty

	ClientAuth       string // none (the default), requested or required
	EnabledProtocols []string
	Protocol         string
	CipherSuites     []string
	// StrongSuitesOnly leaves the suites with CBC out of the default that applies if CipherSuites is empty.
	StrongSuitesOnly bool
	// PostQuantumOnly rejects peers without a post-quantum key exchange (barnabas.tls.post.quantum.required).
	PostQuantumOnly bool
	// CRLFiles are the files with revocation lists (barnabas.tls.crl.files). Only NewServer and NewClient read this field.
	CRLFiles []string
	// ChecksOpenConnections makes PeerValidity fail once a peer's certificate has expired, or its authority has left the trust
	// store. [Server.Alter] does not change it.
	ChecksOpenConnections bool
	// RequiresAltNames rejects a server's key store if clients with the rule [AltNamesOnly] could accept none of its certificates.
	RequiresAltNames bool
	// VerifiesServers says that a server's trust store is used for outgoing connections too, so it must not be empty.
	VerifiesServers bool

	// AllowDNChanges and AllowSANChanges let a reload switch to a certificate that has a different subject, or lacks one of
	// the old subject alternative names.
	AllowDNChanges  bool
	AllowSANChanges bool

	// ReadFile defaults to ReadKeyStore.
	ReadFile func(path string) ([]byte, error)
}

// ReadOptions reads the ssl.* keys for the stores, the protocols and the ciphers. The function lookup returns the value of a
// key, and whether it has one.
func ReadOptions(lookup func(key string) (string, bool)) Options {
	value := func(key string) string {
		v, _ := lookup(key)
		return v
	}
	_, hasInlineTruststore := lookup("ssl.truststore.certificates")
	secret := func(key string) auth.Secret { return auth.NewSecret(value(key)) }
	list := func(key string) []string {
		return strings.FieldsFunc(value(key), func(c rune) bool { return c == ',' || unicode.IsSpace(c) })
	}
	return Options{
		KeystoreType: value("ssl.keystore.type"), KeystoreLocation: value("ssl.keystore.location"),
		KeystorePassword: secret("ssl.keystore.password"), KeyPassword: secret("ssl.key.password"),
		KeystoreKey: secret("ssl.keystore.key"), KeystoreCertificateChain: secret("ssl.keystore.certificate.chain"),
		TruststoreType: value("ssl.truststore.type"), TruststoreLocation: value("ssl.truststore.location"),
		TruststorePassword: secret("ssl.truststore.password"), TruststoreCertificates: secret("ssl.truststore.certificates"),
		Protocol: value("ssl.protocol"), EnabledProtocols: list("ssl.enabled.protocols"), CipherSuites: list("ssl.cipher.suites"),
		hasInlineTruststore: hasInlineTruststore,
	}
}

// ReadListenerOptions is ReadOptions for a listener, or for connections to that listener of other nodes. It also reads the
// barnabas.tls.* keys that apply in both directions.
func ReadListenerOptions(lookup func(key string) (string, bool)) Options {
	o := ReadOptions(lookup)
	postQuantum, _ := lookup("barnabas.tls.post.quantum.required")
	crlFiles, _ := lookup("barnabas.tls.crl.files")
	o.PostQuantumOnly = strings.EqualFold(postQuantum, "true")
	for path := range strings.SplitSeq(crlFiles, ",") {
		if path = strings.TrimSpace(path); path != "" {
			o.CRLFiles = append(o.CRLFiles, path)
		}
	}
	return o
}

// readKeystore reads the key store, from wherever it is.
func (o *Options) readKeystore() (*KeyStore, error) {
	inline := !o.KeystoreKey.IsEmpty() || !o.KeystoreCertificateChain.IsEmpty()
	pem := o.KeystoreType == string(PEM)
	switch {
	case inline && !pem:
		return nil, errors.New("ssl.keystore.key and ssl.keystore.certificate.chain need ssl.keystore.type=PEM")
	case inline && o.KeystoreLocation != "":
		return nil, errors.New("ssl.keystore.location and an inline key cannot be set together")
	case inline && o.KeystoreKey.IsEmpty():
		return nil, errors.New("ssl.keystore.certificate.chain is set without ssl.keystore.key")
	case inline && o.KeystoreCertificateChain.IsEmpty():
		return nil, errors.New("ssl.keystore.key is set without ssl.keystore.certificate.chain")
	case pem && !o.KeystorePassword.IsEmpty():
		return nil, errors.New("ssl.keystore.password cannot be set with PEM; an encrypted key is opened by ssl.key.password")
	case inline:
		return storeFromPEM([]byte(o.KeystoreKey.Reveal()+"\n"+o.KeystoreCertificateChain.Reveal()), Passwords{Key: o.KeyPassword})
	case o.KeystoreLocation == "" && !o.KeystorePassword.IsEmpty():
		return nil, errors.New("ssl.keystore.password is set without ssl.keystore.location")
	case o.KeystoreLocation == "":
		return nil, errors.New("there is no key store: ssl.keystore.location is not set")
	}
	s, err := o.readStore("ssl.keystore", o.KeystoreType, o.KeystoreLocation, Passwords{Store: o.KeystorePassword, Key: o.KeyPassword})
	if err != nil {
		return nil, err
	}
	if s.Format != PEM && o.KeystorePassword.IsEmpty() {
		return nil, fmt.Errorf("ssl.keystore.location: a %s store needs ssl.keystore.password", s.Format)
	}
	return s, nil
}

// readTruststore reads the trust store; a nil result means that the system's CAs are used.
func (o *Options) readTruststore() (*KeyStore, error) {
	inline := !o.TruststoreCertificates.IsEmpty()
	pem := o.TruststoreType == string(PEM)
	switch {
	case inline && !pem:
		return nil, errors.New("ssl.truststore.certificates needs ssl.truststore.type=PEM")
	case inline && o.TruststoreLocation != "":
		return nil, errors.New("ssl.truststore.location and ssl.truststore.certificates cannot be set together")
	case pem && !o.TruststorePassword.IsEmpty():
		return nil, errors.New("ssl.truststore.password cannot be set with PEM")
	case inline:
		return storeFromPEM([]byte(o.TruststoreCertificates.Reveal()), Passwords{forTrust: true})
	case o.TruststoreLocation == "" && !o.TruststorePassword.IsEmpty():
		return nil, errors.New("ssl.truststore.password is set without ssl.truststore.location")
	case o.TruststoreLocation == "" && o.hasInlineTruststore:
		return &KeyStore{Format: PEM, Skipped: []string{"ssl.truststore.certificates is empty"}}, nil
	case o.TruststoreLocation == "":
		return nil, nil
	}
	return o.readStore("ssl.truststore", o.TruststoreType, o.TruststoreLocation, Passwords{Store: o.TruststorePassword, forTrust: true})
}

// loadTrust reads the trust store into m, if there is one. An empty store is an error only if it has to verify peers.
func (o *Options) loadTrust(m *loadedStores, verifiesPeers bool) error {
	s, err := o.readTruststore()
	if err != nil || s == nil {
		return err
	}
	err = s.CheckTrust()
	isHarmless := errors.Is(err, errNoTrustedCerts) && !verifiesPeers
	if err != nil && !isHarmless {
		return err
	}
	m.trusted = append([]TrustedCertificate{}, s.Trusted...) // not nil, even if the store is empty
	m.roots = s.Pool()
	m.warnings = append(m.warnings, s.warnings()...)
	return nil
}

// readStore reads the store that is configured by the settings <prefix>.type and <prefix>.location.
func (o *Options) readStore(prefix, kind, path string, passwords Passwords) (*KeyStore, error) {
	data, err := o.read(path)
	if err != nil {
		return nil, fmt.Errorf("%s.location: %w", prefix, err)
	}
	s, err := ParseKeyStore(data, passwords)
	switch {
	case err != nil && !isSupportedStoreType(kind):
		return nil, fmt.Errorf("%s.location %s: %w; %s.type=%s is a format of a Java provider: convert the store with keytool -importkeystore -deststoretype PKCS12",
			prefix, path, err, prefix, kind)
	case err != nil:
		return nil, fmt.Errorf("%s.location %s: %w", prefix, path, err)
	}
	return s, nil
}

// isSupportedStoreType reports whether this package can read stores of the given type. As in Java, case is ignored.
func isSupportedStoreType(kind string) bool {
	return kind == "" || slices.ContainsFunc([]Format{JKS, PKCS12, PEM}, func(f Format) bool { return strings.EqualFold(kind, string(f)) })
}

func (o *Options) read(path string) ([]byte, error) {
	if o.ReadFile != nil {
		return o.ReadFile(path)
	}
	return ReadKeyStore(path)
}

func clientAuthOf(value string) (tls.ClientAuthType, error) {
	switch value {
	case "", "none":
		return tls.NoClientCert, nil
	case "requested":
		return tls.VerifyClientCertIfGiven, nil
	case "required":
		return tls.RequireAndVerifyClientCert, nil
	}
	return 0, fmt.Errorf("ssl.client.auth: %q is not one of none, requested, required", value)
}

// loadedStores is the result of loading the options and their files once. It is immutable.
type loadedStores struct {
	config   *tls.Config
	keys     []KeyEntry
	trusted  []TrustedCertificate // nil if the system's authorities are trusted
	roots    *x509.CertPool       // the same authorities
	warnings []string
}

func (o *Options) load() (*loadedStores, error) {
	keystore, err := o.readKeystore()
	if err != nil {
		return nil, err
	}
	m := &loadedStores{keys: keystore.Keys, warnings: keystore.Skipped}
	if len(m.keys) == 0 {
		return nil, fmt.Errorf("the key store holds no usable key: %v", keystore.Skipped)
	}
	namesHost := func(k KeyEntry) bool { return len(k.Chain[0].DNSNames)+len(k.Chain[0].IPAddresses) > 0 }
	if o.RequiresAltNames && !slices.ContainsFunc(m.keys, namesHost) {
		return nil, errors.New("security.profile=strict: the certificate has no host as a subject alternative name, so other nodes would reject it")
	}
	if isFormatMismatch(o.KeystoreType, keystore.Format) {
		m.warnings = append(m.warnings, fmt.Sprintf("ssl.keystore.type is %s, the store is %s and read as such", o.KeystoreType, keystore.Format))
	}
	if len(m.keys) > 1 {
		m.warnings = append(m.warnings, fmt.Sprintf("the key store holds %d keys; clients that send no server name (SNI) get %q", len(m.keys), m.keys[0].Alias))
	}
	asksClients := o.ClientAuth != "" && o.ClientAuth != "none"
	if err := o.loadTrust(m, asksClients || o.VerifiesServers); err != nil {
		return nil, err
	}
	if m.roots == nil && o.ClientAuth == "required" {
		return nil, errors.New("ssl.client.auth=required needs a trust store: without one, a certificate of any public CA would log in. " +
			"Set ssl.truststore.location to the file of your CA, or to that of the system's CAs")
	}
	if m.roots == nil {
		if m.roots, err = x509.SystemCertPool(); err != nil {
			return nil, fmt.Errorf("the system's CAs: %w", err)
		}
	}
	if m.config, err = o.config(m, m.roots); err != nil {
		return nil, err
	}
	return m, nil
}

// isFormatMismatch reports whether a store's actual format differs from its configured type. Mixing up JKS and PKCS12 is not a
// mismatch, because Java reads both formats with either type.
func isFormatMismatch(configured string, found Format) bool {
	return configured != "" && !strings.EqualFold(configured, string(found)) &&
		(found == PEM || !isSupportedStoreType(configured) || strings.EqualFold(configured, string(PEM)))
}

// strongSuites are the suites of TLS 1.2 with forward secrecy and authenticated encryption. All suites of TLS 1.3 have both.
var strongSuites = []uint16{
	tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
	tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
	tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256, tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
}

// PostQuantumGroups returns the key exchanges of TLS 1.3 that combine ML-KEM with an elliptic curve.
func PostQuantumGroups() []tls.CurveID {
	return []tls.CurveID{tls.X25519MLKEM768, tls.SecP256r1MLKEM768, tls.SecP384r1MLKEM1024}
}

func (o *Options) config(m *loadedStores, pool *x509.CertPool) (*tls.Config, error) {
	if err := o.checkFIPS(m.keys); err != nil {
		return nil, err
	}
	clientAuth, err := clientAuthOf(o.ClientAuth)
	if err != nil {
		return nil, err
	}
	lowest, highest, warnings, err := tlsVersionRange(o.EnabledProtocols, o.Protocol)
	if err != nil {
		return nil, err
	}
	m.warnings = append(m.warnings, warnings...)
	ids, lowest, highest, warnings, err := cipherSuiteIDs(o.CipherSuites, lowest, highest)
	if err != nil {
		return nil, err
	}
	m.warnings = append(m.warnings, warnings...)
	if len(o.CipherSuites) == 0 && o.StrongSuitesOnly {
		ids = strongSuites
	}
	var groups []tls.CurveID // nil for Go's default, which prefers the post-quantum ones
	if o.PostQuantumOnly {
		if highest < tls.VersionTLS13 {
			return nil, errors.New("barnabas.tls.post.quantum.required needs TLSv1.3, which ssl.protocol, ssl.enabled.protocols or ssl.cipher.suites excludes")
		}
		lowest, groups = tls.VersionTLS13, PostQuantumGroups()
	}
	if lowest < tls.VersionTLS12 {
		m.warnings = append(m.warnings, "TLS below 1.2 is enabled")
	}
	c := &tls.Config{
		ClientAuth: clientAuth, ClientCAs: pool,
		MinVersion: lowest, MaxVersion: highest, CipherSuites: ids, CurvePreferences: groups,
		// With a session ticket a client could still connect after its CA was removed from the trust store.
		SessionTicketsDisabled: true,
	}
	for _, k := range m.keys {
		certificate := tls.Certificate{PrivateKey: k.Key, Leaf: k.Chain[0]}
		for _, link := range k.Chain {
			certificate.Certificate = append(certificate.Certificate, link.Raw)
		}
		c.Certificates = append(c.Certificates, certificate)
	}
	return c, nil
}

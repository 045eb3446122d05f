package bearer

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/auth/tlsconf"
)

// Transport returns the transport for requests to an issuer, for its keys or for tokens. As in Apache Kafka, the CAs for the
// issuer's certificate come from the ssl.truststore options of the login module, and not from the settings for Kafka's own
// connections. Without these options the system's CAs are used.
func Transport(login map[string]string, hostRule tlsconf.HostRule) (http.RoundTripper, error) {
	roots, err := issuerAuthorities(login)
	if err != nil {
		return nil, err
	}
	return newTransport(&tls.Config{RootCAs: roots}, hostRule), nil
}

func newTransport(settings *tls.Config, hostRule tlsconf.HostRule) http.RoundTripper {
	return hostRule.Apply(&http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true, TLSClientConfig: settings})
}

// issuerAuthorities reads the trust store of a login module. It returns nil if there is none.
func issuerAuthorities(login map[string]string) (*x509.CertPool, error) {
	for name := range login {
		switch name {
		case "ssl.truststore.location", "ssl.truststore.password", "ssl.truststore.certificates", "ssl.truststore.type":
		case "ssl.keystore.location", "ssl.keystore.key", "ssl.keystore.certificate.chain":
			return nil, fmt.Errorf("%s in the login module of OAUTHBEARER: a client's certificate for the issuer is not supported", name)
		}
	}
	location := login["ssl.truststore.location"]
	text, isInline := login["ssl.truststore.certificates"]
	if location == "" && !isInline {
		return nil, nil
	}
	data := []byte(text)
	if location != "" {
		var err error
		if data, err = tlsconf.ReadKeyStore(location); err != nil {
			return nil, fmt.Errorf("ssl.truststore.location in the login module of OAUTHBEARER: %w", err)
		}
	}
	store, err := tlsconf.ParseTrustStore(data, auth.NewSecret(login["ssl.truststore.password"]))
	if err != nil {
		return nil, fmt.Errorf("ssl.truststore in the login module of OAUTHBEARER: %w", err)
	}
	if err := store.CheckTrust(); err != nil {
		return nil, fmt.Errorf("ssl.truststore in the login module of OAUTHBEARER: %w", err)
	}
	return store.Pool(), nil
}

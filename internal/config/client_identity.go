package config

import (
	"net/netip"
	"strings"
)

// Keys that change where a Kafka listener gets the address or the principal of a client from. They need the listener's
// prefix, so that a listener that is added later does not inherit them.
const (
	proxyNetworksKey    = "barnabas.proxy.protocol.networks"
	CertificateLoginKey = "barnabas.sasl.certificate.enable"
)

// ProxyNetworks returns the networks from which a listener requires the PROXY protocol.
func (c *Config) ProxyNetworks(listener string) []netip.Prefix {
	text, _ := c.ListenerValue(listener, "", proxyNetworksKey)
	return parseProxies(proxyNetworksKey, SplitCSV(text), func(string, string, ...any) {}) // Load has checked them
}

// checkClientIdentity checks proxyNetworksKey and CertificateLoginKey.
func (c *Config) checkClientIdentity(fail func(key, format string, args ...any)) {
	const needsPrefix = "needs the prefix of a listener, as in listener.name.clients.%s"
	switch {
	case len(c.list(proxyNetworksKey)) > 0:
		fail(proxyNetworksKey, needsPrefix, proxyNetworksKey)
		return
	case c.boolValue(CertificateLoginKey):
		fail(CertificateLoginKey, needsPrefix, CertificateLoginKey)
		return
	}
	for _, l := range c.listeners(func(string, string, ...any) {}) {
		value, key := c.listenerSettingLookups(&l)
		proxies := parseProxies(key(proxyNetworksKey), SplitCSV(value(proxyNetworksKey)), fail)
		if len(proxies) > 0 && l.Controller {
			fail(key(proxyNetworksKey), "a controller listener does not read the PROXY protocol")
		}
		if !c.ListenerSwitch(l.Name, CertificateLoginKey) {
			continue
		}
		ownClientAuthKey := listenerPrefix + lower(l.Name) + ".ssl.client.auth"
		switch {
		case l.Protocol != SaslSSL || l.Controller:
			fail(key(CertificateLoginKey), "needs a listener with SASL_SSL that is not a controller listener")
		case !c.IsSet(ownClientAuthKey) || strings.EqualFold(value("ssl.client.auth"), "none"):
			fail(key(CertificateLoginKey), "the listener asks for no certificate: set %s=requested", ownClientAuthKey)
		case c.trustsSystemCAs(&l):
			fail(key(CertificateLoginKey), "a certificate of any public CA would log in: set ssl.truststore.location")
		}
	}
}

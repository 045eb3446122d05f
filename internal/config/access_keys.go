package config

import (
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/metadata"
)

// Keys about groups, passwords and the login of a node.
const (
	PrincipalGroupsKey   = metadata.PrincipalGroupsKey
	GroupClaimsKey       = "barnabas.oauthbearer.groups.claims"
	GroupAttributesKey   = "barnabas.ssl.groups.attributes"
	PACKey               = "barnabas.kerberos.pac.enable"
	LDAPURLsKey          = "barnabas.ldap.urls"
	LDAPPasswordFileKey  = "barnabas.ldap.bind.password.file"
	LDAPLookupKey        = "barnabas.ldap.lookup.enable"
	LDAPRealmsKey        = "barnabas.ldap.kerberos.realms"
	LDAPAuthoritiesKey   = "barnabas.ldap.certificate.authorities"
	SPIFFEKey            = "barnabas.ssl.spiffe.enable"
	PasswordMinLengthKey = metadata.PasswordMinLengthKey
	TokenEndpointKey     = "sasl.oauthbearer.token.endpoint.url"
)

// strictPasswordLength is the default and the lowest value of barnabas.password.min.length with security.profile=strict.
const strictPasswordLength = 12

// PasswordMinLength returns how many characters a new password needs; 0 if there is no such rule.
func (c *Config) PasswordMinLength() int {
	n := int(c.int64Value(PasswordMinLengthKey))
	if n == 0 && c.IsStrict() {
		return strictPasswordLength
	}
	return n
}

// UsesPAC reports whether a listener takes the principal of a Kerberos login from the ticket's PAC.
func (c *Config) UsesPAC(listener string) bool {
	v, _ := c.ListenerValue(listener, "GSSAPI", PACKey)
	return strings.EqualFold(v, "true")
}

// LDAPServers returns the URLs of the directory that checks the passwords of PLAIN on a listener, or to which it is tied, or "".
// A controller listener has none: without an authorizer, each of its users is a node.
func (c *Config) LDAPServers(listener string) string {
	servesClients := slices.ContainsFunc(c.Broker().Listeners, func(l Listener) bool { return l.Name == listener && l.Protocol.SASL() && !l.Controller })
	if !servesClients && !c.IsTiedToDirectory(listener) {
		return ""
	}
	urls, _ := c.ListenerValue(listener, "PLAIN", LDAPURLsKey)
	return urls
}

// AllListeners returns the listeners for Kafka's protocol and those for HTTP.
func (c *Config) AllListeners() Listeners {
	b := c.Broker()
	all := slices.Concat(b.Listeners, b.HTTPListeners)
	for _, l := range []*Listener{b.Console, b.Metrics} {
		if l != nil {
			all = append(all, *l)
		}
	}
	return all
}

// IsTiedToDirectory reports whether a listener looks up its clients at the LDAP directory, also those with a ticket or a certificate.
func (c *Config) IsTiedToDirectory(listener string) bool {
	hasLogins := func(l Listener) bool { return l.Name == listener && l.Protocol != Plaintext && !l.Controller }
	v, _ := c.ListenerValue(listener, "PLAIN", LDAPLookupKey)
	return strings.EqualFold(v, "true") && slices.ContainsFunc(c.AllListeners(), hasLogins)
}

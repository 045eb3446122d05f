package config

import (
	"slices"
	"strings"
)

// classReplacement returns what to use in place of the Java class that a key names, as the end of an error. It returns ""
// if there is no replacement.
func (k *Key) classReplacement() string {
	switch k.Name {
	case "principal.builder.class":
		return ". Replace it by ssl.principal.mapping.rules, such as RULE:^CN=([^,]*).*$/$1/ for the CN of a certificate, " +
			"or by sasl.kerberos.principal.to.local.rules"
	case "authorizer.class.name":
		return ". Replace it by org.apache.kafka.metadata.authorizer.StandardAuthorizer and ACLs, see docs/guides/security.md"
	case "client.quota.callback.class":
		return ". Replace it by quotas, see barnabas quota set --help"
	case "ssl.engine.factory.class":
		return ". Replace it by ssl.keystore.location and ssl.truststore.location, whose files are read again when they change"
	case "sasl.login.class", "sasl.login.callback.handler.class", "sasl.client.callback.handler.class":
		return ". Replace it by credentials in sasl.jaas.config, or by " + TokenEndpointKey
	}
	return ""
}

// saslQOPProperty lists the qualities of protection that Java's SASL accepts. "auth" is a login without a security layer.
const saslQOPProperty = "javax.security.sasl.qop"

// saslQOPRejectionReason returns why Barnabas rejects a value of saslQOPProperty, or "".
func saslQOPRejectionReason(value string) string {
	accepted := strings.Fields(strings.ReplaceAll(strings.ToLower(value), ",", " "))
	if len(accepted) == 0 || slices.Contains(accepted, "auth") {
		return ""
	}
	return "Barnabas does not sign or encrypt with SASL (auth-int, auth-conf); a listener with SASL_SSL does both with TLS"
}

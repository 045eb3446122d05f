package config

import (
	"crypto/fips140"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
)

// jvmVariables are the variables whose options reach the JVM of an Apache Kafka broker, through its start scripts or
// through Java itself. A later one overrides an earlier one.
var jvmVariables = []string{"JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "KAFKA_HEAP_OPTS", "KAFKA_JVM_PERFORMANCE_OPTS", "KAFKA_GC_LOG_OPTS",
	"KAFKA_JMX_OPTS", "KAFKA_LOG4J_OPTS", "KAFKA_OPTS", "EXTRA_ARGS", "_JAVA_OPTIONS"}

// jvmProperties returns the -D properties of all jvmVariables. The File of each is the name of its variable.
func jvmProperties(getenv func(string) string) map[string]Setting {
	properties := map[string]Setting{}
	for _, variable := range jvmVariables {
		for name, value := range ParseJVMOptions(getenv(variable)) {
			properties[name] = Setting{Name: name, Value: value, File: variable}
		}
	}
	return properties
}

// jvmPropertyRejectionReason returns why Barnabas rejects a JVM property that restricts access, or "" for any other property.
func jvmPropertyRejectionReason(name, value string) string {
	isOn := strings.EqualFold(value, "true")
	switch name {
	case "com.sun.net.ssl.checkRevocation", "com.sun.security.enableCRLDP", "ocsp.enable":
		if isOn {
			return "Barnabas neither fetches revocation lists nor uses OCSP, so revoked certificates would be accepted; " +
				"it reads lists from the files in barnabas.tls.crl.files"
		}
	case "zookeeper.ssl.crl", "zookeeper.ssl.ocsp":
		if isOn {
			return "Barnabas does not check ZooKeeper's certificates for revocation, so revoked certificates would be accepted"
		}
	case "com.redhat.fips":
		if isOn && !fips140.Enabled() {
			return "this program does not run in FIPS 140-3 mode, so other algorithms would be accepted; see docs/guides/fips.md"
		}
	case saslQOPProperty:
		return saslQOPRejectionReason(value)
	case "java.security.properties":
		return "Barnabas does not read Java's security properties, so disabled algorithms and revocation checks in this file would not apply"
	case "java.security.manager":
		if value != "allow" && value != "disallow" {
			return "Barnabas has no security manager, so its policy would not apply"
		}
	case "jdk.tls.rejectClientInitiatedRenegotiation", "jdk.tls.ephemeralDHKeySize", "jdk.tls.acknowledgeCloseNotify":
		// Go's server never renegotiates and has no finite-field Diffie-Hellman. The last one restricts nothing.
	default:
		prefixes := []string{"jdk.tls.", "jdk.certpath.", "jdk.disabled.", "jdk.security.caDistrustPolicies", "https.protocols", "https.cipherSuites"}
		if slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) }) {
			return "Barnabas does not apply Java's rules for TLS; ssl.enabled.protocols and ssl.cipher.suites limit versions and cipher suites"
		}
	}
	return ""
}

// checkJVMProperties rejects the JVM properties that restrict access on Apache Kafka and would have no effect here.
func (l *loader) checkJVMProperties() {
	for _, name := range slices.Sorted(maps.Keys(l.c.jvm)) {
		s := l.c.jvm[name]
		if reason := jvmPropertyRejectionReason(name, s.Value); reason != "" {
			l.reject(s, reason+". Remove the property to start without this restriction")
		}
	}
	if s, ok := l.c.jvm["javax.net.ssl.trustStore"]; ok {
		if name := l.listenerWithoutTrustStore(); name != "" {
			l.reject(s, "Barnabas does not read this trust store, so listener "+name+
				" would accept client certificates from every CA that this machine trusts. Set ssl.truststore.location")
		}
	}
}

// reject reports a problem with something that is no key and has no secret value, such as a variable.
func (l *loader) reject(s Setting, reason string) {
	l.problems = append(l.problems, &Problem{Setting: s, Reason: reason})
}

// listenerWithoutTrustStore returns the name of a listener that checks client certificates and has no trust store, or "".
// That listener would accept the certificates of all public authorities.
func (l *loader) listenerWithoutTrustStore() string {
	for _, listener := range l.c.listeners(func(string, string, ...any) {}) {
		if listener.Protocol.TLS() && l.c.trustsSystemCAs(&listener) {
			return listener.Name
		}
	}
	return ""
}

// JVMAllows reports whether a JVM property that is a list of allowed values has a value, or is not set.
func (c *Config) JVMAllows(property, value string) bool {
	allowed, isSet := c.jvm[property]
	return !isSet || slices.Contains(SplitCSV(allowed.Value), value)
}

// CheckIssuerURL returns an error if the node may not ask an issuer of tokens at an address, which is the value of a key. Plain HTTP
// to another machine needs an entry in Apache Kafka's list of allowed URLs.
func (c *Config) CheckIssuerURL(key, address string) error {
	const property = "org.apache.kafka.sasl.oauthbearer.allowed.urls"
	u, err := url.Parse(address)
	isExposed := err == nil && u.Scheme == "http" && !isLoopback(u.Hostname())
	switch {
	case address != "" && !c.JVMAllows(property, address):
		return fmt.Errorf("%s is not among the URLs of the JVM property %s", key, property)
	case isExposed && c.IsStrict():
		return fmt.Errorf("%s is not https, which security.profile=strict requires", key)
	case isExposed && c.JVMProperty(property) == "":
		return fmt.Errorf("%s is not https, so keys and secrets would cross the network in clear text. To allow that, add -D%s=URL to KAFKA_OPTS", key, property)
	}
	return nil
}

// checkLoginModules returns an error if the JVM properties with which Apache Kafka limits login modules exclude an entry.
func (c *Config) checkLoginModules(entries []JAASEntry) error {
	const allowed, disallowed = "org.apache.kafka.allowed.login.modules", "org.apache.kafka.disallowed.login.modules"
	for _, e := range entries {
		if !c.JVMAllows(allowed, e.Module) || slices.Contains(SplitCSV(c.JVMProperty(disallowed)), e.Module) {
			return &Problem{Reason: "the JVM property " + allowed + " or " + disallowed + " excludes the login module " + e.Module}
		}
	}
	return nil
}

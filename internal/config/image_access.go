package config

import (
	"slices"
	"strings"
)

// The start scripts of other container images read some variables that are no keys. Each one that restricts access is
// mapped to its key here, or stops the start.

const (
	clientAuthKey      = "ssl.client.auth"
	clientAuthVariable = "KAFKA_TLS_CLIENT_AUTH"
)

// isBitnami reports whether the environment is written for Bitnami's image. With a mounted file that image applies no
// defaults of its own.
func (l *loader) isBitnami() bool {
	return l.o.File == "" && slices.ContainsFunc(l.o.Environ, func(e string) bool { return strings.HasPrefix(e, "KAFKA_CFG_") })
}

// mapClientAuth sets ssl.client.auth as Bitnami's image does: from KAFKA_TLS_CLIENT_AUTH, whose default is required if a
// listener has TLS, and for one listener from KAFKA_TLS_<LISTENER>_CLIENT_AUTH. A key that is set itself takes precedence.
func (l *loader) mapClientAuth() {
	setIfUnset := func(key, value string) {
		if _, isSet := l.c.static[key]; !isSet && value != "" {
			l.set(Setting{Name: key, Value: value, File: FromEnvironment})
		}
	}
	for _, e := range l.o.Environ {
		name, _, _ := strings.Cut(e, "=")
		if listener, ok := clientAuthListener(name); ok {
			setIfUnset(listenerPrefix+lower(listener)+"."+clientAuthKey, l.o.getenv(name))
		}
	}
	setIfUnset(clientAuthKey, l.o.getenv(clientAuthVariable))
	protocols := l.c.static["listeners"].Value + l.c.static["listener.security.protocol.map"].Value
	if l.isBitnami() && strings.Contains(strings.ToUpper(protocols), "SSL") {
		setIfUnset(clientAuthKey, "required")
	}
}

// clientAuthListener returns the listener of a variable KAFKA_TLS_<LISTENER>_CLIENT_AUTH.
func clientAuthListener(variable string) (listener string, ok bool) {
	rest, hasPrefix := strings.CutPrefix(variable, "KAFKA_TLS_")
	listener, hasSuffix := strings.CutSuffix(rest, "_CLIENT_AUTH")
	return listener, hasPrefix && hasSuffix
}

// checkImageVariables refuses the variables of other images that restrict access and are not mapped.
func (l *loader) checkImageVariables() {
	if !l.o.MapEnvironment {
		return
	}
	for _, e := range l.o.Environ {
		name, value, _ := strings.Cut(e, "=")
		s := Setting{Name: name, Value: value, File: FromEnvironment}
		switch {
		case value == "":
		case name == "KAFKA_SSL_TRUSTSTORE_FILENAME", name == "KAFKA_TLS_TRUSTSTORE_FILE":
			l.requireTrustStores(s)
		default:
			if reason := l.imageVariableRefusalReason(name, value); reason != "" {
				l.refuse(s, reason)
			}
		}
	}
	if l.isBitnami() || l.o.getenv(clientAuthVariable) != "" { // that image has a default path for the trust store
		s, _ := l.c.lookup(clientAuthKey)
		l.requireTrustStores(s)
	}
}

// imageVariableRefusalReason returns why Barnabas refuses a variable of Bitnami's image, or "".
func (l *loader) imageVariableRefusalReason(name, value string) string {
	_, isOfListener := clientAuthListener(name)
	plain, isFile := strings.CutSuffix(name, "_FILE")
	switch {
	case isFile && slices.Contains([]string{clientAuthVariable, "KAFKA_OPTS", "KAFKA_CFG_SASL_ENABLED_MECHANISMS", "KAFKA_ZOOKEEPER_PROTOCOL", "KAFKA_MOUNTED_CONF_DIR"}, plain):
		return "Barnabas does not read this variable from a file. Set " + plain + " itself"
	case strings.HasPrefix(name, "KAFKA_TLS_") && strings.HasSuffix(name, "_AUTH") && name != clientAuthVariable && !isOfListener:
		return "Barnabas does not map this variable, so clients would need no certificate. Set KAFKA_TLS_<LISTENER>_CLIENT_AUTH instead"
	case name == "KAFKA_ZOOKEEPER_PROTOCOL" && value != "PLAINTEXT" && l.c.text("zookeeper.connect") != "":
		return "Barnabas does not map this variable, so it would connect to ZooKeeper without TLS and login. Set zookeeper.ssl.* or a JAAS file instead"
	case name == "KAFKA_MOUNTED_CONF_DIR" && l.o.File == "":
		return "Barnabas does not look for server.properties there, so its restrictions would not apply. Mount the file in /bitnami/kafka/config"
	case name == "ALLOW_PLAINTEXT_LISTENER" && !slices.Contains([]string{"yes", "true", "1"}, lower(value)):
		if !slices.ContainsFunc(l.c.listeners(func(string, string, ...any) {}), func(l Listener) bool { return l.Protocol != Plaintext }) {
			return "no listener has TLS or SASL"
		}
	}
	return ""
}

package config

import (
	"errors"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/barnabas-broker/barnabas/internal/base/properties"
	"github.com/barnabas-broker/barnabas/internal/config/imageenv"
)

// keyVariable is a variable that sets a key.
type keyVariable struct{ name, key, value string }

// keyVariables returns the variables that set keys, in the order in which they apply. KAFKA_CFG_* follows Bitnami's rule.
// Other KAFKA_* variables follow the rule of the apache/kafka image: _ is a dot, __ an underscore, ___ a dash. They come
// last, so they take precedence, as they do in Bitnami's image.
func keyVariables(environ []string) []keyVariable {
	var bitnami, others []keyVariable
	for _, e := range slices.Sorted(slices.Values(environ)) {
		name, value, _ := strings.Cut(e, "=")
		switch v := (keyVariable{name: name, key: environmentKey(name), value: value}); {
		case v.key == "" || isServiceVariable(name, value):
		case v.isBitnami():
			bitnami = append(bitnami, v)
		default:
			others = append(others, v)
		}
	}
	return append(bitnami, others...)
}

// VariableSettings returns the settings of variables, for [Options.Overrides]. Unlike [Options.MapEnvironment], it does not look at
// the container, so it also serves for the variables of another one.
func VariableSettings(environ []string) (settings []string) {
	for _, v := range keyVariables(environ) {
		if value, err := v.propertyValue(); err == nil && !strings.HasPrefix(v.key, "barnabas.") {
			v.value = value
		}
		settings = append(settings, v.key+"="+v.value)
	}
	return settings
}

// propertyValue returns the value that Apache Kafka reads after another image has written v to a properties file: a
// backslash begins an escape or continues a line. The error has no part of the value.
func (v keyVariable) propertyValue() (string, error) {
	props, err := properties.ParseText([]byte("key=" + v.value))
	if err != nil {
		return "", err
	}
	if len(props) == 1 {
		return props[0].Value, nil
	}
	// The other images make further keys of the further lines. That cannot be meant for PEM and JAAS.
	for _, suffix := range []string{"sasl.jaas.config", "ssl.keystore.key", "ssl.keystore.certificate.chain", "ssl.truststore.certificates"} {
		if strings.HasSuffix(v.key, suffix) {
			return v.value, nil
		}
	}
	return props[0].Value, errors.New("the value has several lines. End each line but the last with a backslash, or use one variable for each key")
}

// serviceVariable matches the variables that Kubernetes sets in every container for each service of the namespace. It
// does not match NAME_PORT, which may be one of our keys.
var serviceVariable = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`_SERVICE_(HOST|PORT(_.+)?)$|_PORT_[0-9]+_(TCP|UDP|SCTP)(_(PROTO|PORT|ADDR))?$`)
})

func isServiceVariable(name, value string) bool {
	protocol, _, isURL := strings.Cut(value, "://")
	return serviceVariable().MatchString(name) ||
		(strings.HasSuffix(name, "_PORT") && isURL && slices.Contains([]string{"tcp", "udp", "sctp"}, protocol))
}

// environmentKey returns the key that a variable sets, or "".
func environmentKey(name string) string {
	switch _, isOfScript := imageenv.Lookup(name); {
	case isOfScript:
		return ""
	case name == "KAFKA_ZOOKEEPER_CLIENT_CNXN_SOCKET", name == "KAFKA_CFG_ZOOKEEPER_CLIENTCNXNSOCKET":
		return "zookeeper.clientCnxnSocket"
	}
	if rest, ok := strings.CutPrefix(name, "KAFKA_CFG_"); ok {
		key := strings.ReplaceAll(lower(rest), "_", ".")
		key = strings.ReplaceAll(key, "sasl.ssl", "sasl_ssl")
		return strings.ReplaceAll(key, "sasl.plaintext", "sasl_plaintext")
	}
	rest, ok := strings.CutPrefix(name, "KAFKA_")
	if !ok || rest == "" {
		return ""
	}
	key := strings.ReplaceAll(lower(rest), "_", ".")
	key = strings.ReplaceAll(key, "...", "-")
	return strings.ReplaceAll(key, "..", "_")
}

// ParseJVMOptions returns the -Dname=value properties in a list of JVM options, such as KAFKA_OPTS. Spaces inside double or
// single quotes do not split an option. Other options are skipped.
func ParseJVMOptions(opts string) map[string]string {
	props := make(map[string]string)
	var word strings.Builder
	var quote byte
	flush := func() {
		if d, ok := strings.CutPrefix(word.String(), "-D"); ok && d != "" {
			name, value, _ := strings.Cut(d, "=")
			props[name] = value
		}
		word.Reset()
	}
	for i := range len(opts) {
		switch c := opts[i]; {
		case quote != 0 && c == quote:
			quote = 0
		case quote != 0:
			word.WriteByte(c)
		case c == '"' || c == '\'':
			quote = c
		case c == ' ' || c == '\t' || c == '\n' || c == '\r':
			flush()
		default:
			word.WriteByte(c)
		}
	}
	flush()
	return props
}

package config

import (
	"regexp"
	"slices"
	"strings"
	"sync"
)

// notMapped are variables that container images read themselves and do not turn into keys.
var notMapped = []string{"KAFKA_VERSION", "KAFKA_HEAP_OPTS", "KAFKA_LOG4J_OPTS", "KAFKA_OPTS", "KAFKA_JMX_OPTS",
	"KAFKA_JVM_PERFORMANCE_OPTS", "KAFKA_GC_LOG_OPTS", "KAFKA_LOG4J_ROOT_LOGLEVEL", "KAFKA_LOG4J_LOGGERS",
	"KAFKA_TOOLS_LOG4J_LOGLEVEL", "KAFKA_JMX_HOSTNAME", "KAFKA_JMX_PORT", "KAFKA_KRAFT_CLUSTER_ID"}

// EnvironmentProperties turns the variables of container images into keys, sorted by name. KAFKA_CFG_* follows Bitnami's
// rule. Other KAFKA_* variables follow the rule of the apache/kafka image: _ is a dot, __ an underscore, ___ a dash. If
// variables of both kinds set the same key, the one with KAFKA_CFG_* is ignored.
func EnvironmentProperties(environ []string) []Property {
	values := make(map[string]string)
	sorted := slices.Clone(environ)
	slices.Sort(sorted) // for a deterministic result; the loop below gives KAFKA_* precedence over KAFKA_CFG_*
	for _, bitnami := range []bool{true, false} {
		for _, e := range sorted {
			name, value, _ := strings.Cut(e, "=")
			if strings.HasPrefix(name, "KAFKA_CFG_") != bitnami {
				continue
			}
			if key := environmentKey(name); key != "" && !isServiceVariable(name, value) {
				values[key] = value
			}
		}
	}
	props := make([]Property, 0, len(values))
	for _, key := range sortedKeys(values) {
		props = append(props, Property{Name: key, Value: values[key]})
	}
	return props
}

// serviceVariable matches the variables that Kubernetes sets in every container for each service of the namespace. It
// does not match NAME_PORT, which may be one of our keys.
var serviceVariable = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`_SERVICE_(HOST|PORT(_.+)?)$|_PORT_[0-9]+_(TCP|UDP|SCTP)(_(PROTO|PORT|ADDR))?$`)
})

func isServiceVariable(name, value string) bool {
	protocol, _, isURL := strings.Cut(value, "://")
	return serviceVariable().MatchString(name) ||
		strings.HasSuffix(name, "_PORT") && isURL && slices.Contains([]string{"tcp", "udp", "sctp"}, protocol)
}

// environmentKey returns the key that a variable sets, or "".
func environmentKey(name string) string {
	switch {
	case slices.Contains(notMapped, name):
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

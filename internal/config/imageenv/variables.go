package imageenv

import (
	"slices"
	"strings"
)

// Handling is what Barnabas does with a variable.
type Handling string

// The values are the words in docs/reference/image.md.
const (
	Used     Handling = "used"      // it has the effect that it has in its image
	Unused   Handling = "no effect" // it configures something that Barnabas does not have
	Rejected Handling = "rejected"  // it stops the start
)

// Variable is a variable of another image that is not the name of a configuration key.
type Variable struct {
	Name     string
	Handling Handling
	FromFile bool   // Name_FILE may name a file that has the value
	Reason   string // why it is rejected, and what to do
}

// listenerClientAuth stands in [Variables] for one variable of each listener.
const listenerClientAuth = "KAFKA_TLS_<LISTENER>_CLIENT_AUTH"

// Variables returns all variables that this package knows. The caller must not modify the result.
func Variables() []Variable { return variables }

var variables = slices.Concat(
	group(Variable{Handling: Used}, "CLUSTER_ID", "ALLOW_PLAINTEXT_LISTENER", listenerClientAuth,
		"KAFKA_SSL_KEYSTORE_FILENAME", "KAFKA_SSL_KEYSTORE_CREDENTIALS", "KAFKA_SSL_KEY_CREDENTIALS",
		"KAFKA_SSL_TRUSTSTORE_FILENAME", "KAFKA_SSL_TRUSTSTORE_CREDENTIALS",
		"KAFKA_BROKER_USER", "KAFKA_BROKER_PASSWORD",
		"KAFKA_LOGS_DIRS", "KAFKA_SEGMENT_BYTES", "KAFKA_MAX_MESSAGE_BYTES", "KAFKA_ZOOKEEPER_CONNECT_TIMEOUT_MS",
		"KAFKA_CREATE_TOPICS", "KAFKA_CREATE_TOPICS_SEPARATOR"),
	group(Variable{Handling: Used, FromFile: true}, "KAFKA_CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID", "KAFKA_INITIAL_CONTROLLERS",
		"KAFKA_MOUNTED_CONF_DIR", "KAFKA_OPTS", "JAVA_TOOL_OPTIONS", "KAFKA_ZOOKEEPER_PROTOCOL",
		"KAFKA_TLS_TYPE", "KAFKA_TLS_CLIENT_AUTH", "KAFKA_TLS_TRUSTSTORE_FILE", "KAFKA_CERTIFICATE_PASSWORD",
		"KAFKA_CLIENT_USERS", "KAFKA_CLIENT_PASSWORDS", "KAFKA_INTER_BROKER_USER", "KAFKA_INTER_BROKER_PASSWORD",
		"KAFKA_CONTROLLER_USER", "KAFKA_CONTROLLER_PASSWORD"),
	group(Variable{Handling: Unused}, "KAFKA_JVM_PERFORMANCE_OPTS", "KAFKA_GC_LOG_OPTS", "KAFKA_DEBUG",
		"KAFKA_JMX_OPTS", "KAFKA_JMX_HOSTNAME", "KAFKA_JMX_PORT", "JMX_PORT",
		"KAFKA_LOG4J_OPTS", "KAFKA_LOG4J_ROOT_LOGLEVEL", "KAFKA_LOG4J_LOGGERS", "KAFKA_TOOLS_LOG4J_LOGLEVEL", "BITNAMI_DEBUG",
		"KAFKA_VERSION", "KAFKA_HOME", "KAFKA_DATA_DIRS", "KAFKA_ENABLE_KRAFT", "ZOOKEEPER_SASL_ENABLED", "START_TIMEOUT",
		"KAFKA_CLIENT_LISTENER", "KAFKA_CLIENT_SASL_MECHANISM"),
	group(Variable{Handling: Unused, FromFile: true}, "KAFKA_HEAP_OPTS", "KAFKA_CLIENT_LISTENER_NAME",
		"KAFKA_SKIP_KRAFT_STORAGE_INIT", "KAFKA_KRAFT_VERSION",
		"KAFKA_ZOOKEEPER_USER", "KAFKA_ZOOKEEPER_PASSWORD", "KAFKA_ZOOKEEPER_TLS_TYPE", "KAFKA_ZOOKEEPER_TLS_VERIFY_HOSTNAME",
		"KAFKA_ZOOKEEPER_TLS_KEYSTORE_PASSWORD", "KAFKA_ZOOKEEPER_TLS_TRUSTSTORE_FILE", "KAFKA_ZOOKEEPER_TLS_TRUSTSTORE_PASSWORD"),
	group(Variable{Handling: Rejected, Reason: "Barnabas runs no commands. Put the command's result into the variable that needs it"},
		"HOSTNAME_COMMAND", "PORT_COMMAND", "RACK_COMMAND", "BROKER_ID_COMMAND",
		"KAFKA_BROKER_ID_COMMAND", "KAFKA_NODE_ID_COMMAND", "KAFKA_CONTROLLER_QUORUM_VOTERS_COMMAND"),
	group(Variable{Handling: Rejected, Reason: "Barnabas does not run this, so its restrictions would not apply. Set the keys with KAFKA_* variables"},
		"CUSTOM_INIT_SCRIPT", "KAFKA_EXTRA_FLAGS"),
	group(Variable{Handling: Rejected, Reason: "Barnabas does not map this variable, so clients would need no certificate. Set " + listenerClientAuth},
		"KAFKA_TLS_INTER_BROKER_AUTH"),
)

// keysFromFile are the variables for keys that also have the form Name_FILE.
var keysFromFile = []string{"KAFKA_CFG_SASL_ENABLED_MECHANISMS", "KAFKA_CFG_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS"}

func group(v Variable, names ...string) (list []Variable) {
	for _, v.Name = range names {
		list = append(list, v)
	}
	return list
}

// Lookup returns the entry of [Variables] for a name.
func Lookup(name string) (Variable, bool) {
	if _, ok := clientAuthListener(name); ok {
		name = listenerClientAuth
	} else if strings.HasPrefix(name, "KAFKA_TLS_") && strings.HasSuffix(name, "_AUTH") && name != "KAFKA_TLS_CLIENT_AUTH" {
		name = "KAFKA_TLS_INTER_BROKER_AUTH"
	}
	i := slices.IndexFunc(variables, func(v Variable) bool { return v.Name == name })
	if i < 0 {
		return Variable{}, false
	}
	return variables[i], true
}

// clientAuthListener returns the listener of a variable KAFKA_TLS_<LISTENER>_CLIENT_AUTH.
func clientAuthListener(variable string) (listener string, ok bool) {
	rest, hasPrefix := strings.CutPrefix(variable, "KAFKA_TLS_")
	listener, hasSuffix := strings.CutSuffix(rest, "_CLIENT_AUTH")
	return listener, hasPrefix && hasSuffix
}

// Package clientconf reads the properties of a Kafka client, as Java's clients and tools
// take them from a file (security.protocol, sasl.jaas.config, ssl.truststore.location), and
// makes the settings of a franz-go client of them.
//
// A [Client] is immutable. Keys that have no effect here are ignored, as Java's clients do. A setting that cannot be honored
// is an error if the connection would be less safe without it. Errors never contain secrets.
package clientconf

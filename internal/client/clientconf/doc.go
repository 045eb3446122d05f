// Package clientconf reads a Kafka client's properties file in the format of the Java clients (security.protocol,
// sasl.jaas.config, ssl.truststore.location and so on), and converts it to the settings of a franz-go client.
//
// A [Client] is immutable. Keys that have no effect here are ignored, as Java's clients do. A setting that cannot be honored
// is an error if the connection would be less safe without it. Errors never contain secrets.
package clientconf

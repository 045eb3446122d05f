// Package rest is an HTTP API to write and read records, for programs without a Kafka client. It follows Confluent's REST
// API: v2, and the parts of v3 that scripts use.
//
// Each request is made with the rights of its caller: a Kafka client dedicated to that caller sends it to the brokers as if
// the caller had connected itself. See [Options].
package rest

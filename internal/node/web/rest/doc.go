// Package rest is an HTTP API to write and read records, for programs without a Kafka client. It follows Confluent's REST
// API: v2 with its consumers, and v3 with its streams of records and its administration.
//
// Each request is made with the permissions of its caller: a Kafka client dedicated to that caller sends it to the brokers as if
// the caller had connected itself. See [Options].
//
// Each route lists its query parameters and names a struct for its body. A request with any other parameter or field is rejected, and the
// error names it.
package rest

// Package prom connects a node's metrics to prometheus/client_golang.
//
// [Samples] collects what the node writes. A [Handler] adds the metrics of the Go runtime and of the process, and has the
// library negotiate, encode and compress the response.
//
// The package does not use the library's default registry, because brokertest runs many nodes in a user's process.
package prom

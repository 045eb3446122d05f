// Package exposition connects a node's metrics to prometheus/client_golang.
//
// The parts of a node count in their own atomic variables. For each scrape they write the current values to a [Writer]:
// they begin a metric family, and then write its samples. A [Handler] adds the metrics of the Go runtime and of the
// process, and has the library negotiate, encode and compress the response.
//
// The package does not use the library's default registry, because brokertest runs many nodes in a user's process.
package exposition

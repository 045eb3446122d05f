// Package prom serves a node's metrics to Prometheus.
//
// A [Handler] sends each sample in the text format while the node writes it. The model of prometheus/client_golang would hold all
// series in memory, and a broker has three for each committed offset. The library only supplies the metrics of the Go runtime and
// of the process. [Samples] collects the same text for tests.
//
// The package does not use the library's default registry, because brokertest runs many nodes in a user's process.
package prom

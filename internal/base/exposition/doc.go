// Package exposition is how the parts of a node report their metrics.
//
// Each part counts in its own atomic variables. For each scrape it writes the current values to a [Writer]: it begins a metric family, and
// then writes the samples of that family. Only package prom imports Prometheus' libraries, so importers of brokertest do not compile them.
package exposition

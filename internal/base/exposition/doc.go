// Package exposition is how the parts of a node report their metrics.
//
// They count in their own atomic variables. For each scrape they write the current values to a [Writer]: they begin a metric
// family, and then write its samples. Only package prom imports Prometheus' libraries, so importers of brokertest do not
// compile them.
package exposition

// Package exposition is how the parts of a node report their metrics.
//
// Each part counts in its own atomic variables. For each scrape it writes the current values to a [Writer]: it begins a metric family, and
// then writes the samples of that family.
//
// Writer hides Prometheus' libraries from the parts. Only the subpackage prom imports those libraries. So a program that embeds a broker
// without prom, such as a test that uses package brokertest, does not have to compile them.
package exposition

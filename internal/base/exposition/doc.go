// Package exposition writes metrics in Prometheus' text format.
//
// A [Writer] builds one response: the caller begins a metric family, and then writes its samples. The Writer knows nothing
// about what is measured and keeps no state between responses. It is not safe for concurrent use.
package exposition

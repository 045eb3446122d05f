// Package latency reports what a broker spends its time on: the phases of requests, waiting for followers and disks, and pauses of the
// process.
//
// It measures nothing itself. A [Service] reads the sums that the broker's parts keep, exports them as metrics, and reports to tools how
// much they have grown in the last 30 to 60 seconds. All methods may be called from any goroutine.
package latency

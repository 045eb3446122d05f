// Package latency reports where the time of a broker goes: to the phases of requests, to followers, to disks and to pauses.
//
// It measures nothing itself. A [Service] reads the sums that the broker's parts keep, exports them as metrics, and gives tools
// their growth in the last 30 to 60 seconds. All methods may be called from any goroutine.
package latency

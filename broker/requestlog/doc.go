// Package requestlog logs finished requests: a few of the slow ones, and all while kafka.request.logger is at DEBUG.
//
// A line never has a record or a secret, because it takes from a request only numbers and the strings of an allow-list. A request
// never waits for the log: one goroutine writes the lines, and those that find its queue full are counted and dropped. All
// methods may be called from any goroutine.
package requestlog

// Package requestlog logs finished requests. It logs a sample of the slow requests, and every request while kafka.request.logger is at
// the level DEBUG.
//
// A line never contains a record or a secret. From the body of a request it takes only numbers, booleans, topic ids, and the strings of
// the fields on an allow-list.
//
// A request never waits for the log. It puts its line into a queue, and one goroutine writes the lines. If the queue is full, the line is
// dropped and counted. All methods may be called from any goroutine.
package requestlog

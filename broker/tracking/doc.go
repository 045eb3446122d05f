// Package tracking observes requests and connections, and reports them to the table of clients in package activity. A [Conn] reports what
// the requests of one connection do, and why they fail. [Rejected] reports the clients that fail before their first request. A [Review]
// asks the other brokers whether the cause of a failure still exists.
//
// The package only observes: it never changes the response to a Kafka request.
package tracking

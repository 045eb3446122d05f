// Package tracking feeds the table of clients of package activity. A [Conn] reports what the requests of one connection do, and
// why they fail. [Rejected] reports the clients that fail before their first request. A [Review] asks the other brokers whether
// such a failure still holds.
//
// No response to a Kafka request depends on this package.
package tracking

// Package tracking reports what Kafka clients do to the table of package activity, which counts it and finds the clients that keep
// failing.
//
// A [Conn] reports the requests of one connection, and why they fail. [Rejected] reports clients that fail before their first request, for
// example at the login. A [Review] asks the other brokers whether the cause of a failure still exists.
//
// The package only observes requests. It does not reject them or change their responses.
package tracking

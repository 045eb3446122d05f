// Package quota measures how much of a broker's capacity clients use, and computes how long they must be throttled. [Limits]
// are the quotas in force, a [Manager] does the measuring, and a [Client] is one connection's handle to it.
//
// Rates are computed as in Kafka: over quota.window.num samples of quota.window.size.seconds each, with a throttle time
// that brings the rate down to the bound. This package never waits, reads no clock and knows no connections: the caller
// passes the time and throttles the client. Limits are immutable. Any number of goroutines may use a Manager and its
// Clients.
package quota

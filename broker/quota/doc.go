// Package quota measures how much of a broker's capacity clients use, and computes how long they must be throttled. [Limits]
// are the quotas in force, a [Manager] does the measuring, and a [Client] is one connection's handle to it.
//
// Rates are computed as in Apache Kafka, over quota.window.num samples of quota.window.size.seconds each. The throttle time is the pause
// that brings the client's rate down to its quota, which this package calls the bound. A sensor holds the samples for one kind of quota,
// and all clients that share the quota use the same sensor.
//
// This package never waits and knows no connections: the caller passes in the time, and throttles the client. Limits are immutable. A
// Manager and its Clients are safe for concurrent use.
package quota

// Package brokerclient sends requests to the other brokers of the cluster.
//
// A [Pool] holds the connections. A [Client] sends single requests over them. A [Sender] is for a caller with many concurrent requests,
// which it can combine. Only replication and the probes of other brokers use a [Connection] of their own.
//
// A broker that has failed may never respond. So that callers need not wait for a timeout, [Pool.Apply] follows the metadata: it closes
// the connections to a broker that becomes fenced, and fails the calls to a leader that has been replaced. Such a call may still take
// effect, as after a timeout.
package brokerclient

// Package brokerclient sends requests to the other brokers of the cluster. Features send single requests with a [Client], and
// many with a [Sender], which combines them. Only replication and the checks of other brokers have a [Connection] of their own.
//
// No call waits for a broker that the cluster has given up. [Pool.Apply] closes the connections to a broker that becomes fenced, and
// fails the calls to a leader that is replaced. Such a call may still take effect, as after a timeout.
package brokerclient

// Package brokerclient sends requests to the other brokers of the cluster. A follower fetches from its leader over a
// [Connection]. Coordinators use a [Sender], which combines many items into one request.
//
// No call waits for a broker that the cluster has given up. [Pool.Apply] closes the connections to a broker that becomes fenced, and
// fails the calls to a leader that is replaced. Such a call may still take effect, as after a timeout.
package brokerclient

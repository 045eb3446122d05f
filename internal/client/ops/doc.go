// Package ops is what the console, the command line and the balancer do to a cluster by Kafka requests: it reads the state
// of the cluster and the lag of groups, plans offset resets, and starts reassignments.
//
// A [Client] sends the requests. [NewClient] makes one of a kgo client. The console has its own, which keeps its bounds on time
// and memory, because this package starts no retries and keeps no cache. A [Cluster] adds connections to single brokers, which
// reading a [State] needs.
//
// An [Admin] has the other requests of the two command lines: topics, settings, ACLs, SCRAM users and delegation tokens.
//
// The package works with any Kafka cluster, and the broker checks the permissions of the client's user. It prints and logs
// nothing. A request that fails yields an [Error], which wraps the Kafka error code or the network error.
package ops

// Package ops implements the cluster operations that the web console, the command line and the balancer share. For example, it reads the
// state of the cluster and the lag of groups, plans offset resets, and starts reassignments. It does all this as a Kafka client.
//
// A [Client] sends the requests. [NewClient] wraps a client of franz-go. The console supplies its own Client, which enforces the console's
// limits on time and memory; that works because this package adds no retries and keeps no cache. A [Cluster] adds connections to single
// brokers, which are needed to read a [State]. An [Admin] provides the other requests of packages cli and kafkatools: topics, settings,
// ACLs, SCRAM users and delegation tokens. Cluster and Admin are safe for concurrent use.
//
// The package works with any Kafka cluster, except where it calls package adminapi for a feature that only Barnabas has. The broker checks
// the permissions of the client's user. The package prints and logs nothing. A request that fails yields an [Error], which wraps the Kafka
// error code or the network error.
package ops

// Package ops implements the cluster operations that the web console, the command line and the balancer share. For example, it reads the
// state of the cluster and the lag of groups, plans offset resets, and starts reassignments. It does all this as a Kafka client.
//
// A [Client] sends the requests. [NewClient] wraps a client of franz-go. The console supplies its own Client, which enforces the console's
// limits on time and memory; that works because this package adds no retries and keeps no cache. A [Cluster] adds connections to single
// brokers, which are needed to read a [State]. An [Admin] provides the other requests of the commands. Cluster and Admin are safe for
// concurrent use.
//
// Only this package builds Kafka requests that change a cluster; package mirrorctl changes mirrors through adminapi. A function named
// Plan… checks a change, and returns a [Plan] with its effects and warnings. The commands and the console execute such plans. Package
// apply orders the changes of many entries itself, and gets their warnings from the same functions. kafka-*.sh and the REST API accept
// all that a broker accepts, so they call the functions that a plan sends with, such as [DeleteTopics].
//
// The package works with any Kafka cluster, except where it calls package adminapi for a feature that only Barnabas has. The broker checks
// the permissions of the client's user. The package prints and logs nothing. A request that fails yields an [Error], which wraps the Kafka
// error code or the network error.
package ops

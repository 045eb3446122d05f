// Package node wires one process of a cluster together, for the program and for package brokertest.
//
// [Open] starts the parts in this order, and [Node.Close] ends them in the opposite one: the administration port, the data
// directories, the metadata store, the broker, the HTTP listeners (console, REST API, schema registry, metrics), the checks
// for incidents and the balancer. [Run] adds the program's log lines and the notifications to systemd.
//
// It is the only package that knows which metadata store is in use.
package node

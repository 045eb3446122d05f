// Package node assembles one process of a cluster, a [Node], from its parts. The program and package brokertest both use it. A node has
// data directories and a metadata store. Unless it is only a controller, it also has a broker.
//
// [Open] starts the administration port first. It then calls [Decide], which checks the configuration and chooses the metadata store
// before anything is written. Next it opens the data directories, the metadata store and the broker, with the HTTP listeners (console,
// REST API, schema registry, metrics) and the services. A [Service] is a feature that runs beside the broker, such as tiered storage or
// the balancer. [Run] adds the program's log lines and the notifications to systemd.
//
// [Node.Close] stops the services and the broker, then closes the data directories, and then the store. It closes the administration port
// last, so that the process counts as alive during a long stop.
//
// This package chooses the implementation of metadata.Store. The broker sees only that interface.
package node

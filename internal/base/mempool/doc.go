// Package mempool divides the memory limit of a node among its pools. Each user of a pool has an [Account] in the node's [Budget]. It
// counts its live heap there, without a margin, and package limit has the rule for the share of one client.
//
// The limit first loses a fixed base and the headroom of the garbage collector. The rest is given out in this order:
//
//  1. Metadata and replicas have fixed limits, because the controller enforces them for the whole cluster.
//  2. Lasting state shares a fixed part of what these limits leave. So the load of the moment never gets a group rejected.
//  3. Work borrows all that the first two do not hold now. If they grow, it gets nothing new until it fits again.
//  4. Caches borrow only while there is plenty, and shrink before work has to wait.
//
// A reserve is never lent, because the holder of one pool often waits for another: a write waits for the fetch of a follower.
//
// The package reads no statistics of the runtime, so several nodes can run in one process. TestAllPoolsFull in tests/faults/budget
// checks that a full node stays within its limit.
package mempool

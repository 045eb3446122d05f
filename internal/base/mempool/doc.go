// Package mempool divides the memory limit of the process among the pools of a node. It has only their sizes: the owner of a
// pool counts its use, and package limit has the rule for the share of one client.
//
// The parts add up to the memory limit, so no overcommit is intended, and a new pool takes its part from the others. Pools
// lend each other nothing, because the holder of one often waits for another: a write waits for the fetch of a follower.
//
// The garbage collector and what no pool counts have the rest: the tenth of a container that is above the memory limit, and the
// margin by which the owners overestimate. TestAllPoolsFull in tests/faults/budget checks that this is enough.
package mempool

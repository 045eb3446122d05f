//go:build nodesim

// Package history runs one history of the simulation of whole nodes. Only package nodesim can build it.
//
// A world has one or two sites. A site is a cluster of machines, each with a disk and a process that runs a node. Workloads start
// applications and commands, each in a process of its own, and check what those get. For a part of the history, faults are injected into
// all of these.
//
// Only one goroutine runs at a time, and it runs until it blocks. So this package needs no locks. All randomness is that of
// math/rand, which the seed decides. The first violation ends the program.
package history

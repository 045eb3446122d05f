// Package env holds what a node uses of its machine: the network, the file system, and the id of the current boot.
//
// A node gets all of these from one [Env], so that a simulation can replace them and run whole nodes without a socket or a real
// file. The linter rejects direct calls to the operating system in the node's packages; .golangci.yml lists the exceptions. Env
// has no clock, because testing/synctest can already replace the time. Everything in this package is safe for concurrent use.
package env

// Package env is what a node takes from its machine: the network, the files and the boot id.
//
// A node gets them from one [Env], so that a simulation can run whole nodes without a socket or a real file. The linter rejects
// direct calls of the operating system in the node's packages; .golangci.yml lists the exceptions. Time is not here, because
// testing/synctest replaces it. Everything in this package is safe for concurrent use.
package env

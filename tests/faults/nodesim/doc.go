// Package nodesim builds and runs the simulation of whole nodes. Package history is the simulation itself.
//
// One process runs one history: real nodes, franz-go's clients and the operator's commands, in one bubble of testing/synctest,
// on a network and disks in memory. The seed chooses the cluster, the workloads, the faults and the order of goroutines.
//
// That needs a changed Go runtime. The tests here generate it as an overlay in a temporary folder, for that program alone.
// docs/internals/simulation.md has the design and the commands.
package nodesim

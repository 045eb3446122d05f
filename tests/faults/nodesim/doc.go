// Package nodesim builds and runs the simulation of whole nodes. Package history is the simulation itself.
//
// One process runs one history: real nodes, franz-go's clients and the operator's commands, in one bubble of testing/synctest,
// on a network and disks in memory. The seed chooses the cluster, the workloads, the faults and the order of goroutines.
//
// That needs a changed Go runtime. The tests here generate it as an overlay in a temporary folder, for that program alone.
// docs/internals/simulation.md has the design and the commands.
//
// # Why a seed replays
//
// A node gets its network, its files and its boot id from env.Env, and the linter rejects a way around it. The time is that of
// testing/synctest. The changed runtime does the rest:
//
//   - The seed chooses the next goroutine, which then runs until it blocks.
//   - The seed decides select, equal timers, random numbers and the order of maps. Keys with an address share one hash.
//   - A wait for a mutex lets the clock advance. In the stock runtime it freezes the clock.
//   - Goroutines and timers belong to a simulated process. A kill or a pause stops them where they are.
//   - Garbage is collected at fixed times of the fake clock.
package nodesim

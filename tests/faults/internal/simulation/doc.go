// Package simulation runs a cluster in one goroutine, with virtual time, network and disks.
//
// A [Cluster] has brokers, producers and consumers. The brokers are made of the real code of
// replication, log and metadata/controller; the Raft log, the network between hosts and the file
// systems are simulated. Everything that happens is an event of one queue, and every choice comes from one seed, so
// a seed is one history: it runs again exactly, whatever fails in it.
//
// Disks fail too: a whole one of several, the files of one replica, for lack of room, and opens for lack of descriptors (troubles.go).
//
// In two of three histories, followers that are in sync use replica streams, whose connections are delayed, cut, stalled and reset
// (stream.go). The others replicate by Fetch alone (follow.go).
//
// Some histories have barnabas.durable=on or auto (durable.go). Brokers stop cleanly, also two at the same moment (stop.go), and
// replicas move between brokers.
//
// Every fifth history has tiered storage with a faulty store (object_store.go): uploads, merges, sweeps, and in some a takeover by
// another cluster (tiering.go).
//
// Every thirteenth history has gray failures (gray.go): a stalled disk, a slow broker, a listener that is blocked in one direction,
// and metadata that stays behind. Its brokers report their progress, and verdicts.go checks what the controller makes of that. Half
// of these histories have no other faults. In them each demotion must have its fault, and each lasting fault must move leaderships.
//
// [RunLosses] has histories of the same cluster in which the bucket loses any objects or goes back in time, and topics are purged
// (losses.go). The store also gets uploads of superseded records (superseded.go).
//
// [RunOperators] is a simulation of its own, for what operators do to several small clusters with one store (operators.go).
//
// Transactions, compaction, mirrors, end offsets and moves between data directories are tested in tests/faults/nodesim, which also
// gets all new cases.
//
// Faults stay within what Kafka promises to survive: see [Cluster.mayLosePower]. A checker (check.go) then
// holds the cluster to these promises at every event.
package simulation

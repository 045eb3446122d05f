// Package replica has [Log], the record batches of one partition replica. The broker knows it as log.Log.
//
// A Log joins three parts: its files ([segment.Set]), the producer state that is derived from them ([replay.Producers]), and how much of
// both is on the disk ([durable.State]). It adds a role, leader or follower, and the operations that need more than one part: appends,
// reads, rolls, truncations and retention. The logs of a node have one [Shared].
//
// Each exported method of Log is a part of the broker's API. What only package log may do is a function, such as [DiskOf]. That package
// creates, loads, moves and closes logs. Packages cleaner and repair see a log through [Cleanable] and [RepairTarget].
//
// # Locks
//
// The log's lock is the mutex of its files. Each change holds it, and so does the caller of a method whose name ends in Locked. Reads
// normally do not; see [Log.retryRead]. The order is Log.repairMu, abortedTxns.replayMu, the log's lock.
package replica

// Package log stores one partition replica as an ordered run of record batches, and all the replicas of a broker in its
// data directories.
//
// A [Log] is a directory of segments, each a group of files named after its base offset: batches (.log), sparse offset
// index (.index), sparse time index (.timeindex), aborted transactions (.txnindex, only if there are any) and a snapshot
// of the producer state at its start (.snapshot). The bytes are those that Apache Kafka 3.9 writes; its tools and its
// broker read our directories, and we read theirs. A [Manager] owns the data directories: their locks, identity files and
// checkpoints, the logs in them, and all background work. A [Config] is the effective settings of one topic, immutable.
//
// One goroutine at a time appends to a log; any number read, without a lock. A read does not copy bytes. It returns a
// [Region]: a range of a file that stays readable until it is released, whatever happens to the segment.
//
// # Durability
//
// Only an append may be lazy. It returns when the batches are in the page cache; [Log.WaitDurable] waits for the disk. What
// follows from appends is as lazy: index entries, a roll, producer snapshots, leader epochs, and the rise of the recovery
// point and the high watermark. Recovery rebuilds all of these from the batches.
//
// Every other operation returns when all that it has changed or relies on is on the disk: a start, a creation, a flush, a
// truncation, a new log start offset, retention, compaction, a move, a deletion and a shutdown. No operation therefore has to
// ask what an earlier one has left unsynced. Two kinds of files are never synced: progress notes, which only describe the page
// cache, and the removal of files whose names already mark them as deleted.
//
// The package assumes that changes of names within one directory reach the disk in their order.
//
// A [WAL] has the same segments and no manager. It holds the metadata log, and syncs each append.
//
// # Parts
//
// The packages below log/internal know neither a Log nor a Manager: vfs (the file system), index (the three indexes of a
// segment), producer (producer state and its snapshots), checkpoint (offsets, leader epochs and other small files),
// offsetmap (the keys that compaction has seen) and tailcopy (the end of a file in memory).
//
// # Resources
//
// An idle log uses a few hundred bytes of memory: no descriptor, goroutine, timer or buffer is kept for it. Files are
// opened when needed and closed again when too many are open.
//
// The package knows nothing about other replicas beyond the offsets that its caller passes, and nothing about
// clients or the network. It accesses the clock and the file system only through [ManagerOptions].
package log

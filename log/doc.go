// Package log stores the records of a broker on its disks. Each partition replica is a [Log]: an ordered sequence of record
// batches.
//
// A Log is a directory of segments. A segment is a group of files that are named after its base offset: the batches (.log), a
// sparse offset index (.index), a sparse time index (.timeindex), the aborted transactions (.txnindex, only if there are any),
// and a snapshot of the producer state at the base offset (.snapshot). Appends go to the last segment, the active one. To roll
// means to begin a new active segment. The files have the formats of Apache Kafka 3.9, so each of the two brokers can read the
// directories of the other.
//
// A [Manager] owns the data directories: their locks, identity files and checkpoints, the logs in them, and all background work.
// A [Config] holds the effective settings of one topic, and is immutable.
//
// # Appends and reads
//
// One goroutine at a time appends to a log. [Log.AppendGroup] validates the batches of a Produce request without the log's lock.
// Under the lock it assigns offsets, checks the producer's epoch and sequence, and writes the batches.
//
// Any number of goroutines read at the same time, and normally do not take that lock. A read does not copy the records.
// It returns a [Region], which is a range of a file that the caller can pass to sendfile. The region keeps the file open until it
// is released, so retention or compaction can delete the segment while a response is being sent.
//
// The batches of an encrypted topic are stored encrypted. To seal a batch means to encrypt it, and to open a batch means to
// decrypt it.
//
// # Durability
//
// An append is the only operation that returns before its changes are on the disk. It returns when the batches are in the page
// cache, and [Log.WaitDurable] waits for the disk. The side effects of an append do not wait either: index
// entries, a roll, producer snapshots, leader epochs, and the rise of the recovery point and the high watermark. After a crash, recovery
// rebuilds all of these from the batches.
//
// Every other operation returns only when all that it has changed or relies on is on the disk: a start, a creation, a flush, a truncation,
// a new log start offset, retention, compaction, a move, a deletion and a shutdown. So no operation has to find out what an earlier
// operation has left unsynced.
//
// There are two exceptions. The first is the progress file, whose notes say how far each log has been written into the page cache. It is
// never synced, because it is of no use after a reboot. The second is the removal of a file whose name already marks it as deleted.
//
// The package assumes that creations, renames and removals within one directory reach the disk in the order in which they were
// made.
//
// A [WAL] is a log with the same segment files, but without a manager. It holds the metadata log, and syncs each append.
//
// # Damage and repair
//
// A start cuts off a torn tail: all that follows a place which a crash has left incomplete, and which no sync has covered.
// Offsets whose batches the disk has changed or lost are damage. A start, a reader or the background check finds damage, and the log lists
// it in a file. Readers wait there until [Log.Repair] has installed the batches of another replica, or [Log.AcceptLoss] has given them up.
// A hole is damage or an accepted loss. A gap is just offsets without a batch, as compaction leaves them.
//
// # Parts
//
// The other parts are in log/internal. Each imports only those below it.
//
//	log                the Manager: data directories, creation, deletion, moves, old logs, background work
//	replica            the Log: role, append, read, roll, truncate, retention, tiered reads
//	repair             copies and installs good batches, accepts a loss, checks the disk
//	recovery, cleaner  the start of a log; compaction
//	durable            how much of a log is on the disk; syncs, flushes and deletions of files
//	replay, journal    producer state as derived from the batches; the file through which the logs of a disk share a sync
//	segment            the files of one log: scanning, verification, the list of damage
//	datadir            one data directory: failures, space, checkpoint entries, the progress file
//
// Below those are vfs (the file system), index, producer and checkpoint (the formats of files), offsetmap (the keys that compaction has
// seen) and endcopy (a copy of the end of a file in memory).
//
// # Resources
//
// An idle log uses a few hundred bytes of memory: no descriptor, goroutine, timer or buffer is kept for it. Files are opened when
// needed and closed again when too many are open.
//
// The package knows nothing about other replicas beyond the offsets that its caller passes, and nothing about the network.
// [ManagerOptions] supplies the file system, and the clock by which records and producers expire.
package log

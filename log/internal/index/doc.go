// Package index reads and writes the index files of a segment, in the formats of Apache Kafka.
//
// A [Sparse] is the offset index or the time index of a segment that is being written. A [Cache] searches the complete
// file of an older segment. A [Txn] lists a segment's aborted transactions.
//
// One goroutine at a time changes an index, with the lock of its log held; any number search it. No index keeps its file
// open, and none syncs it: package log does that, and rebuilds an index from the batches after a crash.
package index

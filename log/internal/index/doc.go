// Package index reads and writes the index files of a segment, in the formats of Apache Kafka.
//
// The offset index maps offsets to positions in the segment's .log file, and the time index maps timestamps to offsets. Both are
// sparse: only some batches have an entry, so a reader looks up the nearest earlier entry and scans from there. A [Sparse] is
// such an index for a segment that is being written. A [Cache] searches the complete index file of an older segment. A [Txn]
// lists a segment's aborted transactions.
//
// One goroutine at a time changes an index, with the lock of its log held. Any number of goroutines may search it. This package
// keeps no file open and syncs none. Package durable syncs the files, and package recovery rebuilds an index after a crash.
package index

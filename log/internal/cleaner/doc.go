// Package cleaner compacts logs: of each key it keeps the newest record. It sees a log only through the interface [Log].
//
// It works like Apache Kafka's LogCleaner. A [Cleaner] picks the dirtiest log (pick.go), and makes a pass over it (pass.go), which has two
// steps. The first reads the dirty part, from the cleaner's checkpoint up to the first segment that may not be compacted yet, into a map from
// each key to its newest offset. The second rewrites all segments from the first one up to where the map ends, and combines them into segments
// of full size. It drops records for which the map has a newer offset, old tombstones, records of aborted transactions, and the markers of
// transactions that have no records left (filter.go). Unlike Apache Kafka, it holds tombstones and markers for as long as another replica
// needs them (hold.go).
//
// Invariant: the checkpoint is never above the offset up to which the log has been compacted. Otherwise a tombstone could
// expire before it has removed the older values of its key. So a pass writes the checkpoint last, and a truncation, a move and
// a deletion pause the cleaner and correct the checkpoint.
//
// Cleaner.mu guards the cleaner's own state, and is never held during I/O. Memory is bounded by DedupeBufferSize and IOBufferSize, except
// for batches larger than the latter, and is released after each pass.
package cleaner

// Package checkpoint reads and writes the small state files of logs and data directories.
//
// A [File] holds one offset for each partition of a data directory. An [EpochCache] holds the leader epochs of one log.
// The file partition.metadata holds a log's topic id, and a marker file records a clean shutdown.
//
// The formats are those of Apache Kafka. All files but the marker also have a checksum, in a place that Apache Kafka
// ignores. Package log decides when a file is written, and what to do about a damaged one.
package checkpoint

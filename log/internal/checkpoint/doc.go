// Package checkpoint reads and writes the small state files of logs and data directories.
//
// A [File] holds one offset for each partition of a data directory, such as its high watermark. An [EpochCache] holds the offset
// at which each leader epoch of one log began. The file partition.metadata holds a log's topic id, and a marker file records a
// clean shutdown.
//
// The files have the formats of Apache Kafka. Except for the marker, they also have a checksum, in a place that Apache Kafka
// ignores. The callers decide when a file is written, and package recovery what to do about a damaged one.
package checkpoint

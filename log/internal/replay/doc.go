// Package replay keeps the producer state of a log in line with its batches, and limits the memory for producers on a node.
//
// Package producer has the rules for sequences and transactions, and knows no segments. [Producers] connects it to the files of one log.
// It loads a snapshot, recalls the batches before it, and replays those after it (replay.go). It also writes snapshots and the
// entries of the transaction indexes, and knows the last stable offset. A [Limit] counts the producers of all logs.
//
// Producers is guarded by the log's lock, which is the mutex of its [segment.Set]. The caller of a method whose name ends in Locked holds
// it. The flushes of package durable sync the files that are written here.
package replay

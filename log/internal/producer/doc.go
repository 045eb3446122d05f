// Package producer keeps the state of the idempotent and transactional producers of one partition.
//
// A [StateManager] checks the epoch and the sequence numbers of each batch, recognizes retries, and knows the open
// transactions. It saves this state in snapshot files, in the format of Apache Kafka.
//
// The package reads no segments and takes no lock. Package log passes it each batch, replays the batches after a snapshot,
// and guards it with the lock of the log.
package producer

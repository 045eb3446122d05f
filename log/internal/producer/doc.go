// Package producer keeps the state of the idempotent and transactional producers of one partition.
//
// Such a producer sends its producer id, its epoch and a sequence number with each batch. A [StateManager] remembers these for
// the last batches of each producer. So it can recognize a retry of a batch that is already stored, and reject a batch that is
// out of order or has an old epoch. It also knows the open transactions, which determine the last stable offset. It saves this
// state in snapshot files, in the format of Apache Kafka.
//
// The package reads no segments and takes no lock. Package replica passes it each appended batch, and guards it with the lock of the
// log. To restore the state, package replay loads a snapshot and replays the batches that follow it.
package producer

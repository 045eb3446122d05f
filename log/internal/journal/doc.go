// Package journal is a write-ahead log that all logs of a data directory share, so that one sync makes the batches of many logs durable.
//
// Package durable copies the unsynced batches of all waiting logs into one [Frame], with a [Record] for each log, and syncs that frame.
// After a power cut, package recovery copies the batches that the logs have lost back from what it has [Found] here.
//
// A sync of the journal is also cheaper than that of a single log. A log grows, so its sync has to wait until the file system has recorded
// the new size and the new blocks. The files of the journal are filled with zeros before their first use, and are then only overwritten,
// with direct I/O if the file system has it.
//
// After the start, any goroutine may use a [Journal]. It knows a log only as a [Member].
package journal

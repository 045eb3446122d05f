// Package txn coordinates transactions: it gives transactional producers their producer id and epoch, remembers which
// partitions a transaction has written to, decides whether it commits or aborts, and then writes this outcome as a
// marker to each of these partitions.
//
// [Handlers] serves the Kafka APIs and authorizes their requests. A [Coordinator] manages the transactional ids whose partition of
// __transaction_state this broker leads. Package coordinator loads these partitions and writes their records. For each partition, a pure
// state machine, the core, makes all decisions: it takes an event and the time, and returns records to write, markers to send and
// responses. It has no goroutine, clock or I/O, so a simulation test can drive it too.
//
// A decision is written to __transaction_state, in Apache Kafka's record schemas, and replicated before the producer gets its response and
// before a marker is sent. Each marker is sent again until it has been written; only then can the producer's next transaction begin. If
// the producer begins it earlier, its requests wait at the coordinator. The coordinator may append a record for a transactional id before
// the earlier records for that id are replicated; see pending.go.
//
// Every request method of a Coordinator takes a done function and calls it exactly once, now or later, from any goroutine and with no lock
// of this package held; done must not block. A Coordinator does not create its topic, and does not tell clients which broker coordinates
// their id.
package txn

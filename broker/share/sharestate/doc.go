// Package sharestate is the share coordinator (KIP-932): it keeps what the share groups have
// processed, in the internal topic __share_group_state, in Apache Kafka's record schemas.
//
// A [Key] identifies the state of one group in one partition. A [Coordinator] holds the states that one broker is
// responsible for: it has one shard for each partition of __share_group_state that this broker leads. The Java hash code of
// a key selects that partition. The leader of a partition that a share group consumes reads the state from here and writes
// its changes back.
//
// A request changes the state in memory first. It gets its response when the records that store this change, and all earlier records, are
// replicated. If the records cannot be written, the change is reverted, or the state is reloaded from the log.
//
// Every request method calls its done function exactly once, now or later, from any goroutine and
// with no lock of this package held. Methods may be called from any number of goroutines.
package sharestate

// Package locks delivers the records of a partition to the members of a share group (KIP-932).
//
// The central type is [Partition], the state of one share group in one partition: which records are locked for which member,
// how often each was delivered, and which are finished. It is a pure state machine: the caller reads the log, keeps the
// time, and stores each [Write]. A [State] is the stored form, from which a Partition is rebuilt after a restart or on
// another broker.
//
// A Partition has no mutex; the caller must synchronize access.
package locks

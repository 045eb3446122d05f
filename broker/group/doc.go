// Package group coordinates groups: those of the classic protocol (JoinGroup, SyncGroup,
// Heartbeat, LeaveGroup), consumer groups (KIP-848), in which classic members may take part,
// share groups (KIP-932) and streams groups (KIP-1071); committed offsets, and their administration.
//
// A [Coordinator] manages the groups whose partition of __consumer_offsets this broker leads. Package coordinator loads
// these partitions and writes their records. For each partition, a pure state machine, the core, makes all decisions: it
// takes an event and the time, and returns responses, records to write and its next deadline. It has no goroutine, clock or
// I/O, so tests can drive it with recorded transcripts and simulations. The code around the core that does the I/O is called
// the shell.
//
// Members of consumer, streams and share groups follow the same rules, which are in members.go. Package assign
// computes their assignments.
//
// The memory of each group counts for a principal in the broker's budget; see budget.go.
//
// The coordinator logs and keeps why groups change (history.go), and finds the members that keep them rebalancing (unstable.go).
//
// Every request method takes a done function and calls it exactly once, now or later,
// never with a lock of this package held; a JoinGroup that waits holds no goroutine.
// Methods may be called from any number of goroutines. Nothing of a request is kept
// after the method returns, except copies.
//
// State is written to __consumer_offsets in Apache Kafka's own record schemas. It is replicated before members are
// notified of it ([core.save]), and is read back from there when the broker becomes leader of a partition. The caller
// authorizes requests, creates the topic and finds the coordinator for clients.
package group

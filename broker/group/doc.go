// Package group is the group coordinator. It keeps the members of groups, their assignments and their committed offsets. There are four
// kinds of group: classic groups (JoinGroup, SyncGroup, Heartbeat, LeaveGroup), consumer groups (KIP-848), which classic members may also
// join, share groups (KIP-932) and streams groups (KIP-1071).
//
// [Handlers] serves the Kafka APIs: it authorizes each request, and passes it to the coordinator.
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
// Clients can create any number of groups, so the memory of each group is charged to a principal and limited; see budget.go.
//
// The coordinator logs and remembers why each group has changed (history.go), and finds the members that cause repeated rebalances
// (unstable.go).
//
// Every request method of a Coordinator takes a done function and calls it exactly once, now or later, never with a lock of this package
// held; a JoinGroup that waits holds no goroutine. Methods may be called from any number of goroutines. A method copies what it keeps, so
// the caller may reuse the request after the method returns.
//
// State is written to __consumer_offsets in Apache Kafka's own record schemas. It is replicated before members are notified of it
// ([core.save]), and is read back from there when the broker becomes leader of a partition. A Coordinator does not create that topic, and
// does not tell clients which broker coordinates their group.
package group

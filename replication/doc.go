// Package replication manages the partitions that this broker hosts: which broker leads them, how far they are committed,
// which requests wait for them to grow, and how they are copied from other brokers.
//
// A [Partition] combines a log with the role that the controller assigns to it in a [Command]. A [Manager] holds all of
// this broker's partitions and applies the commands. A [Waiter] is a request that waits for records in one of several
// partitions.
//
// A state machine without I/O (leader.go) makes the leader's decisions on the high watermark and the ISR. The ISRs that it
// proposes go to the [Controller]. As a follower, this broker runs fetchers for each leader broker, which copy that
// broker's partitions over a [LeaderConnection], and further ones for replicas that lack committed records. Between Barnabas
// nodes, a replica that is in sync gets its records from a [StreamSender] instead, without asking for each.
//
// Any number of goroutines may append, read and apply commands. When a role changes, the log first completes the append
// that is under way, and then rejects further appends from the earlier leader epoch.
package replication

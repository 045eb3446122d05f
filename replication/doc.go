// Package replication manages the partition replicas that this broker hosts. It knows which broker leads each partition, decides
// how far the records are committed, copies records from leaders on other brokers, and wakes the requests that wait for records.
// The handlers of client requests call this package; it does not parse those requests itself.
//
// # Partitions and roles
//
// A [Partition] is one replica: a log, and the [Role] that the controller has assigned to it. The controller's decisions arrive
// as [Command] values. The [Manager] holds all partitions of this broker and applies the commands. Any number of goroutines may
// append, read and apply commands. When a role changes, the log first completes the append that is in progress, and then rejects
// further appends from the earlier leader epoch.
//
// # As a leader
//
// [Partition.Append] writes a producer's records, and [Partition.When] reports when they are replicated or synced. A state
// machine without I/O (leader.go) tracks the followers. It raises the high watermark, and proposes changes of the in-sync
// replicas (ISR) to the [Controller]. A fetch that finds too few records waits with a [Waiter]. A [Feed] tells a fetch session
// which of its partitions have changed.
//
// A leader that was paused or cut off may have been replaced without knowing it. Before it gives a client an end offset, it
// therefore asks other replicas or the metadata store whether a later leader epoch exists: see [Confirmation]. Fetch and acks=1
// rely on the broker's lease instead: see [Manager.HasLease].
//
// # As a follower
//
// Fetchers copy records from each leader broker by Fetch requests over a [LeaderConnection]. A replica that lacks committed
// records moves to a separate catch-up fetcher, so that it does not delay the replicas that are in sync. Between Barnabas nodes,
// a replica that is in sync moves to a replica stream, on which the leader's [StreamSender] pushes records without being asked.
// After any problem on the stream, the replica returns to a fetcher.
package replication

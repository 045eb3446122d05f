// Package coordinator is the runtime that three coordinators share: the group coordinator (package group), the transaction coordinator
// (package txn) and the share coordinator (package sharestate).
//
// A coordinator keeps its state in an internal topic. A key, such as a group id, belongs to the partition that its Java hash code selects,
// and the broker that leads the partition coordinates the key. A [Runtime] has a [Partition] for each partition that this broker leads,
// and a [Machine] holds the state of one partition and the rules for changing it. The machine makes the decisions: it gets an event and
// returns the records to write, the responses and other effects. The runtime does the rest, in the same way for every kind of coordinator:
//
//  1. When this broker becomes the leader of a partition, the runtime reads the partition into a new machine. Then it waits until
//     everything that it has read is replicated. Until then requests are rejected with COORDINATOR_LOAD_IN_PROGRESS.
//  2. Each event goes to the machine under the lock of the partition. Responses that depend on no record are sent at once.
//  3. The records that the machine returns are queued, and all that is queued forms the next batch. A batch does not wait for the
//     replication of earlier ones, up to maxAppends. So each write takes one round trip to the followers.
//  4. The machine is notified of the outcome of each write when the batch is replicated, or has failed, and only then does it return the
//     responses that depend on the write.
//  5. When another broker becomes the leader, all unfinished writes fail and all requests fail with NOT_COORDINATOR, so that clients look
//     for the new coordinator. If a hanging disk delays that change on this broker, new requests already fail in the same way; see
//     [Storage.HasMoved].
//
// Invariant: no request is served from loaded state until all of that state is replicated, and a machine is notified that a
// write succeeded only after the write is replicated. The next coordinator may lack an unreplicated record and could then
// decide differently: it could give a partition to a second member, or abort a transaction whose producer was notified that it
// had committed.
//
// Invariant: each write gets exactly one outcome, and outcomes are delivered in the order in which the machine returned the writes. After
// an append has failed, no other append begins until the machine has been notified of the failure.
//
// A failed write may still have left its records in the log. A machine's decisions must be correct in either case.
package coordinator

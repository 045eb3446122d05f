// Package lifecycle handles the membership of this broker in the cluster: its registration and heartbeats, the
// hand-over of its leaderships before a stop, and its data directories, between which it moves replicas.
//
// A broker goes through these states:
//
//  1. [Node.Register] gives the broker a new broker epoch, so that the controller rejects requests from its earlier processes. The broker
//     is still fenced: it leads nothing and joins no ISR. On ZooKeeper, or as a standalone node, it is active at once.
//  2. [Node.Unfence] sends heartbeats until the controller sees that the broker has the current metadata, and makes it active.
//  3. [Node.KeepAlive] goes on with heartbeats. The controller fences a broker whose heartbeats stop, and unfences it when they return.
//     The heartbeats also report whether the broker makes progress. If it does not, for example because its disk hangs, the controller
//     demotes it and moves its leaderships away. [Node.Absence] says whether the broker is fenced, even while the broker is cut off from
//     the metadata.
//  4. [Node.Resign] begins a clean stop. The broker waits for the controller's permission while it serves as usual, because the wait may
//     be long. Then it rejects records until its followers have copied all earlier ones, and only then gives up its leaderships. In the
//     other order the new leaders could lack records that were acknowledged with acks=1.
//
// Each step of a stop has a time limit. A broker that reaches one goes on with the next step, so a stop always ends.
//
// Accepted heartbeats also give the broker a lease: a time in which the controller will not fence it for missing heartbeats.
// [Node.HasLease] reports whether the lease still runs; see lease.go.
package lifecycle

// Package tiering keeps the older records of topics in an object store (KIP-405).
//
// The leader of a partition uploads stable batches as objects, and the controller adds each to the partition's
// [metadata.RemoteLog]. Only then is it a [metadata.RemoteSegment]. A [Manager] does this work for one broker, and serves
// the remote segments to its logs through a bounded cache.
// docs/decisions/0008-tiered-storage.md has the design.
//
// The package knows nothing about requests or replication. A simulation can call the steps of a manager in place of Start.
package tiering

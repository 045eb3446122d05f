// Package tiering keeps the older records of topics in an object store (KIP-405), and all that a restore needs.
// docs/decisions/0008-tiered-storage.md has the design.
//
// # What the store has
//
//   - Remote segments and manifests, under v1/data. The leader of a partition uploads them, and the controller adds
//     them to its [metadata.RemoteLog]. An object that no remote log reaches is garbage.
//   - Metadata snapshots, under v1/state. Settings and messages call them checkpoints.
//   - Claims, under v1/owner. They say which cluster owns the store.
//
// # What is deleted, and when
//
// Records leave a remote log only by retention, DeleteRecords or the end of their topic. Files and objects are deleted
// in two places, and both need the answer "owned" from decideOwnership just before:
//
//   - local_files.go deletes a local segment when it has just read the remote segments that have its records.
//   - sweep.go deletes an object when no remote log has reached it for a day, and decideDeletion agrees.
//
// A [Manager] does the work for one broker, and serves remote segments to its logs through a bounded cache. The package
// knows nothing about requests or replication. A simulation can call the steps of a manager in place of Run.
package tiering

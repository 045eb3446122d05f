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
// A remote log reaches the objects that it lists, and those that their manifests list, from its start offset on. An
// object is never changed, and a key is never used twice.
//
// A generation is the time for which one cluster owns the store. Each takeover begins the next one. A round is the time
// between two garbage collections of a generation. The key of a remote segment or a manifest has both.
//
// # The states of a remote segment or manifest
//
//		uploaded --> committed --> settled --> dropped --> garbage --> deleted
//		    |                                                 ^
//		    +--(its change is rejected, or its leader stops)--+
//
//	  - Uploaded: the store has it, and only the leader knows of it. A merge or a repair stays here for VerifyDelay
//	    (maintain.go), and a backup of committed offsets until the other topics have caught up (hold_back.go).
//	  - Committed: the controller has put it into the remote log. Its records count as the truth from now on.
//	  - Settled: it is older than VerifyDelay, and a metadata snapshot has its offsets. Local segments may go.
//	  - Dropped: it has expired or was replaced. A metadata snapshot may still reach it, so it stays for a restore.
//	  - Garbage: neither the GC snapshot nor the metadata reaches it, the controller would reject its commit, and its
//	    partition has no loss.
//
// The store may lose a committed object. The leader then uploads its records again, finds them through an earlier
// snapshot (rebuild.go) or by their own indexes (salvage.go), or notes the offsets as lost (check.go). A scrub finds damage that a list hides (scrub.go).
// Consumers stop before lost offsets until the object is back, or an operator accepts the loss.
//
// # The states of the ownership
//
// The metadata has the state that the cluster has chosen: see [metadata.BucketState]. Each broker compares that with
// the claims and snapshots in its own store, in decideOwnership. The result is never kept, so each pass asks anew.
//
//	unclaimed, left --(the store is empty)--> claiming --(the claim is written)--> owned
//	unclaimed --(another cluster has used the store)--> foreign
//	owned --(a rival has claimed this generation or a later one)--> taken over
//	owned --(a cluster from the same disks has written a snapshot)--> disputed
//	owned --(the metadata is recovered)--> recovered
//	owned --(the store has no trace of the claim)--> other store
//	taken over, disputed, recovered, other store, left --(remote take-over)--> claiming, in a new generation
//
// With any result but owned, a pass uploads no records and deletes no object. Reads and retention go on.
//
// # What is deleted, and when
//
// Records leave the remote log of a tiered partition only by retention, DeleteRecords, an accepted loss, or the end of
// the topic or of its tiering. This package deletes in five places:
//
//   - retention.go gives up the local records below the start offset of the remote log. They have expired or were
//     deleted, so this needs no store.
//   - local_files.go deletes a local segment when it has just downloaded and verified the remote segments with its
//     records. It needs the result owned after these reads.
//   - replicas.go makes the same proof for what a follower's leader has deleted, and for segments that a log has set
//     aside when it began again at a higher offset. It also applies the start offset to followers, without a proof.
//   - sweep.go deletes an object that a snapshot from DeleteDelay ago does not reach, if decideDeletion agrees. It
//     needs the result owned before each batch of deletions. It spares a topic that can be undeleted.
//   - undelete.go deletes the objects of a purged topic, with the same checks of the ownership.
//
// # Invariants
//
//   - Records are in the remote log before local retention takes them from the disk. So code that needs both reads
//     the local start offset first, and the image afterwards.
//   - Only the controller changes a remote log. It rejects an old leader epoch, and new objects if the entries at their
//     offsets have changed since. So an upload may be planned from an old image: at worst it becomes garbage.
//   - An object that is garbage comes back into a remote log only to fill a loss, or by an undelete of records.
//   - A list of the store may be late or end early. An object that it lacks is missing only if a read says so too.
//   - A consumer passes over missing offsets only if they are in [metadata.RemoteLog.Accepted].
//
// # Who does the work
//
// A [Manager] does the work for one broker, and serves remote segments to its logs through a bounded cache. It has seven
// tasks, each with one goroutine. Four work on the partitions that the broker leads: upload, local retention, backup and
// maintenance. One frees the disk of followers and of segments that were set aside.
// The snapshots and the garbage collection are the work of the keeper, which is the unfenced broker with the lowest id.
// The package knows nothing about requests or replication. A simulation can call the steps of a manager in place of
// Run.
package tiering

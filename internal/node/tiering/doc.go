// Package tiering implements tiered storage (KIP-405): it keeps the older records of topics in an object store, such as an S3 bucket. It
// also stores there everything that is needed to restore a lost cluster. The main type is [Manager]. docs/decisions/0008-tiered-storage.md
// describes the design.
//
// # What the object store contains
//
//   - Remote segments and manifests, under v1/data. A remote segment holds batches of one partition, and a manifest lists remote segments
//     or other manifests. The leader of a partition uploads them, and the controller adds them to the partition's remote log, which is a
//     list in the metadata ([metadata.RemoteLog]). An object that no remote log reaches is garbage.
//   - Metadata snapshots, under v1/state. Settings and messages call them checkpoints.
//   - Claims, under v1/owner. They say which cluster owns the store.
//
// A remote log "reaches" an object if it lists the object, directly or through manifests, from its start offset on. An object is never
// changed, and a key is never used twice.
//
// A generation is the time for which one cluster owns the store. Each takeover begins the next one. A round is the time between two
// garbage collections of a generation. The key of a remote segment or a manifest contains both numbers.
//
// # The states of a remote segment or manifest
//
//	uploaded --> committed --> settled --> dropped --> garbage --> deleted
//	    |                                                 ^
//	    +--(its change is rejected, or its leader stops)--+
//
// The states mean:
//
//   - Uploaded: the object is in the store, but only the leader knows of it. An object from a merge or a repair stays in this state for
//     VerifyDelay (maintain.go). A backup of committed offsets stays in it until the other topics have caught up (hold_back.go).
//   - Committed: the controller has added the object to the remote log. From now on its records are authoritative, even if a replica's log
//     differs.
//   - Settled: the object is older than VerifyDelay, and a metadata snapshot includes its offsets. The local segments with its records may
//     be deleted.
//   - Dropped: the object has expired or was replaced. A metadata snapshot may still reach it, so it is kept for a restore.
//   - Garbage: neither the current metadata nor the snapshot that garbage collection uses reaches the object, the controller would reject
//     its commit, and its partition has lost no records.
//
// The store may lose a committed object. The leader then uploads its records again, finds them through an earlier snapshot (rebuild.go) or
// by their own indexes (salvage.go), or notes the offsets as lost (check.go). A listing of the store does not show damaged content, so a
// scrub reads a sample of the objects to find it (scrub.go). Consumers stop before lost offsets until the object is back, or an operator
// accepts the loss.
//
// # The states of the ownership
//
// Two clusters that use one store could delete each other's objects, so only one cluster may own it. The metadata records what this
// cluster has decided: see [metadata.BucketState]. Each broker compares that with the claims and snapshots in its own store, in
// decideOwnership. The result is never cached: each pass of a task computes it again.
//
//	unclaimed, left --(the store is empty)--> claiming --(the claim is written)--> owned
//	unclaimed --(another cluster has used the store)--> foreign
//	owned --(a rival has claimed this generation or a later one)--> taken over
//	owned --(a cluster from the same disks has written a snapshot)--> disputed
//	owned --(the metadata is recovered)--> recovered
//	owned --(the store has no trace of the claim)--> other store
//	taken over, disputed, recovered, other store, left --(remote take-over)--> claiming, in a new generation
//
// In any state other than owned, a pass uploads no records and deletes no object. Reads and retention go on.
//
// # What is deleted, and when
//
// Records leave the remote log of a tiered partition only by retention, DeleteRecords, an accepted loss, or the end of
// the topic or of its tiering. This package deletes in five places:
//
//   - retention.go deletes the local records below the start offset of the remote log. They have expired or were deleted, so this needs no
//     store.
//   - local_files.go deletes a local segment when it has just downloaded and verified the remote segments with its records. After these
//     reads, it checks that the cluster still owns the store.
//   - replicas.go verifies the remote segments in the same way before a follower deletes what its leader has deleted. It does the same for
//     segments that a log has set aside when it began again at a higher offset. It also applies the start offset to followers, which needs
//     no verification.
//   - sweep.go deletes an object that a snapshot from DeleteDelay ago does not reach, if decideDeletion agrees. Before each batch of
//     deletions, it checks that the cluster still owns the store. It spares a topic that can be undeleted.
//   - undelete.go deletes the objects of a purged topic, with the same checks of the ownership.
//
// # Invariants
//
//   - Records are in the remote log before local retention takes them from the disk. So code that needs both reads the local start offset
//     first, and the image afterwards.
//   - Only the controller changes a remote log. It rejects an old leader epoch, and new objects if the entries at their offsets have
//     changed since. So an upload may be planned from an old image: at worst it becomes garbage.
//   - An object that is garbage comes back into a remote log only to fill a loss, or by an undelete of records.
//   - A list of the store may be late or end early. So an object that is not listed counts as missing only if a read confirms that.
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
